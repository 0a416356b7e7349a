// Reads the `@example` tags of a declaration file, as an editor shows them.

import ts from 'typescript';

const CODE_BLOCK_PATTERN = /^```ts\n([^]*?)^```$/gm;

/**
 * Returns the code of the examples for each export, and for each method of the default export, such
 * as `default.with`.
 *
 * @param {string} declarationFile
 * @returns {Map<string, string[]>}
 */
export function readDocExamples(declarationFile) {
  const program = ts.createProgram([declarationFile], { noResolve: true, noLib: true });
  const checker = program.getTypeChecker();
  const moduleSymbol = checker.getSymbolAtLocation(program.getSourceFile(declarationFile));

  /** @type {Map<string, ts.Symbol>} */
  const symbols = new Map();
  for (const symbol of checker.getExportsOfModule(moduleSymbol)) {
    const isAlias = symbol.flags & ts.SymbolFlags.Alias;
    symbols.set(symbol.name, isAlias ? checker.getAliasedSymbol(symbol) : symbol);
  }
  for (const method of checker.getTypeOfSymbol(symbols.get('default')).getProperties()) {
    symbols.set(`default.${method.name}`, method);
  }

  /** @param {ts.Symbol} symbol */
  function examplesOf(symbol) {
    const tags = symbol.getJsDocTags(checker).filter(({ name }) => name === 'example');
    const text = tags.map((tag) => ts.displayPartsToString(tag.text)).join('\n');
    return [...text.matchAll(CODE_BLOCK_PATTERN)].map(([, code]) => code);
  }
  return new Map([...symbols].map(([name, symbol]) => [name, examplesOf(symbol)]));
}

// Generates the package's type declarations from js/index.ts with the TypeScript compiler API.
import { join, posix } from 'node:path';
import ts from 'typescript';
import { CliError, root } from './run.mjs';

const SOURCE_DIR = join(root, 'js');

const ENTRY_FILE = join(SOURCE_DIR, 'index.ts');

const SLIM_ES_MODULE_DECLARATION = `export * from './index.js';
export { default } from './index.js';
`;

const SLIM_COMMONJS_DECLARATION = `import fastSync = require('./index.cjs');
export = fastSync;
`;

/**
 * Generates the declarations of all entry points. It does not type-check js/; `npm run lint` does.
 *
 * @returns {Record<string, string>} File contents by path, relative to dist/.
 * @throws {CliError} If TypeScript cannot generate a declaration.
 */
export function emitDeclarations() {
  const program = ts.createProgram([ENTRY_FILE], readCompilerOptions());
  const publicExports = findPublicExports(program);
  return {
    ...emitReachableFiles(program, new Set(publicExports.keys())),
    'index.d.cts': createCommonJsDeclaration(publicExports),
    'slim.d.ts': SLIM_ES_MODULE_DECLARATION,
    'slim.d.cts': SLIM_COMMONJS_DECLARATION,
  };
}

/** @returns {ts.CompilerOptions} */
function readCompilerOptions() {
  const { config } = ts.readConfigFile(join(root, 'tsconfig.json'), ts.sys.readFile);
  const { options } = ts.parseJsonConfigFileContent(config, ts.sys, root);
  return { ...options, composite: false, tsBuildInfoFile: undefined, declaration: true };
}

/**
 * Returns the symbols that the entry point exports, by name, with re-exports resolved.
 *
 * @param {ts.Program} program
 * @returns {Map<string, ts.Symbol>}
 */
function findPublicExports(program) {
  const checker = program.getTypeChecker();
  const entryModule = checker.getSymbolAtLocation(getSourceFile(program, ENTRY_FILE));
  if (!entryModule) throw new CliError(`${ENTRY_FILE} is not a module.`);
  return new Map(
    checker.getExportsOfModule(entryModule).map((symbol) => {
      const isReExport = symbol.flags & ts.SymbolFlags.Alias;
      return [symbol.name, isReExport ? checker.getAliasedSymbol(symbol) : symbol];
    }),
  );
}

/**
 * Emits index.d.ts and the declaration files that it imports, directly or indirectly.
 *
 * @param {ts.Program} program
 * @param {Set<string>} publicNames The names that the entry point exports.
 * @returns {Record<string, string>} File contents by path, relative to dist/.
 */
function emitReachableFiles(program, publicNames) {
  /** @type {Record<string, string>} */
  const declarations = {};
  const modulePaths = new Set(['index']);
  // Iterating over a Set also visits the elements that are added during the loop.
  for (const modulePath of modulePaths) {
    const sourceFile = getSourceFile(program, join(SOURCE_DIR, `${modulePath}.ts`));
    const declaration = emitFile(program, sourceFile, publicNames);
    declarations[`${modulePath}.d.ts`] = declaration;
    for (const { fileName: specifier } of ts.preProcessFile(declaration).importedFiles) {
      if (!specifier.startsWith('.')) continue;
      modulePaths.add(posix.join(posix.dirname(modulePath), specifier.replace(/\.js$/, '')));
    }
  }
  return declarations;
}

/**
 * Returns the declaration of one source file, without the exports that only other modules of the
 * package use, such as the functions in errors.ts.
 *
 * @param {ts.Program} program
 * @param {ts.SourceFile} sourceFile
 * @param {Set<string>} publicNames The names that the entry point exports.
 */
function emitFile(program, sourceFile, publicNames) {
  /** @type {ts.TransformerFactory<ts.SourceFile | ts.Bundle>} */
  const removeInternalExports = () => (file) => {
    if (!ts.isSourceFile(file)) return file;
    const statements = file.statements.filter((node) => !isInternalExport(node, publicNames));
    return ts.factory.updateSourceFile(file, statements);
  };

  let declaration = '';
  const { diagnostics } = program.emit(
    sourceFile,
    (_path, text) => {
      declaration = text;
    },
    undefined,
    true,
    { afterDeclarations: [removeInternalExports] },
  );
  if (diagnostics.length > 0) {
    throw new CliError(ts.formatDiagnostics(diagnostics, ts.createCompilerHost({})));
  }
  return declaration;
}

/**
 * @param {ts.Statement} statement
 * @param {Set<string>} publicNames The names that the entry point exports.
 */
function isInternalExport(statement, publicNames) {
  if (!ts.isFunctionDeclaration(statement) && !isTypeDeclaration(statement)) return false;
  const isExported = statement.modifiers?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword);
  return Boolean(isExported && statement.name && !publicNames.has(statement.name.text));
}

/**
 * Creates index.d.cts. In CommonJS the module is the plugin function, with the other exports as its
 * properties. `export =` allows no other exports, so the types go into a namespace of the same name.
 *
 * @param {Map<string, ts.Symbol>} publicExports
 */
function createCommonJsDeclaration(publicExports) {
  const aliases = [...publicExports].flatMap(([name, symbol]) => {
    const declaration = symbol.declarations?.find(isTypeDeclaration);
    return declaration ? [`  ${createTypeAlias(name, declaration.typeParameters)}`] : [];
  });
  return `import type * as esm from './index.js' with { 'resolution-mode': 'import' };
declare const fastSync: typeof esm.default & typeof esm;
declare namespace fastSync {
${aliases.join('\n')}
}
export = fastSync;
`;
}

/**
 * Creates an alias of one of the ES module's types, such as `type A<T extends B> = esm.A<T>;`.
 *
 * @param {string} name
 * @param {readonly ts.TypeParameterDeclaration[]} [typeParameters]
 */
function createTypeAlias(name, typeParameters) {
  if (!typeParameters) return `type ${name} = esm.${name};`;
  const parameters = typeParameters.map((parameter) => parameter.getText()).join(', ');
  const args = typeParameters.map((parameter) => parameter.name.text).join(', ');
  return `type ${name}<${parameters}> = esm.${name}<${args}>;`;
}

/** @param {ts.Node} node */
function isTypeDeclaration(node) {
  return (
    ts.isInterfaceDeclaration(node) ||
    ts.isTypeAliasDeclaration(node) ||
    ts.isClassDeclaration(node)
  );
}

/**
 * @param {ts.Program} program
 * @param {string} path
 */
function getSourceFile(program, path) {
  const sourceFile = program.getSourceFile(path);
  if (!sourceFile) throw new CliError(`The public types need ${path}, which does not exist.`);
  return sourceFile;
}

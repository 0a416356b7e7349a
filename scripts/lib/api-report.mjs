// Creates a report of a package's public types with API Extractor.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Extractor, ExtractorConfig, ExtractorLogLevel } from '@microsoft/api-extractor';
import ts from 'typescript';
import { CliError, root } from './run.mjs';

/**
 * Returns the report, in Markdown. It has the signatures without their comments.
 *
 * @param {string} packageDir An absolute path.
 * @param {string} declarationFile The absolute path of the package's type declarations.
 * @throws {CliError} If API Extractor reports an error.
 */
export function createApiReport(packageDir, declarationFile) {
  return reportExports(packageDir, declarationFile) + reportGlobals(declarationFile);
}

/**
 * @param {string} packageDir
 * @param {string} declarationFile
 */
function reportExports(packageDir, declarationFile) {
  const tempDir = mkdtempSync(join(tmpdir(), 'fast-sync-api-'));
  const config = ExtractorConfig.prepare({
    packageJsonFullPath: join(packageDir, 'package.json'),
    configObjectFullPath: undefined,
    configObject: {
      projectFolder: packageDir,
      mainEntryPointFilePath: declarationFile,
      newlineKind: 'lf',
      compiler: {
        overrideTsconfig: {
          extends: join(root, 'scripts', 'tsconfig.base.json'),
          files: [declarationFile],
        },
      },
      apiReport: {
        enabled: true,
        reportFileName: 'report',
        reportFolder: tempDir,
        reportTempFolder: tempDir,
        includeForgottenExports: true,
      },
      messages: { compilerMessageReporting: { default: { logLevel: ExtractorLogLevel.Error } } },
    },
  });
  try {
    const { succeeded } = Extractor.invoke(config, {
      localBuild: true,
      messageCallback(message) {
        // Only errors are printed.
        message.handled = message.logLevel !== ExtractorLogLevel.Error;
      },
    });
    if (!succeeded) throw new CliError(`API Extractor failed for ${declarationFile}.`);
    // The report is indented with spaces, but also keeps the tabs of the bundled declarations.
    return readFileSync(join(tempDir, 'report.api.md'), 'utf8').replaceAll('\t', '');
  } finally {
    rmSync(tempDir, { recursive: true });
  }
}

/**
 * Prints the `declare global` blocks, which API Extractor ignores. They add options and events to
 * PouchDB's types.
 *
 * @param {string} declarationFile
 */
function reportGlobals(declarationFile) {
  const text = readFileSync(declarationFile, 'utf8');
  const source = ts.createSourceFile(declarationFile, text, ts.ScriptTarget.Latest);
  const printer = ts.createPrinter({ removeComments: true, newLine: ts.NewLineKind.LineFeed });
  const blocks = source.statements
    .filter((statement) => statement.flags & ts.NodeFlags.GlobalAugmentation)
    .map((statement) => printer.printNode(ts.EmitHint.Unspecified, statement, source));
  if (blocks.length === 0) return '';
  return `\n## Global augmentations\n\n\`\`\`ts\n${blocks.join('\n\n')}\n\`\`\`\n`;
}

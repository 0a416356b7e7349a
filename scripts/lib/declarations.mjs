// Generates the type declarations that are published in dist/.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { hashFiles, listFiles, writeFileIfChanged } from './files.mjs';
import { root } from './run.mjs';

/** Most scripts build first, and bundling the declarations takes several seconds. */
const CACHE_FILE = join(root, 'target', 'declarations.json');

/** The files and directories that affect the declarations, relative to the repository root. */
const INPUT_PATHS = [
  'js',
  'scripts/tsconfig.base.json',
  'package-lock.json',
  'scripts/lib/declarations.mjs',
];

/** The packages that declare the global `PouchDB` namespace. The bundler drops these lines. */
const TYPE_REFERENCES = `/// <reference types="pouchdb-core" />
/// <reference types="pouchdb-replication" />
`;

const SLIM_ES_MODULE_DECLARATION = `export * from './index.js';
export { default } from './index.js';
`;

const SLIM_COMMONJS_DECLARATION = `import fastSync = require('./index.cjs');
export = fastSync;
`;

/** Matches an exported type of the bundle, and captures its name and its type parameters. */
const EXPORTED_TYPE_PATTERN = /^export (?:interface|type) (\w+)(?:<(.+?)>)? /gm;

/**
 * Returns the declaration files of all entry points.
 *
 * @returns {Promise<Record<string, string>>} File contents by path, relative to dist/.
 */
export async function getDeclarations() {
  const inputHash = hashFiles(listFiles(INPUT_PATHS.map((path) => join(root, path))));
  if (existsSync(CACHE_FILE)) {
    const cache = JSON.parse(readFileSync(CACHE_FILE, 'utf8'));
    if (cache.inputHash === inputHash) return cache.declarations;
  }
  const bundle = await bundleDeclarations();
  const declarations = {
    'index.d.ts': bundle,
    'index.d.cts': createCommonJsDeclaration(bundle),
    'slim.d.ts': SLIM_ES_MODULE_DECLARATION,
    'slim.d.cts': SLIM_COMMONJS_DECLARATION,
  };
  writeFileIfChanged(CACHE_FILE, JSON.stringify({ inputHash, declarations }));
  return declarations;
}

async function bundleDeclarations() {
  // Imported on demand, because it loads TypeScript.
  const { generateDtsBundle } = await import('dts-bundle-generator');
  const entry = {
    filePath: join(root, 'js', 'index.ts'),
    output: { inlineDeclareGlobals: true, exportReferencedTypes: false, noBanner: true },
  };
  const preferredConfigPath = join(root, 'js', 'tsconfig.declarations.json');
  const [bundle] = generateDtsBundle([entry], { preferredConfigPath });
  // js/index.ts exports only the type of this class, but the bundler also exports it as a value.
  const body = bundle.replace('export declare class FastSyncError', 'declare class FastSyncError');
  return `${TYPE_REFERENCES}${body}export type { FastSyncError };\n`;
}

/**
 * Creates index.d.cts. In CommonJS the module is the plugin function, with the other exports as its
 * properties. `export =` allows no other exports, so the types go into a namespace of the same name.
 *
 * @param {string} bundle The content of index.d.ts.
 */
function createCommonJsDeclaration(bundle) {
  const aliases = [...bundle.matchAll(EXPORTED_TYPE_PATTERN)].map(([, name, parameters]) => {
    if (!parameters) return `  type ${name} = esm.${name};`;
    const parameterNames = parameters.split(', ').map((parameter) => parameter.split(' ')[0]);
    return `  type ${name}<${parameters}> = esm.${name}<${parameterNames.join(', ')}>;`;
  });
  return `import type * as esm from './index.js' with { 'resolution-mode': 'import' };
declare const fastSync: typeof esm.default & typeof esm;
declare namespace fastSync {
  type FastSyncError = esm.FastSyncError;
${aliases.join('\n')}
}
export = fastSync;
`;
}

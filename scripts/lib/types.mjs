// Provides the type declarations that are published in dist/. Loading TypeScript and generating
// them takes several seconds, so they are cached in target/ until one of their inputs changes.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { hashFiles, listFiles, writeFileIfChanged } from './files.mjs';
import { root } from './run.mjs';

const CACHE_FILE = join(root, 'target', 'declarations.json');

/** The files and directories that affect the declarations, relative to the repository root. */
const INPUT_PATHS = [
  'js',
  'tsconfig.json',
  'tsconfig.base.json',
  'package-lock.json',
  'scripts/lib/emit-declarations.mjs',
];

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
  const { emitDeclarations } = await import('./emit-declarations.mjs');
  const declarations = emitDeclarations();
  writeFileIfChanged(CACHE_FILE, JSON.stringify({ inputHash, declarations }));
  return declarations;
}

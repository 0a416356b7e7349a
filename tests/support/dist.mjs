// Locates the build under test: the folder in `FAST_SYNC_CORE_DIST`, or else dist/.

import { resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

const { FAST_SYNC_CORE_DIST: coreDirectory } = process.env;
const directory = coreDirectory || fileURLToPath(new URL('../../dist', import.meta.url));

/** Whether the build has the status, upload records, `first` and compression. */
export const hasExtensions = !coreDirectory;

export const COMMONJS_PATH = resolve(directory, 'index.cjs');

/** @returns {Promise<typeof import('../../dist/index.js')>} */
export function importPlugin() {
  return import(pathToFileURL(resolve(directory, 'index.js')).href);
}

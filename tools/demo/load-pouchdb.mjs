// Loads PouchDB in Node for one variant, with or without the plugin.
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { VARIANTS } from '../shared/variants.js';

const require = createRequire(import.meta.url);

/** The built file that `import 'pouchdb-fast-sync'` resolves to. */
export const PLUGIN_PATH = fileURLToPath(new URL('../../dist/index.js', import.meta.url));

/**
 * Use only one variant per process, because `PouchDB.plugin()` cannot be undone.
 *
 * @param {import('../shared/variants.js').Variant} variant
 * @param {string} [pluginPath] - The build of the plugin to load.
 * @returns {Promise<any>} The PouchDB constructor, with the memory adapter installed.
 */
export async function loadPouchDB(variant, pluginPath = PLUGIN_PATH) {
  const PouchDB = require('pouchdb').plugin(require('pouchdb-adapter-memory'));
  if (VARIANTS[variant].usesPlugin) {
    if (!existsSync(pluginPath)) throw new Error('the plugin is not built: run `npm run build`');
    PouchDB.plugin((await import(pathToFileURL(pluginPath).href)).default);
  }
  return PouchDB;
}

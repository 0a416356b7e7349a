// Loads PouchDB as a contestant has it: builtin, or with the plugin.
//
// Decides what the contestants are called and what they are. A process loads one of them: PouchDB.plugin() changes the
// constructor for good, so that a builtin figure is only believable from a process that never saw the plugin.
import { createRequire } from 'node:module';
import { existsSync } from 'node:fs';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { VARIANTS } from '../doctor/runner/variants.js';

const require = createRequire(import.meta.url);

/** The plugin as a user's `import` finds it. */
export const PLUGIN = fileURLToPath(new URL('../../dist/index.js', import.meta.url));

/**
 * @param {import('../doctor/runner/variants.js').Variant} variant
 * @param {string} [plugin] the file to import, when it is not the one that was built
 * @returns {Promise<any>} the PouchDB constructor, with the memory adapter
 */
export async function loadPouchDB(variant, plugin = PLUGIN) {
  const PouchDB = require('pouchdb').plugin(require('pouchdb-adapter-memory'));
  if (VARIANTS[variant].usesPlugin) {
    if (!existsSync(plugin)) throw new Error('the plugin is not built: run `npm run build`');
    PouchDB.plugin((await import(pathToFileURL(plugin).href)).default);
  }
  return PouchDB;
}

// Measures the scripts that an app ships, with and without the plugin.
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { build } from 'vite';

/**
 * In gzipped bytes.
 *
 * @typedef {object} AppSizes
 * @property {number} withoutPlugin - The script of an app that only syncs a PouchDB database.
 * @property {number} withPlugin - The same with the plugin and its engine.
 */

const APP_DIR = join(import.meta.dirname, 'app');

/** @returns {Promise<AppSizes>} */
export async function measureAppSizes() {
  const withoutPlugin = await measureBuild('sync-without-plugin.mjs');
  const withPlugin = await measureBuild('sync-with-plugin.mjs');
  return { withoutPlugin, withPlugin };
}

/**
 * Makes a production build with Vite, and returns the gzipped size of its scripts.
 *
 * @param {string} entryFile
 */
async function measureBuild(entryFile) {
  const result = await build({
    root: APP_DIR,
    configFile: false,
    logLevel: 'error',
    define: { global: 'globalThis' },
    build: { write: false, rolldownOptions: { input: join(APP_DIR, entryFile) } },
  });
  const { output } = /** @type {import('vite').Rolldown.RolldownOutput} */ (result);
  const scripts = output.filter((file) => file.type === 'chunk');
  return scripts.reduce((bytes, { code }) => bytes + gzipSync(code).length, 0);
}

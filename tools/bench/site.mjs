// Serves an app from app/ and its database from one origin, with TLS, HTTP/2 and gzip.
import { join } from 'node:path';
import { build } from 'vite';
import { installNginx, startNginxServer } from '../servers/nginx.mjs';
import { withTempDir } from '../shared/temp-dir.js';
import { VARIANTS } from './scenarios.mjs';

/**
 * @typedef {object} AppConfig
 * @property {import('./scenarios.mjs').Variant} variant
 * @property {import('./scenarios.mjs').List} [list] - Only for the app with an index.
 * @property {number} docCount - How many documents to wait for. Each must have a single leaf.
 * @property {string} databasePath - On the app's origin.
 * @property {{ username: string, password: string }} auth
 */

/**
 * Serves a build for each of the scenario's cells at `/ROW_ID/VARIANT_ID/`, until `use` settles.
 *
 * @template T
 * @param {import('./scenarios.mjs').Scenario} scenario
 * @param {string} databaseUrl - With credentials.
 * @param {(site: import('../servers/nginx.mjs').Nginx) => Promise<T>} use
 * @throws If nginx cannot be installed or started, or a build fails.
 */
export async function withSite({ docCount, rows }, databaseUrl, use) {
  const installDir = await installNginx();
  const { origin, pathname, username, password } = new URL(databaseUrl);
  const databasePath = `/couchdb${pathname}`;
  const auth = { username: decodeURIComponent(username), password: decodeURIComponent(password) };
  return withTempDir(async (directory) => {
    for (const [rowId, { variants, list }] of Object.entries(rows)) {
      for (const variantId of variants) {
        const config = { variant: VARIANTS[variantId], list, docCount, databasePath, auth };
        await buildApp(config, join(directory, rowId, variantId));
      }
    }
    const directives = `
      root "${directory}";
      gzip on;
      gzip_comp_level 5;
      gzip_types application/json text/javascript;
      location /couchdb/ {
        proxy_pass ${origin}/;
        proxy_buffering off;
      }`;
    const site = await startNginxServer({ installDir, directives, tls: true });
    try {
      return await use(site);
    } finally {
      await site.stop();
    }
  });
}

/**
 * Writes a production build of the app, without the code that only other variants need.
 *
 * @param {AppConfig} config
 * @param {string} outDir
 */
export async function buildApp(config, outDir) {
  await build({
    root: join(import.meta.dirname, 'app'),
    base: './',
    configFile: false,
    logLevel: 'error',
    plugins: [addScripts(listScripts(config))],
    define: {
      global: 'globalThis',
      'globalThis.APP_CONFIG': JSON.stringify(config),
      // Vite only removes an unused branch if its condition is a literal.
      'globalThis.USES_MINIMAL_PULL': Boolean(config.variant.usesMinimalPull),
    },
    build: { outDir },
  });
}

/**
 * Lists the app's modules in the order in which they run. If the app imported PouchDB's plugins,
 * the size of a build without them would depend on how much tree shaking removes.
 *
 * @param {AppConfig} config
 */
function listScripts({ variant, list }) {
  const scripts = [];
  if (variant.usesPlugin) scripts.push('./register-plugin.mjs');
  if (list?.query === 'find') scripts.push('./register-find.mjs');
  if (list?.databaseOptions?.adapter === 'indexeddb') scripts.push('./register-indexeddb.mjs');
  scripts.push(list ? './list-main.mjs' : './main.mjs');
  return scripts;
}

/**
 * @param {string[]} paths - The modules to add to index.html.
 * @returns {import('vite').Plugin}
 */
function addScripts(paths) {
  /** @type {import('vite').HtmlTagDescriptor[]} */
  const tags = paths.map((src) => ({
    tag: 'script',
    attrs: { type: 'module', src },
    injectTo: 'head',
  }));
  return { name: 'add-scripts', transformIndexHtml: { order: 'pre', handler: () => tags } };
}

// Serves the app of the first visits and its database from one origin, with TLS, HTTP/2 and gzip.
import { join } from 'node:path';
import { build } from 'vite';
import { installNginx, startNginxServer } from '../servers/nginx.mjs';
import { withTempDir } from '../shared/temp-dir.js';
import { VARIANTS } from './scenarios.mjs';

/**
 * Adds the plugin to the app's bundle. With an import in main.mjs, the size of the other variants
 * would depend on how much of it tree shaking removes.
 *
 * @type {import('vite').Plugin}
 */
const ADD_FAST_SYNC = {
  name: 'add-fast-sync',
  transformIndexHtml: {
    order: 'pre',
    handler: () => [{ tag: 'script', attrs: { type: 'module', src: './register-plugin.mjs' } }],
  },
};

/**
 * @typedef {object} AppConfig
 * @property {import('./scenarios.mjs').Variant} variant
 * @property {number} docCount - How many documents to wait for. Each must have a single leaf.
 * @property {string} databasePath - On the app's origin.
 * @property {{ username: string, password: string }} auth
 */

/**
 * Serves a build for each of the scenario's variants at `/VARIANT_ID/`, until `use` settles.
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
    for (const variantId of rows.visit.variants) {
      const config = { variant: VARIANTS[variantId], docCount, databasePath, auth };
      await buildApp(config, join(directory, variantId));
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
    plugins: config.variant.usesPlugin ? [ADD_FAST_SYNC] : [],
    define: {
      global: 'globalThis',
      'globalThis.APP_CONFIG': JSON.stringify(config),
      // Vite only removes an unused branch if its condition is a literal.
      'globalThis.USES_MINIMAL_PULL': Boolean(config.variant.usesMinimalPull),
    },
    build: { outDir },
  });
}

// Runs nginx as a reverse proxy for CouchDB. For the browser client, it also serves an empty page,
// dist/ and client.mjs.

import { startNginxServer } from '../../../tools/servers/nginx.mjs';
import { root } from '../../../scripts/lib/run.mjs';

/**
 * Starts nginx, and stops it when the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {object} options
 * @param {string} options.installDir - The conda environment that has nginx and openssl.
 * @param {string} options.upstreamUrl - CouchDB's URL, with credentials.
 * @param {string} [options.subPath] - A path prefix such as `/couchdb`. When nginx strips it, it
 *   also percent-decodes the rest of the path.
 * @param {string} [options.bodyLimit] - Maximum size of a request body, such as `64k`.
 * @param {boolean} [options.tls] - Enables TLS with a self-signed certificate, and HTTP/2.
 */
export async function startNginx(
  t,
  { installDir, upstreamUrl, subPath = '', bodyLimit = '50m', tls = false },
) {
  const { origin, username, password } = new URL(upstreamUrl);
  const directives = `
    client_max_body_size ${bodyLimit};
    location = /app { return 200 '<!doctype html><link rel="icon" href="data:,">'; }
    location = /client.js { alias "${root}/tests/compat/support/client.mjs"; }
    location /dist/ { root "${root}"; }
    location ${subPath}/ {
      ${subPath ? `rewrite ^${subPath}/(.*) /$1 break;` : ''}
      proxy_pass ${origin};
      proxy_buffering off;
    }`;
  const nginx = await startNginxServer({ installDir, directives, tls });
  t.after(nginx.stop);
  const url = `${tls ? 'https' : 'http'}://${username}:${password}@127.0.0.1:${nginx.port}${subPath}`;
  return { ...nginx, url };
}

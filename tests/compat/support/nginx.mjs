// Runs nginx as a reverse proxy for CouchDB. For the browser client, it also serves an empty page,
// dist/ and client.mjs.

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../../../scripts/lib/run.mjs';
import { startServerProcess } from '../../../scripts/lib/server-process.mjs';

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
  const tempDir = mkdtempSync(join(tmpdir(), 'fast-sync-nginx-'));
  if (tls) createCertificate(installDir, tempDir);
  const { origin, username, password } = new URL(upstreamUrl);
  const port = await findFreePort();
  const tempPathDirectives = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${name};`,
  );
  writeFileSync(
    join(tempDir, 'nginx.conf'),
    `
    ${process.getuid() === 0 ? 'user root;' : ''}
    daemon off;
    master_process off;
    pid nginx.pid;
    error_log stderr notice;
    events {}
    http {
      ${tempPathDirectives.join(' ')}
      types { text/javascript js; }
      default_type text/html;
      log_format json escape=json '{"protocol":"$server_protocol","uri":"$request_uri","status":"$status"}';
      access_log access.log json;
      server {
        listen 127.0.0.1:${port} ${tls ? 'ssl' : ''};
        ${tls ? 'http2 on; ssl_certificate cert.pem; ssl_certificate_key key.pem;' : ''}
        client_max_body_size ${bodyLimit};
        location = /app { return 200 '<!doctype html><link rel="icon" href="data:,">'; }
        location = /client.js { alias "${root}/tests/compat/support/client.mjs"; }
        location /dist/ { root "${root}"; }
        location ${subPath}/ {
          ${subPath ? `rewrite ^${subPath}/(.*) /$1 break;` : ''}
          proxy_pass ${origin};
          proxy_buffering off;
        }
      }
    }`,
  );
  const { stop } = await startServerProcess({
    command: join(installDir, 'sbin', 'nginx'),
    args: ['-e', 'stderr', '-p', tempDir, '-c', 'nginx.conf'],
    tempDir,
    // nginx logs its version after it has opened its sockets.
    readyPattern: /\[notice\].* nginx\/\d/,
  });
  t.after(stop);
  return {
    url: `${tls ? 'https' : 'http'}://${username}:${password}@127.0.0.1:${port}${subPath}`,
    certificateFile: join(tempDir, 'cert.pem'),
    /** @returns {{ protocol: string, uri: string, status: string }[]} */
    readAccessLog: () =>
      readFileSync(join(tempDir, 'access.log'), 'utf8')
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line)),
  };
}

/**
 * Writes a self-signed certificate for 127.0.0.1 to cert.pem, and its key to key.pem.
 *
 * @param {string} installDir
 * @param {string} outputDir
 */
function createCertificate(installDir, outputDir) {
  execFileSync(
    join(installDir, 'bin', 'openssl'),
    [
      'req',
      '-x509',
      '-newkey',
      'rsa:2048',
      '-noenc',
      '-days',
      '1',
      '-subj',
      '/CN=127.0.0.1',
      '-addext',
      'subjectAltName=IP:127.0.0.1',
      '-keyout',
      'key.pem',
      '-out',
      'cert.pem',
    ],
    { cwd: outputDir, stdio: 'pipe' },
  );
}

/** Returns an unused port. nginx cannot pick one itself, because it does not accept port 0. */
async function findFreePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  await once(server.close(), 'close');
  return port;
}

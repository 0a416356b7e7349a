// Runs nginx in front of a CouchDB. It also serves an empty page, dist/ and client.mjs.

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../../../scripts/lib/run.mjs';
import { startServerProcess } from '../../../scripts/lib/server-process.mjs';

/**
 * Starts an nginx that ends with the test.
 * @param {import('node:test').TestContext} t
 * @param {object} options
 * @param {string} options.prefix the conda environment, which also has openssl
 * @param {string} options.upstream CouchDB's URL
 * @param {string} [options.subPath] as in `/couchdb`. Removing it makes nginx decode the rest of the path
 * @param {string} [options.bodyLimit] as in `64k`
 * @param {boolean} [options.tls] with a self-signed certificate, and HTTP/2
 */
export async function startNginx(
  t,
  { prefix, upstream, subPath = '', bodyLimit = '50m', tls = false },
) {
  const tempDir = mkdtempSync(join(tmpdir(), 'fast-sync-nginx-'));
  if (tls) createCertificate(prefix, tempDir);
  const { origin, username, password } = new URL(upstream);
  const port = await freePort();
  const tempPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path ${kind};`,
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
      ${tempPaths.join(' ')}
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
    command: join(prefix, 'sbin', 'nginx'),
    args: ['-e', 'stderr', '-p', tempDir, '-c', 'nginx.conf'],
    tempDir,
    // Logged after the sockets have been opened.
    readyPattern: /\[notice\].* nginx\/\d/,
  });
  t.after(stop);
  return {
    url: `${tls ? 'https' : 'http'}://${username}:${password}@127.0.0.1:${port}${subPath}`,
    certificateFile: join(tempDir, 'cert.pem'),
    /** @returns {{ protocol: string, uri: string, status: string }[]} */
    accessLog: () =>
      readFileSync(join(tempDir, 'access.log'), 'utf8')
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line)),
  };
}

/** @param {string} prefix @param {string} cwd */
function createCertificate(prefix, cwd) {
  execFileSync(
    join(prefix, 'bin', 'openssl'),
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
    { cwd, stdio: 'pipe' },
  );
}

/** nginx does not accept port 0. */
async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  await once(server.close(), 'close');
  return port;
}

// Installs and runs nginx for the tests and the benchmark.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installCondaPackage } from '../../scripts/lib/conda.mjs';
import { findFreePort } from './listen.mjs';
import { startServerProcess } from './server-process.mjs';

/**
 * @typedef {object} Nginx
 * @property {number} port Its port on 127.0.0.1.
 * @property {string} certificateFile Only exists with `tls`.
 * @property {() => { protocol: string, uri: string, status: string }[]} readAccessLog Lists the
 *   requests that have ended.
 * @property {() => Promise<void>} stop
 */

/**
 * @returns {Promise<string>} The conda environment that has nginx and openssl.
 * @throws {import('../../scripts/lib/conda.mjs').ToolUnavailableError} If nginx cannot be installed.
 */
export function installNginx() {
  return installCondaPackage('nginx', '1.30');
}

/**
 * Starts nginx with one server. Files are served as HTML, unless their names end in `.js`.
 *
 * @param {object} options
 * @param {string} options.installDir The result of {@link installNginx}.
 * @param {string} options.directives For the `server` block.
 * @param {boolean} options.tls Enables TLS with a self-signed certificate, and HTTP/2.
 * @returns {Promise<Nginx>}
 * @throws If nginx does not start. The message includes its output.
 */
export async function startNginxServer({ installDir, directives, tls }) {
  const tempDir = mkdtempSync(join(tmpdir(), 'fast-sync-nginx-'));
  if (tls) createCertificate(installDir, tempDir);
  const port = await findFreePort();
  const tempPathDirectives = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${name};`,
  );
  writeFileSync(
    join(tempDir, 'nginx.conf'),
    `
    ${process.getuid?.() === 0 ? 'user root;' : ''}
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
        ${directives}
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
  return {
    port,
    stop,
    certificateFile: join(tempDir, 'cert.pem'),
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

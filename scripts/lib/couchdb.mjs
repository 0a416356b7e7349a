// Provides a real CouchDB for tests and benchmarks.
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installCondaPackage, ToolUnavailableError } from './conda.mjs';
import { Told } from './run.mjs';
import { startServerProcess } from './server-process.mjs';

/** The newest version on conda-forge. */
const DEFAULT_VERSION = '3.3.1';
const CHECK_TIMEOUT_MS = 30_000;
const EXAMPLE_URL = 'http://admin:secret@127.0.0.1:5984';

/** CouchDB cannot be installed on this machine. The message explains how to run it in a container. */
export class CouchDBUnavailableError extends ToolUnavailableError {
  /** @param {ToolUnavailableError} cause */
  constructor(cause) {
    super(
      `No CouchDB: ${cause.message}.
Start the official container, and set COUCH_URL=${EXAMPLE_URL}
  docker run --rm -d -p 127.0.0.1:5984:5984 -e COUCHDB_USER=admin -e COUCHDB_PASSWORD=secret couchdb:3.5`,
      { cause },
    );
  }
}

/**
 * @typedef {object} CouchDB
 * @property {string} url with an admin's credentials, without a trailing slash
 * @property {() => Promise<void>} stop ends the server and deletes its data; does nothing for `COUCH_URL`
 */

/**
 * Returns the server at `COUCH_URL`, if that is set and no version is requested. Otherwise starts an
 * empty one on a free loopback port. It ends with this process at the latest.
 * @param {{ version?: string }} [options]
 * @returns {Promise<CouchDB>}
 * @throws {CouchDBUnavailableError} if CouchDB cannot be installed
 * @throws {Told} if `COUCH_URL` is unusable, or the installed server does not start
 */
export async function startCouchDB({ version } = {}) {
  if (process.env.COUCH_URL && version === undefined) {
    return { url: await checkCouchUrl(process.env.COUCH_URL), stop: async () => {} };
  }
  const prefix = await installCondaPackage('couchdb', version ?? DEFAULT_VERSION).catch((error) => {
    throw error instanceof ToolUnavailableError ? new CouchDBUnavailableError(error) : error;
  });
  return startRelease(join(prefix, 'lib', 'couchdb'));
}

/**
 * The `Authorization` header for the credentials in a URL, which `fetch` does not accept there.
 * @param {URL} url
 */
export function basicAuthorization({ username, password }) {
  const credentials = decodeURIComponent(`${username}:${password}`);
  return `Basic ${Buffer.from(credentials).toString('base64')}`;
}

/**
 * Errors quote no part of the URL: if it is malformed, any part may be the password.
 * @param {string} text
 * @returns {Promise<string>} the normalized URL
 */
async function checkCouchUrl(text) {
  const isServerUrl = URL.canParse(text) && /^https?:\/\/([^/?#%]|%[\da-f]{2})+\/?$/i.test(text);
  if (!isServerUrl) {
    throw new Told(
      `COUCH_URL must look like ${EXAMPLE_URL}, without a path. Percent-encode special characters in the password.`,
    );
  }
  const url = new URL(text);
  const response = await fetch(`${url.origin}/_session`, {
    headers: url.username ? { authorization: basicAuthorization(url) } : {},
    signal: AbortSignal.timeout(CHECK_TIMEOUT_MS),
  }).catch((error) => {
    throw new Told(
      `The server at COUCH_URL cannot be reached (${error.cause?.code ?? error.name}).`,
    );
  });
  /** @type {any} */
  const session = await response.json().catch(() => null);
  if (response.status === 401 || response.status === 403) {
    throw new Told(`The server at COUCH_URL rejected the credentials (${response.status}).`);
  }
  if (!session?.userCtx)
    throw new Told(`The server at COUCH_URL does not respond like CouchDB (${response.status}).`);
  if (!session.userCtx.roles.includes('_admin'))
    throw new Told(`COUCH_URL needs the credentials of a server admin, as in ${EXAMPLE_URL}`);
  return url.href.replace(/\/$/, '');
}

/**
 * @param {string} release the directory with CouchDB's `bin` and `etc`
 * @returns {Promise<CouchDB>}
 */
async function startRelease(release) {
  const tempDir = mkdtempSync(join(tmpdir(), 'fast-sync-couchdb-'));
  // Random, because CORS lets any web page send requests to this server.
  const password = randomBytes(16).toString('hex');
  const configFile = join(tempDir, 'local.ini');
  writeFileSync(configFile, configuration(tempDir, password));

  // Without a node name, Erlang starts no epmd daemon and opens no port of its own.
  const vmArgs = readFileSync(join(release, 'etc', 'vm.args'), 'utf8').replace(/^-name .*/m, '');
  const vmArgsFile = join(tempDir, 'vm.args');
  writeFileSync(vmArgsFile, vmArgs);

  const { readyMatch, stop } = await startServerProcess({
    command: join(release, 'bin', 'couchdb'),
    args: [
      '-couch_ini',
      join(release, 'etc', 'default.ini'),
      configFile,
      // Idle schedulers must not busy-wait: the client runs on the same cores.
      '+sbwt',
      'none',
      '+sbwtdcpu',
      'none',
      '+sbwtdio',
      'none',
      // Runs once all applications have started.
      '-eval',
      'io:format("Listening on port ~b.~n", [mochiweb_socket_server:get(chttpd, port)])',
    ],
    env: { COUCHDB_ARGS_FILE: vmArgsFile },
    tempDir,
    readyPattern: /Listening on port (\d+)\./,
  });
  return { url: `http://admin:${password}@127.0.0.1:${readyMatch[1]}`, stop };
}

/**
 * @param {string} dataDir
 * @param {string} password
 */
function configuration(dataDir, password) {
  return `[couchdb]
single_node = true
; The snappy library in conda-forge's build corrupts documents that repeat a short pattern.
file_compression = none
database_dir = ${dataDir}
view_index_dir = ${dataDir}
[smoosh]
state_dir = ${dataDir}
[cluster]
n = 1
[chttpd]
bind_address = 127.0.0.1
port = 0
enable_cors = true
[cors]
origins = *
credentials = true
headers = accept, authorization, content-type, origin, referer
methods = GET, PUT, POST, HEAD, DELETE
[log]
level = warning
[admins]
admin = ${password}
`;
}

// Provides a real CouchDB server for the tests and the benchmark.
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installCondaPackage, ToolUnavailableError } from '../../scripts/lib/conda.mjs';
import { CliError } from '../../scripts/lib/run.mjs';
import { startServerProcess } from './server-process.mjs';

/** The newest CouchDB version that conda-forge provides. */
const DEFAULT_VERSION = '3.3.1';

/** Maximum time to wait for a response from the server at `COUCH_URL`, in milliseconds. */
const SESSION_REQUEST_TIMEOUT_MS = 30_000;

/** Matches an HTTP or HTTPS URL that has valid percent-encoding and no path, query or fragment. */
const SERVER_URL_PATTERN = /^https?:\/\/([^/?#%]|%[\da-f]{2})+\/?$/i;

const SINGLE_NODE_CONFIG = `[couchdb]
single_node = true
[cluster]
n = 1
`;

const EXAMPLE_URL = 'http://admin:secret@127.0.0.1:5984';

/** Thrown if CouchDB cannot be installed. The message explains how to run it in a container. */
export class CouchDBUnavailableError extends ToolUnavailableError {
  /** @param {ToolUnavailableError} cause */
  constructor(cause) {
    super(
      `CouchDB is not available: ${cause.message}.
Start the official container, and set COUCH_URL=${EXAMPLE_URL}
  docker run --rm -d -p 127.0.0.1:5984:5984 -e COUCHDB_USER=admin -e COUCHDB_PASSWORD=secret couchdb:3.5`,
      { cause },
    );
  }
}

/**
 * @typedef {object} CouchDB
 * @property {string} url The server's URL, with admin credentials and without a trailing slash.
 * @property {() => Promise<void>} stop Stops the server and deletes its temporary data. Has no
 *   effect on the server at `COUCH_URL`.
 */

/**
 * Starts an empty CouchDB on a free loopback port, installing it first if necessary. The server
 * stops automatically when this process exits.
 *
 * If the `COUCH_URL` environment variable is set and no version is requested, returns the server at
 * that URL instead.
 *
 * @param {object} [options]
 * @param {string} [options.version] The CouchDB version to install from conda-forge.
 * @returns {Promise<CouchDB>}
 * @throws {CouchDBUnavailableError} If CouchDB cannot be installed.
 * @throws {CliError} If `COUCH_URL` is unusable, or if the installed server does not start.
 */
export async function startCouchDB({ version } = {}) {
  if (process.env.COUCH_URL && version === undefined) {
    return { url: await validateCouchUrl(process.env.COUCH_URL), stop: async () => {} };
  }
  const installDir = await installCouchDB(version);
  const dir = mkdtempSync(join(tmpdir(), 'fast-sync-couchdb-'));
  return launchCouchDB({
    installDir,
    dir,
    isDirTemporary: true,
    password: createSecret(),
    config: SINGLE_NODE_CONFIG,
  });
}

/**
 * Returns the `Authorization` header value for the credentials in a URL. This is needed because
 * `fetch` rejects URLs that contain credentials.
 *
 * @param {URL} url
 */
export function basicAuthorization({ username, password }) {
  const credentials = decodeURIComponent(`${username}:${password}`);
  return `Basic ${Buffer.from(credentials).toString('base64')}`;
}

/**
 * Checks that a URL points to a CouchDB server and has admin credentials. The error messages never
 * quote the URL, because any part of a malformed URL could be the password.
 *
 * @param {string} couchUrl The value of `COUCH_URL`.
 * @returns {Promise<string>} The normalized URL, without a trailing slash.
 */
async function validateCouchUrl(couchUrl) {
  if (!URL.canParse(couchUrl) || !SERVER_URL_PATTERN.test(couchUrl)) {
    throw new CliError(
      `COUCH_URL must look like ${EXAMPLE_URL}, without a path. Percent-encode special characters in the password.`,
    );
  }

  const url = new URL(couchUrl);
  const response = await fetch(`${url.origin}/_session`, {
    headers: url.username ? { authorization: basicAuthorization(url) } : {},
    signal: AbortSignal.timeout(SESSION_REQUEST_TIMEOUT_MS),
  }).catch((error) => {
    const reason = error.cause?.code ?? error.name;
    throw new CliError(`The server at COUCH_URL cannot be reached (${reason}).`);
  });
  const { status } = response;
  const session = /** @type {{ userCtx?: { roles: string[] } } | null} */ (
    await response.json().catch(() => null)
  );

  if (status === 401 || status === 403) {
    throw new CliError(`The server at COUCH_URL rejected the credentials (${status}).`);
  }
  if (!session?.userCtx) {
    throw new CliError(`The server at COUCH_URL does not respond like CouchDB (${status}).`);
  }
  if (!session.userCtx.roles.includes('_admin')) {
    throw new CliError(`COUCH_URL needs the credentials of a server admin, as in ${EXAMPLE_URL}`);
  }
  return url.href.replace(/\/$/, '');
}

/**
 * Installs CouchDB from conda-forge, unless it is already installed.
 *
 * @param {string} [version]
 * @returns {Promise<string>} The directory that contains CouchDB's `bin` and `etc`.
 * @throws {CouchDBUnavailableError} If CouchDB cannot be installed.
 */
export async function installCouchDB(version = DEFAULT_VERSION) {
  try {
    return join(await installCondaPackage('couchdb', version), 'lib', 'couchdb');
  } catch (error) {
    throw error instanceof ToolUnavailableError ? new CouchDBUnavailableError(error) : error;
  }
}

/**
 * Returns 32 random hexadecimal digits. Passwords are random, because the CORS settings let any web
 * page send requests to the server.
 */
export function createSecret() {
  return randomBytes(16).toString('hex');
}

/**
 * Starts an installed CouchDB on a free loopback port. It stops when this process exits.
 *
 * @param {object} options
 * @param {string} options.installDir The result of `installCouchDB`.
 * @param {string} options.dir An existing directory for the configuration and the data.
 * @param {boolean} [options.isDirTemporary] Whether to delete `dir` when the server stops.
 * @param {string} options.password The password of the `admin` user.
 * @param {string} options.config Additional sections of `local.ini`.
 * @param {string[]} [options.vmArgs] Additional lines of `vm.args`.
 * @param {Record<string, string>} [options.env] Additional environment variables.
 * @returns {Promise<CouchDB>}
 * @throws {CliError} If the server does not start.
 */
export async function launchCouchDB(options) {
  const { installDir, dir, isDirTemporary, password, config, vmArgs = [], env } = options;
  const configFile = join(dir, 'local.ini');
  writeFileSync(configFile, generateCommonConfig(dir, password) + config);

  // Without a node name, Erlang neither starts epmd nor opens a distribution port.
  const defaultVmArgs = readFileSync(join(installDir, 'etc', 'vm.args'), 'utf8');
  const vmArgsFile = join(dir, 'vm.args');
  writeFileSync(vmArgsFile, [defaultVmArgs.replace(/^-name .*/m, ''), ...vmArgs].join('\n'));

  const { readyMatch, stop } = await startServerProcess({
    command: join(installDir, 'bin', 'couchdb'),
    args: [
      '-couch_ini',
      join(installDir, 'etc', 'default.ini'),
      configFile,
      // Turn off busy-waiting in Erlang's schedulers, because the client runs on the same cores.
      '+sbwt',
      'none',
      '+sbwtdcpu',
      'none',
      '+sbwtdio',
      'none',
      // Print the assigned port. Erlang evaluates this after all applications have started.
      '-eval',
      'io:format("Listening on port ~b.~n", [mochiweb_socket_server:get(chttpd, port)])',
    ],
    env: { ...env, COUCHDB_ARGS_FILE: vmArgsFile },
    tempDir: isDirTemporary ? dir : undefined,
    readyPattern: /Listening on port (\d+)\./,
  });
  const port = readyMatch[1];
  return { url: `http://admin:${password}@127.0.0.1:${port}`, stop };
}

/**
 * Returns the part of `local.ini` that single servers and cluster nodes share. It enables CORS.
 *
 * @param {string} dataDir
 * @param {string} password The password of the `admin` user.
 */
function generateCommonConfig(dataDir, password) {
  return `[couchdb]
; The snappy library in conda-forge's build corrupts documents that repeat a short pattern.
file_compression = none
database_dir = ${dataDir}
view_index_dir = ${dataDir}
[smoosh]
state_dir = ${dataDir}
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

// Opens the remote database named on the command line. The password comes from the URL, from
// COUCH_PASSWORD or from a prompt, in that order, and is never printed.
import { createInterface } from 'node:readline/promises';
import { Writable } from 'node:stream';
import PouchDB from 'pouchdb';
import { CliError, ExitCode } from '../../shared/cli-error.js';
import { decodeCredential, escapePassword } from '../../shared/url.js';
import { fetchDatabaseInfo } from '../diagnose/database.js';
import { TimingClient } from '../diagnose/timing-client.js';
import { clearStatus, showStatus } from './terminal.js';

/**
 * @typedef {object} Address
 * @property {string} url - Without credentials.
 * @property {import('../diagnose/database.js').Auth} [auth]
 */

/**
 * Opens a remote database and checks that it can be read. Prompts for credentials if needed.
 *
 * @param {string} input - The URL as the user typed it.
 * @returns {Promise<{ address: Address, db: PouchDB.Database, totalDocs: number }>} `totalDocs`
 *   includes deleted documents.
 */
export async function connect(input) {
  const address = await resolveAddress(input);
  try {
    return await openAndCheck(address);
  } catch (error) {
    if (error.code !== 'unauthorized' || address.auth) throw error;
    if (!process.stdin.isTTY) {
      throw new CliError(
        `${error.message} Add the user name to the URL, as in https://me@host/notes, and set COUCH_PASSWORD.`,
      );
    }
    const username = await prompt('User: ');
    return openAndCheck({ ...address, auth: { username, password: await getPassword(username) } });
  }
}

/**
 * Opens a remote database without creating it if it is missing.
 *
 * @param {Address} address
 */
export function openRemote({ url, auth }) {
  return new PouchDB(url, { skip_setup: true, ...(auth && { auth }) });
}

/** @param {Address} address */
async function openAndCheck(address) {
  const db = openRemote(address);
  const client = new TimingClient(db, new AbortController().signal);
  showStatus('waiting for the server …');
  try {
    const { docCount, deletedCount } = await fetchDatabaseInfo(client, address.url, address.auth);
    return { address, db, totalDocs: docCount + deletedCount };
  } finally {
    client.close();
    clearStatus();
  }
}

/**
 * @param {string} input
 * @returns {Promise<Address>}
 */
async function resolveAddress(input) {
  const escaped = escapePassword(input);
  const url = URL.canParse(escaped) ? new URL(escaped) : undefined;
  if (!url || !/^https?:$/.test(url.protocol)) {
    // Do not echo the input: a malformed URL may contain a password anywhere.
    throw new CliError(
      'This is not the URL of a database. Expected something like https://me@host/notes',
      ExitCode.USAGE,
    );
  }
  // Accept a URL copied from Fauxton, CouchDB's web UI: /_utils/#database/NAME/...
  const fauxtonDbName = /^#\/?database\/([^/?]+)/.exec(url.hash)?.[1];
  if (fauxtonDbName) url.pathname = url.pathname.replace(/_utils\/?$/, fauxtonDbName);
  url.hash = '';
  if (!/[^/]/.test(url.pathname)) {
    throw new CliError(
      `${url.origin} is a server. Add the name of a database, as in ${url.origin}/notes`,
      ExitCode.USAGE,
    );
  }
  const username = decodeCredential(url.username);
  const password = decodeCredential(url.password);
  url.username = '';
  url.password = '';
  if (!username) return { url: url.href };
  return { url: url.href, auth: { username, password: password || (await getPassword(username)) } };
}

/** @param {string} username */
async function getPassword(username) {
  if (process.env.COUCH_PASSWORD !== undefined) return process.env.COUCH_PASSWORD;
  if (!process.stdin.isTTY) {
    throw new CliError(
      `The password for ${username} is missing. Set COUCH_PASSWORD.`,
      ExitCode.USAGE,
    );
  }
  return prompt(`Password for ${username}: `, { hideInput: true });
}

/**
 * @param {string} question
 * @param {{ hideInput?: boolean }} [options]
 */
async function prompt(question, { hideInput = false } = {}) {
  // Hiding the input discards all of readline's output, so print the question separately.
  if (hideInput) process.stderr.write(question);
  const output = hideInput
    ? new Writable({ write: (_chunk, _encoding, done) => done() })
    : process.stderr;
  const readline = createInterface({ input: process.stdin, output, terminal: true });
  // In raw mode, Ctrl-C reaches readline as a character instead of signaling the process.
  readline.on('SIGINT', () => process.exit(ExitCode.INTERRUPTED));
  try {
    return await readline.question(hideInput ? '' : question);
  } catch {
    // The user pressed Ctrl-D.
    throw new CliError('Stopped.', ExitCode.INTERRUPTED);
  } finally {
    readline.close();
    if (hideInput) process.stderr.write('\n');
  }
}

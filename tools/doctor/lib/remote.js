// From a URL to a database that answers. It decides where the password comes from:
// the URL, the environment, or the person; it is shown nowhere.
import { createInterface } from 'node:readline/promises';
import { Writable } from 'node:stream';
import PouchDB from 'pouchdb';
import { lookAt } from '../diagnose/database.js';
import { Requests } from '../diagnose/requests.js';
import { escapePassword } from '../diagnose/url.js';
import { status } from './terminal.js';
import { Told } from './told.js';

/** @typedef {{ url: string, auth?: { username: string, password: string } }} Address */

/**
 * @param {string} text
 * @returns {Promise<{ address: Address, db: any, documents: number }>}
 */
export async function reach(text) {
  const address = await addressOf(text);
  try {
    return await look(address);
  } catch (/** @type {any} */ error) {
    if (error.code !== 'unauthorized' || address.auth) throw error;
    if (!process.stdin.isTTY)
      throw new Told(
        `${error.message} Put the user into the URL, as in https://me@host/notes, and the password into COUCH_PASSWORD.`,
      );
    const username = await ask('User: ');
    return look({ ...address, auth: { username, password: await passwordOf(username) } });
  }
}

/** A handle that creates no database. @param {Address} address */
export function open({ url, auth }) {
  return new PouchDB(url, { skip_setup: true, ...(auth && { auth }) });
}

/** @param {Address} address */
async function look(address) {
  const db = open(address);
  const requests = new Requests(db, new AbortController().signal);
  status('waiting for the server …');
  try {
    const { living, deleted } = await lookAt(requests, address.url, address.auth);
    return { address, db, documents: living + deleted };
  } finally {
    requests.close();
    status();
  }
}

/** @param {string} text @returns {Promise<Address>} */
async function addressOf(text) {
  const escaped = escapePassword(text);
  const url = URL.canParse(escaped) ? new URL(escaped) : undefined;
  // Not repeated: what cannot be read as a URL may hold a password anywhere.
  if (!url || !/^https?:$/.test(url.protocol))
    throw new Told('This is not the URL of a database. It looks like https://me@host/notes', 2);
  // What the address bar shows while CouchDB's own page is at a database.
  const shown = /^#\/?database\/([^/?]+)/.exec(url.hash);
  if (shown) url.pathname = url.pathname.replace(/_utils\/?$/, shown[1]);
  url.hash = '';
  if (!/[^/]/.test(url.pathname))
    throw new Told(
      `${url.origin} is a server. Add the name of a database, as in ${url.origin}/notes`,
      2,
    );
  const [username, password] = [url.username, url.password].map(decoded);
  url.username = url.password = '';
  if (!username) return { url: url.href };
  return { url: url.href, auth: { username, password: password || (await passwordOf(username)) } };
}

/** @param {string} username */
async function passwordOf(username) {
  if (process.env.COUCH_PASSWORD !== undefined) return process.env.COUCH_PASSWORD;
  if (!process.stdin.isTTY)
    throw new Told(`The password for ${username} is missing. Put it into COUCH_PASSWORD.`, 2);
  return ask(`Password for ${username}: `, true);
}

/** @param {string} question @param {boolean} [hidden] what is typed is not shown */
async function ask(question, hidden = false) {
  // The prompt goes through it too, so a hidden one is written before.
  if (hidden) process.stderr.write(question);
  const output = hidden
    ? new Writable({ write: (_chunk, _encoding, done) => done() })
    : process.stderr;
  const lines = createInterface({ input: process.stdin, output, terminal: true });
  // In its raw mode the terminal sends Ctrl-C as a character.
  lines.on('SIGINT', () => process.exit(130));
  try {
    return await lines.question(hidden ? '' : question);
  } catch {
    throw new Told('Stopped.', 130); // by Ctrl-D
  } finally {
    lines.close();
    if (hidden) process.stderr.write('\n');
  }
}

/** A stray % in a password is no reason to fail. @param {string} part */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

// The public face: the plugin, and the functions that work without it.
import { given } from './fetcher/load-engine.js';
import { load } from './load-runtime.js';
import { check } from './options.js';
import { install } from './plugin.js';

/**
 * Install with `PouchDB.plugin(fastSync)`, or with settings for every
 * replication: `PouchDB.plugin(fastSync.with({ concurrency: 2 }))`.
 * @param {any} PouchDB the constructor that `PouchDB.plugin` hands over
 */
export default function fastSync(PouchDB) {
  install(PouchDB, {});
}

/**
 * @param {import('./options.js').Options} options
 * @returns {(PouchDB: any) => void}
 * @throws {TypeError} an option is unknown, or not of its type
 */
fastSync.with = (options) => {
  const { wasm, ...settings } = check(options, 'fastSync.with');
  given.wasm ??= wasm;
  return (/** @type {any} */ PouchDB) => install(PouchDB, settings);
};

/**
 * The documents that `diffs` names, with the contract of PouchDB's internal
 * function of that name.
 * @param {any} src
 * @param {any} target
 * @param {Record<string, { missing: string[] }>} diffs as `revsDiff` answers them
 * @param {{ cancelled?: boolean }} state
 * @returns {Promise<{ ok: boolean, docs: any[] }>}
 */
export async function getDocs(src, target, diffs, state) {
  return (await load()).getDocs(src, target, diffs, state);
}

/**
 * `db.bulkGet(options)`, fast on a remote database.
 * @param {any} db
 * @param {{ docs: { id: string, rev?: string }[], revs?: boolean, latest?: boolean, attachments?: boolean, binary?: boolean }} options
 * @returns {Promise<{ results: { id: string, docs: any[] }[] }>}
 */
export async function bulkGet(db, options) {
  return (await load()).bulkGet(db, options);
}

/**
 * The ids of documents whose newest edits a server has not got yet, without a request.
 * @param {any} db of this device
 * @param {any} remote
 * @param {any} [options] of the push
 * @returns {Promise<string[]>}
 */
export async function pendingUploads(db, remote, options) {
  return (await load()).pendingUploads(db, remote, options);
}

/**
 * Compares all leaves of a local and a remote database. See index.d.ts.
 * @param {any} db
 * @param {any} remote
 * @param {any} [options]
 */
export async function verify(db, remote, options) {
  return (await load()).verify(db, remote, options);
}

/**
 * Why a page cannot reach a server, in words.
 * @param {string} url
 * @param {{ headers?: Record<string, string> | [string, string][], signal?: AbortSignal }} [options]
 */
export async function whyUnreachable(url, options) {
  return (await load()).whyUnreachable(url, options);
}

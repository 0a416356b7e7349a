// The package's entry point: the plugin, and the functions that also work without installing it.
//
// Functions that return the app's documents have two signatures. The first is the public one, with
// PouchDB's generic types. The second is the implementation signature, which is not generic.
import { bulkGet as runBulkGet } from './api/bulk-get.ts';
import { getDocs as runGetDocs } from './api/get-docs.ts';
import { install } from './api/plugin.ts';
import { verify as runVerify } from './api/verify.ts';
import { assertValidOptions, copyOptions } from './core/options.ts';
import { setWasmSource } from './engine/wasm-source.ts';
import { pendingUploads as runPendingUploads } from './extensions/pending/find-pending.ts';
import { whyUnreachable as runWhyUnreachable } from './http/why-unreachable.ts';
import { assertSupportedRuntime } from './platform/environment.ts';
import type {
  BulkGetOptions,
  FastSync,
  GetDocsResult,
  Options,
  UnreachableReason,
  VerifyOptions,
  VerifyResult,
  WhyUnreachableOptions,
} from './public-types.ts';
import { clone } from './util/clone.ts';

export type { FastSyncError } from './core/errors.ts';
export type * from './public-types.ts';

function installWithDefaults(PouchDB: unknown): void {
  install(PouchDB, {});
}

function withOptions(options: Options): (PouchDB: unknown) => void {
  assertValidOptions(options, 'fastSync.with');
  const { wasm, ...defaults } = copyOptions(options);
  setWasmSource(wasm);
  return (PouchDB) => install(PouchDB, defaults);
}

/**
 * Makes PouchDB's replication with a remote CouchDB faster. The resulting database is the same as
 * with PouchDB alone. It also applies to constructors that `PouchDB.defaults()` creates.
 *
 * Install it before other plugins, and before you open a database. Their code runs in any order,
 * but in another one the plugin may be slower, or PouchDB's built-in replicator runs. A warning says
 * so if the replication functions were already wrapped, or the remote database was already open.
 * In a browser that is too old for it, it warns once, and leaves PouchDB unchanged.
 *
 * @throws `TypeError` from `PouchDB.plugin(fastSync)` if this PouchDB has no replication. Install
 *   `pouchdb-replication` first.
 * @example
 * ```ts
 * import PouchDB from 'pouchdb';
 * import fastSync from 'pouchdb-fast-sync';
 *
 * PouchDB.plugin(fastSync);
 * const db = new PouchDB('notes');
 * await db.replicate.from('https://couch.example.com/notes');
 * ```
 */
const fastSync: FastSync = Object.assign(installWithDefaults, { with: withOptions });

export default fastSync;

/**
 * Fetches the revisions that a `revsDiff` result lists, with their histories and attachments. It
 * writes no documents. The whole result is held in memory.
 *
 * It has the signature and the result of the internal `getDocs` of pouchdb-replication. Unlike that
 * one, it never gives a conflicting revision the attachment data of the winner.
 *
 * @param src - The database to read from. For a remote one that was opened after the plugin was
 *   installed, the WebAssembly engine plans the requests.
 * @param target - The database that the documents are for. Attachments that it has are not
 *   downloaded.
 * @param diffs - The result of `target.revsDiff()`, such as
 *   `{ 'note-1': { missing: ['2-7c4e'] } }`.
 * @param state - Set `cancelled` to reject the call when the next documents arrive.
 * @throws {@link FastSyncError} if the source is unavailable, a `_bulk_get` request keeps failing,
 *   or any attachment cannot be read.
 * @throws `Error` with the message `cancelled` if `state.cancelled` was set.
 * @throws `Error` in a browser that is too old for the plugin.
 * @example
 * ```ts
 * import { getDocs } from 'pouchdb-fast-sync';
 *
 * const diffs = await db.revsDiff({ 'note-1': ['2-7c4e'] });
 * const { ok, docs } = await getDocs(remote, db, diffs, { cancelled: false });
 * if (!ok) throw new Error('The server could not read every revision');
 * await db.bulkDocs(docs, { new_edits: false });
 * ```
 */
export function getDocs<Content extends object = object>(
  src: PouchDB.Database<Content>,
  target: PouchDB.Database<object>,
  diffs: Record<string, { missing?: string[] }>,
  state: { cancelled?: boolean },
): Promise<GetDocsResult<Content>>;
export async function getDocs(
  src: unknown,
  target: unknown,
  diffs: Record<string, { missing?: string[] }>,
  state: { cancelled?: boolean },
): Promise<{ ok: boolean; docs: object[] }> {
  assertSupportedRuntime('getDocs');
  return runGetDocs(src, target, clone(diffs), state);
}

/**
 * Returns the same result as `db.bulkGet(options)`. If `db` is remote, and was opened after the
 * plugin was installed, the WebAssembly engine divides the list into parallel requests, and retries
 * those that fail. Otherwise, and without WebAssembly, it calls `db.bulkGet()`.
 *
 * @param db - Any database.
 * @param options - The same as for `db.bulkGet()`.
 * @throws `TypeError` if `db` is not a database, or `options.docs` is not an array.
 * @throws The same errors as `db.bulkGet()`. If the engine finds that the password is wrong, the
 *   call rejects with status 401, even where `db.bulkGet()` would report it for each entry.
 * @see https://docs.couchdb.org/en/stable/api/database/bulk-api.html#db-bulk-get
 * @example
 * ```ts
 * import { bulkGet } from 'pouchdb-fast-sync';
 *
 * const { results } = await bulkGet(remote, { docs: [{ id: 'note-1' }], revs: true });
 * ```
 */
export function bulkGet<Content extends object = object>(
  db: PouchDB.Database<Content>,
  options: BulkGetOptions,
): Promise<PouchDB.Core.BulkGetResponse<Content>>;
export async function bulkGet(
  db: unknown,
  options: BulkGetOptions,
): Promise<{ results: object[] }> {
  return runBulkGet(db, clone(options));
}

/**
 * Returns the IDs of the documents whose latest edits the server does not have yet. It sends no
 * request, so it works offline, after a restart, and before the first sync. It works without
 * installing the plugin, but only the plugin's replications write the records that it reads.
 *
 * A document is pending unless the server has confirmed all of its leaves. That includes denied
 * documents, and those that a cluster has accepted without a quorum. It also includes those that
 * were synced without the plugin, until {@link verify}, or a push without `since` that has caught
 * up, has compared them. While a push does so, the call waits, unless the server is silent for a few
 * seconds. Pulled documents do not count unless they were edited since. If a sync finds that the
 * server's checkpoint has gone back, all documents are pending until they have been compared again.
 * Only {@link verify} is sure to find documents that the server has lost.
 *
 * Like a checkpoint, it assumes that a filter always selects the same documents. If yours starts to
 * select others, call {@link verify} with that filter.
 *
 * A design document does not count once the server has denied it, as CouchDB does with the indexes
 * of a user who is no admin. Neither does a leaf that a push has skipped because PouchDB has no body
 * for it.
 *
 * @param db - A local database.
 * @param remote - The remote database, or its URL as it is passed to the replication.
 * @param options - The filter of the replication that uploads, if it has one.
 * @throws `TypeError` unless `db` is local and `remote` is remote.
 * @throws `Error` in a browser that is too old for the plugin.
 * @example
 * ```ts
 * import { pendingUploads } from 'pouchdb-fast-sync';
 *
 * const ids = await pendingUploads(db, url);
 * if (ids.length > 0) console.log(`${ids.length} notes are not uploaded yet.`);
 * ```
 */
export async function pendingUploads(
  db: PouchDB.Database<object>,
  remote: string | PouchDB.Database<object>,
  options?: PouchDB.Replication.ReplicateOptions,
): Promise<string[]> {
  assertSupportedRuntime('pendingUploads');
  return runPendingUploads(db, remote, options);
}

/**
 * Compares all leaves of two databases in both directions, including conflicts, deletions and
 * attachments, regardless of checkpoints. It reads both changes feeds in pages, and updates the
 * records of {@link pendingUploads}. An attachment is only downloaded if the two digests differ, as
 * they do for compressed text. It never creates the remote database, and works without installing
 * the plugin.
 *
 * It also compares two servers, such as after a migration. The first then takes the place of the
 * local database. Their attachments are not compared, and `repair` is refused.
 *
 * With `repair`, it resends denied documents, recovers those that PouchDB's built-in replicator has
 * skipped, and checks that a cluster has a write quorum.
 *
 * Prefer `sync.fastSync.verify()` for a repair. This function only repairs if it has the filters,
 * the wrappers and the `fetch` of the app's latest sync with that server, also after a restart. If
 * there has been none, pass a remote database, and both `push` and `pull`.
 *
 * @param db - A local database, or a remote one.
 * @param remote - The remote database, or its URL.
 * @param options - The filter of the sync, and the {@link VerifyOptions}.
 * @returns The documents that are missing on each side. With `repair`, those that are still
 *   missing.
 * @throws `TypeError` if an argument is invalid.
 * @throws {@link FastSyncError} if a database fails, or with the code `fast_sync_unsafe_repair`.
 * @throws The signal's reason if it aborts.
 * @throws `Error` in a browser that is too old for the plugin.
 * @example
 * ```ts
 * import { verify } from 'pouchdb-fast-sync';
 *
 * const { missingOnLocal, missingOnRemote } = await verify(db, url);
 * console.log(`${missingOnLocal.length} to download, ${missingOnRemote.length} to upload`);
 * ```
 */
export async function verify(
  db: PouchDB.Database<object>,
  remote: string | PouchDB.Database<object>,
  options?: VerifyOptions & PouchDB.Replication.SyncOptions,
): Promise<VerifyResult> {
  assertSupportedRuntime('verify');
  return runVerify(db, remote, options);
}

/**
 * Finds out why a page cannot reach a server. A browser does not say whether the server is down or
 * its CORS settings are wrong, but a few small requests reveal it. They never make the
 * browser ask for a password. It works without installing the plugin.
 *
 * Up to four of them lack the credentials, unless the server accepts `options.headers`. A firewall
 * may count those as failed logins, so call this to check a setup, and not after every error.
 *
 * @param url - The URL of the database, without credentials.
 * @param options - The headers of the failed request, and a signal.
 * @returns The reason, or `null` if the server can be reached now. Outside of browsers it is always
 *   `null`, because errors there already name the reason.
 * @example
 * ```ts
 * import { whyUnreachable } from 'pouchdb-fast-sync';
 *
 * const reason = await whyUnreachable('https://couch.example.com/notes');
 * if (reason) console.error(reason.message);
 * ```
 */
export async function whyUnreachable(
  url: string,
  options?: WhyUnreachableOptions,
): Promise<UnreachableReason | null> {
  return runWhyUnreachable(url, options);
}

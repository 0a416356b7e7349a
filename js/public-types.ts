/// <reference types="pouchdb-core" preserve="true" />
/// <reference types="pouchdb-replication" preserve="true" />

// The types of the public API. The package's declarations and docs/api.md are generated from this
// file and from index.ts.

/**
 * The plugin, as `PouchDB.plugin()` takes it.
 *
 * @example
 * ```ts
 * import fastSync, { type FastSync } from 'pouchdb-fast-sync';
 *
 * const plugin: FastSync = fastSync;
 * PouchDB.plugin(plugin);
 * ```
 */
export interface FastSync {
  /** Installs the plugin with its default options. `PouchDB.plugin(fastSync)` calls this. */
  (PouchDB: unknown): void;
  /**
   * Returns the plugin with options for every replication. The options of a single replication take
   * precedence.
   *
   * @throws `TypeError` if an option is unknown or invalid. The message says what is allowed.
   * @example
   * ```ts
   * import fastSync from 'pouchdb-fast-sync';
   *
   * PouchDB.plugin(fastSync.with({ concurrency: 2 }));
   * ```
   */
  with(options: Options): (PouchDB: unknown) => void;
}

/**
 * The plugin's options. An unknown option or an invalid value throws a `TypeError`, either from
 * `fastSync.with()` or from the call that starts the replication.
 *
 * @example
 * ```ts
 * import fastSync, { type Options } from 'pouchdb-fast-sync';
 *
 * const options: Options = { filesLast: true, maxBufferBytes: 4e6 };
 * PouchDB.plugin(fastSync.with(options));
 * ```
 */
export interface Options {
  /**
   * The maximum number of parallel requests for documents: a whole number from 1 to 6. The plugin
   * uses fewer while the server is overloaded. If it is set, the limit includes attachments.
   * Otherwise, up to 100 of those are requested at once, as by PouchDB.
   *
   * @defaultValue 4
   */
  concurrency?: number | undefined;
  /**
   * The maximum size of the documents and attachments that one direction holds in memory, in bytes:
   * at least 65536. It covers the batch that is being written, which takes up about half of it at
   * most, prefetched documents, requests in flight, and a changes feed that includes documents. A
   * larger document is fetched alone. A page of changes without documents may take another quarter
   * of this size, or 4,000 rows if that is more. It counts JSON, and parsing takes more. Without the
   * engine, the documents that PouchDB would write at once may exceed it.
   *
   * @defaultValue 16777216 (16 MiB)
   */
  maxBufferBytes?: number | undefined;
  /**
   * The time in milliseconds after which a request that receives no data is aborted and retried: at
   * least 1000. Filtered feeds, which may send nothing for minutes, get 15 times as long. Until
   * a database first responds, a request stays open for up to 15 times as long, in case the server
   * is starting. A longer `timeout` of the replication replaces it. The option has no effect without
   * the engine.
   *
   * @defaultValue 20000
   */
  stallTimeout?: number | undefined;
  /**
   * Documents that are fetched before all others when a pull from a server has no checkpoint yet.
   * The `first` event is emitted when they can be read. The option is ignored, without an event, if
   * the pull continues from a checkpoint or from `since`, and if the source is local.
   */
  first?: First | undefined;
  /**
   * Whether other documents may pass a revision that has 256 KiB or more of attachments to
   * transfer, in both directions. That revision arrives later, and as a whole. Checkpoints,
   * `complete`, `paused` and `up-to-date` wait for it. So do the other leaves of its document,
   * later deletions, and later edits that remove an attachment. Design documents never wait.
   * `concurrency` and `maxBufferBytes` apply to these revisions separately. The option has no effect
   * without the engine.
   *
   * @defaultValue false
   */
  filesLast?: boolean | undefined;
  /**
   * Whether to gzip the documents that are uploaded with `_bulk_docs`. Across origins, the server's
   * CORS `headers` must include `content-encoding`. If the server, a proxy or the platform does not
   * support it, or the remote database has a custom `fetch` without `transparentFetch`, uploads are
   * sent uncompressed, and the reason is logged to `logger`. For photos, compression wins back
   * nearly all of the third that base64 adds. Never set it with a service worker that transforms
   * request bodies. The option has no effect without the engine.
   *
   * @defaultValue false
   */
  compressUploads?: boolean | undefined;
  /**
   * Declares that the remote database's custom `fetch`, and a replaced global `fetch`, pass the
   * bodies of requests and responses on unchanged, as when they only add a token or record traces.
   * Attachments are then transferred as without them, and `compressUploads` applies. Never set it
   * for a function that encrypts bodies: it would get binary ones, and might send them unencrypted.
   * Every request still goes through the function. If `fastSync.with()` sets the option, `false`
   * exempts one replication.
   *
   * @defaultValue false
   */
  transparentFetch?: boolean | undefined;
  /**
   * Receives diagnostic messages, for example `console`. `debug` gets state changes, retries and
   * errors that the replication can ignore. `warn` gets fallbacks, restarts, failed attempts, and a
   * `batch_size` that has limited a backlog. Without a logger, only warnings about the setup are
   * written, to the console.
   *
   * @defaultValue none
   */
  logger?: Logger | undefined;
  /**
   * The engine (`pouchdb-fast-sync/engine.wasm`). It is required with `pouchdb-fast-sync/slim`, and
   * is only allowed in `fastSync.with()`.
   *
   * @defaultValue embedded in the package
   */
  wasm?: WasmSource | undefined;
}

/**
 * The options of a single replication: all except `wasm`.
 *
 * @example
 * ```ts
 * import type { ReplicationOptions } from 'pouchdb-fast-sync';
 *
 * const options: ReplicationOptions = { compressUploads: true };
 * db.sync(url, { fastSync: options });
 * ```
 */
export type ReplicationOptions = Omit<Options, 'wasm'>;

/**
 * The engine's WebAssembly as bytes, as a URL, or as a compiled module.
 *
 * @example
 * ```ts
 * import fastSync, { type WasmSource } from 'pouchdb-fast-sync/slim';
 *
 * const wasm: WasmSource = '/assets/engine.wasm';
 * PouchDB.plugin(fastSync.with({ wasm }));
 * ```
 */
export type WasmSource = BufferSource | string | URL | WebAssembly.Module;

/**
 * Selects the documents of the `first` option. `limit` can be combined with either of the others.
 * If the replication has a filter of its own, `doc_ids` and `selector` select nothing.
 *
 * These documents are not fetched a second time, and are not part of `change` events or
 * `docs_written`. If fetching them fails, they arrive with the others, and there is no `first` event.
 * The local database may have indexes and documents of its own. The event's `ids` then include the
 * selected documents that it already had, even if they were since edited or deleted locally.
 *
 * @example
 * ```ts
 * import type { First } from 'pouchdb-fast-sync';
 *
 * const first: First = { selector: { type: 'note' }, limit: 200 };
 * db.sync(url, { fastSync: { first } });
 * ```
 */
export interface First {
  /**
   * The number of documents to take from the end of the server's changes feed. Those are the most
   * recently changed ones, approximately if the database has several shards.
   */
  limit?: number | undefined;
  /** The IDs of the documents. */
  doc_ids?: string[] | undefined;
  /** A Mango selector that the documents must match. */
  selector?: Record<string, unknown> | undefined;
}

/**
 * The part of `console` that the `logger` option uses. Each call has one string argument. Messages
 * may contain document IDs, but never credentials. Their wording is not part of the API.
 *
 * @example
 * ```ts
 * import type { Logger } from 'pouchdb-fast-sync';
 *
 * const logger: Logger = { debug() {}, warn: (message) => console.warn(message) };
 * db.sync(url, { fastSync: { logger } });
 * ```
 */
export interface Logger {
  /** Receives routine events. There are several for each batch. */
  debug(message: string): void;
  /** Receives events that make a replication slower, or interrupt it. */
  warn(message: string): void;
}

/**
 * The large attachments that a replication has yet to transfer.
 *
 * @example
 * ```ts
 * import type { FilesLeft } from 'pouchdb-fast-sync';
 *
 * const describe = ({ count, bytes }: FilesLeft) => `${count} files, ${Math.ceil(bytes / 1e6)} MB`;
 * db.sync(url).on('status', ({ filesLeft }) => {
 *   if (filesLeft) console.log(describe(filesLeft));
 * });
 * ```
 */
export interface FilesLeft {
  /** The number of attachments: at least 1. */
  count: number;
  /** The bytes of them that have not arrived. An upload counts once the server has confirmed it. */
  bytes: number;
}

/**
 * A summary of a replication for an app's status line. For `db.sync()`, it covers both directions.
 * A value that is not kept up to date is `null`. The last status says how the replication has ended.
 * It can be read without a listener, right after `await sync`.
 *
 * @example
 * ```ts
 * import type { Status } from 'pouchdb-fast-sync';
 *
 * db.sync(url).on('status', ({ state, done }: Status) => {
 *   console.log(state === 'syncing' ? `${Math.floor(done * 100)} %` : state);
 * });
 * ```
 */
export interface Status {
  /**
   * - `connecting`: the server has not responded yet.
   * - `syncing`: documents are being transferred.
   * - `up-to-date`: no transfer is outstanding, and `pendingUploads` is current or `null`. That
   *   count includes denied documents, except design documents.
   * - `offline`: no request gets a response. If only some fail, the state is `error`.
   * - `error`: something else has failed; see `error`.
   * - `stopped`: the replication was cancelled, or has completed while uploads may be pending,
   *   because they were denied, or saved after its push.
   *
   * With `retry`, the replication continues by itself after `offline` and `error`, except after
   * status 401 or 403, or if the local database was deleted.
   */
  state: 'connecting' | 'syncing' | 'up-to-date' | 'offline' | 'error' | 'stopped';
  /**
   * The estimated share of the bytes that is transferred, from 0 to 1. It starts at 0 whenever
   * there is something new to transfer, and is below 1 while the state is `syncing`. During a
   * transfer, it only decreases if large attachments turn up that the estimate has missed. It
   * continues after a reload. Downloads count while they arrive, and uploads when the server
   * confirms them.
   */
  done: number;
  /**
   * The estimated number of seconds left when this status was emitted. It is `null` until enough
   * was transferred to know the speed, and unless the state is `syncing` or `up-to-date`.
   */
  remaining: number | null;
  /**
   * The number of changes in the current or the latest transfer, or `null` if it is unknown. It is
   * exact for CouchDB, and an estimate for a local database. A change can result in no document, or
   * in several. A live `sync` also counts its own uploads when the server's feed lists them.
   */
  totalChanges: number | null;
  /**
   * How many of those changes are not written yet. It is `null` if that is unknown, as while
   * offline, in the state `stopped`, and after an error has ended the replication.
   */
  pendingChanges: number | null;
  /**
   * Is set while the state is `syncing`, and only revisions with large attachments (256 KiB or
   * more) are left, and changes that wait for them. Otherwise `null`. Without the engine, and in a
   * push without `filesLast`, only the attachments of new documents are recognized. Once set, it
   * stays so while later changes are compared, and while up to 20 of them are in transit.
   */
  filesLeft: FilesLeft | null;
  /**
   * When the replication last became up to date, or `null` if that is unknown. It is kept across
   * runs once the app has used the status while this replication was running.
   */
  lastSync: Date | null;
  /**
   * The number of documents that are waiting for their upload; see {@link pendingUploads}. It is
   * `null` until the first count, after the replication has ended, and if the plugin does not upload
   * to a server. It is updated after each edit and each response, during a download within ten
   * seconds. Before you delete data, call {@link verify} instead.
   */
  pendingUploads: number | null;
  /**
   * The error in the states `offline` and `error`. In `syncing`, it is that of a document or a
   * transfer that is being tried again. Otherwise `null`. A failure is reported at most five seconds
   * after it has begun.
   */
  error: StatusError | null;
}

/**
 * The error of a {@link Status}. It comes from the plugin, PouchDB, or the app's own `fetch`.
 *
 * @example
 * ```ts
 * import type { StatusError } from 'pouchdb-fast-sync';
 *
 * const needsLogin = (error: StatusError) => error.status === 401;
 * db.sync(url).on('status', ({ error }) => {
 *   if (error && needsLogin(error)) console.log('Please log in again.');
 * });
 * ```
 */
export interface StatusError extends Error {
  /**
   * An {@link ErrorCode} for the plugin's errors. Other errors have none, or keep their own, such as
   * `ECONNREFUSED` or a native module's number.
   */
  readonly code?: ErrorCode | (string & {}) | number | undefined;
  /** The status of the server's response or of PouchDB's error, such as 401. An outage has none. */
  readonly status?: number | undefined;
  /** The ID of the document that holds up the replication, if the error concerns one. */
  readonly id?: string | undefined;
}

/**
 * Receives the IDs of the documents that the `first` option has written.
 *
 * @example
 * ```ts
 * import type { FirstListener } from 'pouchdb-fast-sync';
 *
 * const showNotes: FirstListener = async ({ ids }) => {
 *   console.log(await db.allDocs({ keys: ids, include_docs: true }));
 * };
 * db.sync(url, { fastSync: { first: { limit: 200 } } }).on('first', showNotes);
 * ```
 */
export type FirstListener = (first: { ids: string[] }) => unknown;

/**
 * Receives the new status. Remove it with `removeListener`: not every build of PouchDB has `off`.
 *
 * @example
 * ```ts
 * import type { StatusListener } from 'pouchdb-fast-sync';
 *
 * const showState: StatusListener = ({ state }) => console.log(state);
 * const sync = db.sync(url, { live: true }).on('status', showState);
 * // Later:
 * sync.removeListener('status', showState);
 * ```
 */
export type StatusListener = (status: Status) => unknown;

/**
 * The `fastSync` property of a replication or a sync.
 *
 * @example
 * ```ts
 * import type { Inspector, SyncStats } from 'pouchdb-fast-sync';
 *
 * const inspector: Inspector<SyncStats> | undefined = db.sync(url).fastSync;
 * console.log(inspector?.status.state, await inspector?.pendingUploads());
 * ```
 */
export interface Inspector<Statistics> {
  /** The current status. Reading it starts the counting of pending uploads. */
  readonly status: Status;
  /** The statistics so far. */
  readonly stats: Statistics;
  /**
   * Returns the IDs of the documents that are not uploaded yet. It calls {@link pendingUploads} with
   * the filter of this replication.
   */
  pendingUploads(): Promise<string[]>;
  /**
   * Calls {@link verify} with the databases, filters and plugin options of this replication, even if
   * it has ended. A direction that it does not have is compared, but never repaired.
   */
  verify(options?: SyncVerifyOptions): Promise<VerifyResult>;
}

/**
 * The statistics of one direction. They never contain credentials.
 *
 * @example
 * ```ts
 * import type { Stats } from 'pouchdb-fast-sync';
 *
 * const pull = db.replicate.from(url);
 * await pull;
 * const stats: Stats | undefined = pull.fastSync?.stats;
 * if (stats) console.log(stats.withoutEngine ?? `${stats.bytes} bytes with the engine`);
 * ```
 */
export interface Stats {
  /**
   * Why PouchDB's own methods send the requests, without the engine. It is `null` if the engine is
   * used, both databases are local, or the replication is still waiting for the engine.
   */
  withoutEngine: string | null;
  /**
   * The bytes received. For the changes feed, this is the length of the text in UTF-16 code units.
   * Without the engine, neither these nor `bytesSent` are counted.
   */
  bytes: number;
  /**
   * The bytes of documents and attachments sent to a server, counted the same way. A compressed
   * upload counts with its compressed size.
   */
  bytesSent: number;
  /** The number of documents (leaves) written to the target. */
  docsWritten: number;
  /** The number of requests for documents that were retried. */
  retries: number;
  /**
   * The revisions, as `id@rev`, that were skipped because the feed listed them, but the source left
   * them out of its responses without an error. PouchDB skips those too. A push also lists an edit
   * that has replaced a selected revision before its upload, and does not pass the filter.
   */
  goneRevisions: string[];
  /** Where the time went. */
  ms: Times;
}

/**
 * Durations in milliseconds. The stages overlap each other and the download of documents, so they
 * do not add up to `total`.
 *
 * @example
 * ```ts
 * import type { Times } from 'pouchdb-fast-sync';
 *
 * const pull = db.replicate.from(url);
 * await pull;
 * const ms: Times | undefined = pull.fastSync?.stats.ms;
 * if (ms) console.log(`Writing took ${ms.write} of ${ms.total} ms`);
 * ```
 */
export interface Times {
  /** From the start of the replication to its end, or until now. */
  total: number;
  /** Waiting for the changes feed. */
  feed: number;
  /** Waiting for the target to report which revisions it lacks. */
  diff: number;
  /** Writing to the target. */
  write: number;
}

/**
 * The statistics of `db.sync()`.
 *
 * @example
 * ```ts
 * import type { SyncStats } from 'pouchdb-fast-sync';
 *
 * const sync = db.sync(url);
 * await sync;
 * const stats: SyncStats | undefined = sync.fastSync?.stats;
 * if (stats) console.log(`${stats.push.docsWritten} up, ${stats.pull.docsWritten} down`);
 * ```
 */
export interface SyncStats {
  /** From the first database to the second. */
  push: Stats;
  /** From the second database to the first. */
  pull: Stats;
}

/**
 * The stable codes of {@link FastSyncError}. docs/troubleshooting.md explains each of them.
 *
 * @example
 * ```ts
 * import type { ErrorCode } from 'pouchdb-fast-sync';
 *
 * const STORAGE_FULL: ErrorCode = 'fast_sync_storage_full';
 * db.sync(url).on('status', ({ error }) => {
 *   if (error?.code === STORAGE_FULL) console.log('Please free some space.');
 * });
 * ```
 */
export type ErrorCode =
  | 'fast_sync_network'
  | 'fast_sync_cors'
  | 'fast_sync_blocked'
  | 'fast_sync_stalled'
  | 'fast_sync_status'
  | 'fast_sync_bad_json'
  | 'fast_sync_bad_shape'
  | 'fast_sync_response_too_large'
  | 'fast_sync_row'
  | 'fast_sync_restarts'
  | 'fast_sync_events_withheld'
  | 'fast_sync_unsafe_repair'
  | 'fast_sync_attachment'
  | 'fast_sync_storage_full'
  | 'fast_sync_database_closed'
  | 'fast_sync_database_silent';

/**
 * The result of {@link getDocs}.
 *
 * @example
 * ```ts
 * import type { GetDocsResult } from 'pouchdb-fast-sync';
 *
 * async function store({ ok, docs }: GetDocsResult<{ text: string }>) {
 *   if (!ok) throw new Error('The server could not read every revision');
 *   await db.bulkDocs(docs, { new_edits: false });
 * }
 * ```
 */
export interface GetDocsResult<Content extends object> {
  /**
   * `false` if `bulkGet` has an error for a revision, as CouchDB does for one that it lacks. As in
   * PouchDB, a revision that a local source lacks, or that a gateway omits, is only left out.
   */
  ok: boolean;
  /**
   * The documents with `_revisions`, ready for `bulkDocs(docs, { new_edits: false })`. Attachment
   * data is a `Buffer` in Node, and a `Blob` in browsers. A revision that was edited in the
   * meantime is replaced by its latest descendant, as with `latest: true`.
   */
  docs: Array<PouchDB.Core.Document<Content> & PouchDB.Core.GetMeta>;
}

/**
 * The options of {@link bulkGet}. They are the same as those of `db.bulkGet()`.
 *
 * @example
 * ```ts
 * import { bulkGet, type BulkGetOptions } from 'pouchdb-fast-sync';
 *
 * const options: BulkGetOptions = { docs: [{ id: 'photo-1' }], attachments: true, binary: true };
 * const { results } = await bulkGet(remote, options);
 * ```
 */
export interface BulkGetOptions {
  /** The documents to fetch. Without `rev`, CouchDB returns the winning revision. */
  docs: Array<{ id: string; rev?: string | undefined }>;
  /** Include `_revisions`. */
  revs?: boolean | undefined;
  /** If a revision has descendants, return their leaves instead. */
  latest?: boolean | undefined;
  /** Include the data of attachments. */
  attachments?: boolean | undefined;
  /** Return attachment data as a `Blob`, or in Node as a `Buffer`, instead of as base64. */
  binary?: boolean | undefined;
}

/**
 * The options of {@link verify}, in addition to `filter`, `query_params`, `view`, `selector`,
 * `doc_ids`, `push` and `pull`.
 *
 * @example
 * ```ts
 * import { verify, type VerifyOptions } from 'pouchdb-fast-sync';
 *
 * const options: VerifyOptions = { repair: true, signal: AbortSignal.timeout(60_000) };
 * await verify(db, url, options);
 * ```
 */
export interface VerifyOptions {
  /**
   * Transfers what is missing, in the directions in which the app replicates. A document that may
   * have been purged is only restored if `doc_ids` names it. If a document keeps failing, it and the
   * later ones in its direction stay missing.
   *
   * @defaultValue false
   */
  repair?: boolean | undefined;
  /** Stops the comparison. Repairs that were already made are kept. */
  signal?: AbortSignal | undefined;
  /** Is called after each batch. */
  onProgress?: ((progress: VerifyProgress) => void) | undefined;
}

/**
 * The options of `fastSync.verify()`.
 *
 * @example
 * ```ts
 * import type { SyncVerifyOptions } from 'pouchdb-fast-sync';
 *
 * const uploadsOnly: SyncVerifyOptions = { repair: true, pull: { doc_ids: [] } };
 * await db.sync(url, { live: true }).fastSync?.verify(uploadsOnly);
 * ```
 */
export interface SyncVerifyOptions extends VerifyOptions {
  /** Only these documents, as far as they pass the filter of the replication. */
  doc_ids?: string[] | undefined;
  /** The `doc_ids` of the upload alone. An empty list skips that direction. */
  push?: { doc_ids: string[] } | undefined;
  /** The `doc_ids` of the download alone. An empty list skips that direction. */
  pull?: { doc_ids: string[] } | undefined;
}

/**
 * The progress of {@link verify} in one direction.
 *
 * @example
 * ```ts
 * import { verify, type VerifyProgress } from 'pouchdb-fast-sync';
 *
 * const onProgress = ({ direction, checked }: VerifyProgress) => console.log(direction, checked);
 * await verify(db, url, { onProgress });
 * ```
 */
export interface VerifyProgress {
  /**
   * `pull` comes first, and looks up the server's leaves locally. `push` then looks up the local
   * leaves on the server.
   */
  direction: 'pull' | 'push';
  /** The number of changes compared so far. */
  checked: number;
  /** The number of changes still to compare, or `null` if the source does not report it. */
  pending: number | null;
  /** The number of documents found missing so far. */
  missing: number;
}

/**
 * The result of {@link verify}. All lists are sorted.
 *
 * @example
 * ```ts
 * import { verify, type VerifyResult } from 'pouchdb-fast-sync';
 *
 * const { missingOnLocal, missingOnRemote }: VerifyResult = await verify(db, url);
 * console.log(`${missingOnLocal.length} to download, ${missingOnRemote.length} to upload`);
 * ```
 */
export interface VerifyResult {
  /** The IDs of the documents with a leaf that the local database, or the first server, lacks. */
  missingOnLocal: string[];
  /**
   * The IDs of the documents with a leaf or an attachment that the server lacks. While a cluster has
   * no write quorum (status 202), also those of which one node may hold the only copy. Design
   * documents that the server has denied are left out, and so are leaves for which PouchDB has no
   * body, and deleted documents that were purged.
   */
  missingOnRemote: string[];
  /**
   * Those of both lists that may be missing because they were purged. On a server that has purged
   * anything, these are all but the edits that are still to be pushed, and denied ones that cannot
   * bring a document back.
   */
  possiblyPurged: string[];
  /**
   * Those of `missingOnRemote` whose revision the server has, but with another attachment, or one
   * that it cannot deliver. A new edit uploads the local attachment in place of the server's.
   */
  differentAttachments: string[];
}

/**
 * The options of {@link whyUnreachable}.
 *
 * @example
 * ```ts
 * import { whyUnreachable, type WhyUnreachableOptions } from 'pouchdb-fast-sync';
 *
 * const options: WhyUnreachableOptions = { headers: { authorization: 'Bearer my-token' } };
 * console.log(await whyUnreachable(url, options));
 * ```
 */
export interface WhyUnreachableOptions {
  /** The headers of the request that failed, such as `authorization`. */
  headers?: Record<string, string> | Array<[string, string]> | undefined;
  /** Aborts the requests. */
  signal?: AbortSignal | undefined;
}

/**
 * The result of {@link whyUnreachable}.
 *
 * @example
 * ```ts
 * import { whyUnreachable, type UnreachableReason } from 'pouchdb-fast-sync';
 *
 * const reason: UnreachableReason | null = await whyUnreachable(url);
 * if (reason?.code === 'fast_sync_cors') console.error(reason.message);
 * ```
 */
export interface UnreachableReason {
  /**
   * - `fast_sync_cors`: the server responds, but does not let the page read the response. A proxy's
   *   error page can look the same.
   * - `fast_sync_blocked`: the browser does not let the page connect, because of its
   *   Content-Security-Policy, or because the page uses https and the server does not.
   * - `fast_sync_network`: there was no response, or a proxy responded with a status of 500 or more.
   */
  code: 'fast_sync_cors' | 'fast_sync_blocked' | 'fast_sync_network';
  /** What is wrong and how to fix it, for the person who runs the app or the server. */
  message: string;
}

declare global {
  namespace PouchDB {
    namespace Replication {
      interface ReplicateOptions {
        /**
         * `false` selects PouchDB's built-in replicator. An object sets the plugin's options, and
         * takes precedence over those of `fastSync.with()`. With `db.sync()`, put it next to `push`
         * and `pull`, not inside them.
         *
         * @defaultValue true
         */
        fastSync?: boolean | ReplicationOptions | undefined;
      }

      interface ReplicationEventEmitter<Content extends {}, C, F> {
        /** Is emitted at most once, when the documents of the `first` option can be read. */
        on(event: 'first', listener: FirstListener): this;
        /** Is emitted whenever `fastSync.status` changes. */
        on(event: 'status', listener: StatusListener): this;

        // These hide the methods of EventEmitter, so each repeats its signature for other events.
        once(event: 'first', listener: FirstListener): this;
        once(event: 'status', listener: StatusListener): this;
        once(...args: Parameters<EventEmitter['once']>): this;
        addListener(event: 'first', listener: FirstListener): this;
        addListener(event: 'status', listener: StatusListener): this;
        addListener(...args: Parameters<EventEmitter['once']>): this;
        prependListener(event: 'first', listener: FirstListener): this;
        prependListener(event: 'status', listener: StatusListener): this;
        prependListener(...args: Parameters<EventEmitter['once']>): this;
        prependOnceListener(event: 'first', listener: FirstListener): this;
        prependOnceListener(event: 'status', listener: StatusListener): this;
        prependOnceListener(...args: Parameters<EventEmitter['once']>): this;
      }

      interface Replication<Content extends {}> {
        /** The status and statistics. It is absent if PouchDB's built-in replicator is used. */
        readonly fastSync?: Inspector<Stats> | undefined;
      }

      interface Sync<Content extends {}> {
        /**
         * The status and statistics of both directions. It is absent with PouchDB's built-in
         * replicator.
         */
        readonly fastSync?: Inspector<SyncStats> | undefined;
      }
    }
  }
}

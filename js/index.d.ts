/// <reference types="pouchdb-core" />
/// <reference types="pouchdb-replication" />

/**
 * Makes PouchDB's replication with a remote CouchDB faster. The resulting database is the same as
 * with PouchDB alone. Install the plugin once, before the first replication starts. It also applies to
 * constructors made by `PouchDB.defaults()`.
 *
 * @throws {TypeError} from `PouchDB.plugin(fastSync)` if this PouchDB has no replication. Install
 *   `pouchdb-replication` first.
 * @example
 * import PouchDB from 'pouchdb';
 * import fastSync from 'pouchdb-fast-sync';
 *
 * PouchDB.plugin(fastSync);
 * const db = new PouchDB('notes');
 * await db.replicate.from('https://couch.example.com/notes');
 */
declare const fastSync: FastSync;
export default fastSync;

/** What `PouchDB.plugin()` takes. */
export interface FastSync {
  /** Installs the plugin with its defaults. Called by `PouchDB.plugin(fastSync)`. */
  (PouchDB: any): void;
  /**
   * The plugin with options for every replication: `PouchDB.plugin(fastSync.with({ concurrency: 2 }))`.
   * The options of a single replication take precedence.
   *
   * @param options see {@link Options}
   * @returns a plugin for `PouchDB.plugin()`
   * @throws {TypeError} if an option is unknown or has a wrong value; the message says what is allowed
   */
  with(options: Options): (PouchDB: any) => void;
}

/**
 * Settings. An unknown option or a wrong value throws a `TypeError`, either from `fastSync.with()` or
 * from the call that starts the replication.
 */
export interface Options {
  /**
   * How many requests for documents may run at once: a whole number from 1 to 6. While the server is
   * overloaded, the plugin uses fewer. Fallback requests after repeated failures have the same limit, counted separately.
   * @default 3
   */
  concurrency?: number | undefined;
  /**
   * How many bytes of documents and attachments may be read ahead, including requests under way: at
   * least 65536. A batch takes up at most half of it. A document that is larger is fetched alone.
   * @default 16777216 (16 MiB)
   */
  maxBufferBytes?: number | undefined;
  /**
   * After how many milliseconds without receiving a byte a request is abandoned and repeated: at least
   * 1000. This does not apply to filtered feeds, which may be silent for minutes.
   * @default 20000
   */
  stallTimeout?: number | undefined;
  /**
   * Documents that arrive before all others when an empty database is filled from a server. The event `first` says when
   * they can be read. Ignored if the database is not empty, and for uploads.
   * @default none
   */
  first?: First | undefined;
  /**
   * How many revisions of its history each fetched document keeps on this device: a whole number from 20 on. PouchDB
   * takes 10 ms to write a document with 1,000 revisions, and less than one for 20.
   * @default all that the server sends
   */
  revsLimit?: number | undefined;
  /**
   * The engine (`pouchdb-fast-sync/engine.wasm`) as bytes, a URL or a compiled module. Required with
   * `pouchdb-fast-sync/slim`. Only allowed in `fastSync.with()`.
   * @default included in the package
   */
  wasm?: BufferSource | string | URL | WebAssembly.Module | undefined;
}

/** Which documents come first: the most recently changed ones, or those that match. Both together are allowed. */
export interface First {
  /** How many of the most recent documents. */
  limit?: number | undefined;
  /** These documents. */
  doc_ids?: string[] | undefined;
  /** Documents that this Mango selector matches. */
  selector?: Record<string, unknown> | undefined;
}

/** The options of a single replication: all except `wasm`. */
export type ReplicationOptions = Omit<Options, 'wasm'>;

/** The argument of the `progress` event: the state of one direction. */
export interface Progress {
  /**
   * `reading`: a batch has been read. `writing`: something was written to the target. `complete`: the
   * replication has ended without an error.
   */
  phase: 'reading' | 'writing' | 'complete';
  /** Documents (leaves) written so far. */
  docs_written: number;
  /** Bytes received so far. For JSON, this is the length of the text in UTF-16 units. */
  bytes: number;
  /** Bytes of documents and attachments sent to a server so far, counted the same way. */
  bytes_sent: number;
  /**
   * Changes in this replication, including those still to come. `null` if the source does not say.
   * CouchDB says exactly, a local database approximately. A change may bring no document, or several.
   */
  total: number | null;
  /** Changes whose documents are not written yet. `null` if the source does not say. */
  pending: number | null;
  /** Documents written per second since the replication began. */
  rate: number;
  /** Seconds left, at the speed since the first document was written. `null` as long as that cannot be told. */
  remaining: number | null;
}

/** What an app shows about a replication in one line. For `db.sync()`, both directions in one. */
export interface Status {
  /**
   * `connecting`: the server has not answered yet. `syncing`: documents are being transferred. `up-to-date`: no
   * transfer is outstanding, and `pendingUploads` has just been counted; it includes denied documents. `offline`: there is no
   * connection to the server. `error`: something else went wrong; see `error`. `stopped`: it was cancelled, or has ended
   * without being known to be up to date. With `retry`, the plugin goes on by itself after `offline` and `error`.
   */
  state: 'connecting' | 'syncing' | 'up-to-date' | 'offline' | 'error' | 'stopped';
  /** How much is done, from 0 to 1. It only falls when something new comes after everything was exchanged. */
  done: number;
  /** When everything was exchanged last, also by an earlier run of the app. `null` if never. */
  lastSync: Date | null;
  /**
   * How many documents wait for their upload; see {@link pendingUploads}. `null` before they were counted, and in a
   * replication that uploads nothing to a server. While the replication runs, it is counted after every edit, or every
   * ten seconds during a download. Before you delete data, call {@link pendingUploads} or {@link verify}.
   */
  pendingUploads: number | null;
  /** What went wrong, in the states `offline` and `error`. Otherwise `null`. */
  error: Error | null;
}

/** The argument of the `progress` event of `db.sync()`, which runs both directions. */
export interface SyncProgress extends Progress {
  /** `push`: from the first database to the second. `pull`: from the second to the first. */
  direction: 'push' | 'pull';
}

/** Statistics of one direction so far. They never contain a password. */
export interface Stats {
  /**
   * Why the engine was not used, in words; `null` if it was, or if the source is on this device. Without
   * it, the plugin fetches documents through PouchDB's public methods.
   */
  withoutEngine: string | null;
  /** Requests by purpose. With `db.sync()`, `other` is counted under `push` for both directions. */
  requests: Requests;
  /** The sum of `requests`. Redirects and a browser's preflights are not counted. */
  requestsTotal: number;
  /** Bytes received. For JSON, this is the length of the text in UTF-16 units. */
  bytes: number;
  /** Bytes of documents and attachments sent to a server, counted the same way. */
  bytesSent: number;
  /** Documents (leaves) written to the target. */
  docsWritten: number;
  /** Requests for documents that were repeated. */
  retries: number;
  /** Requests of the engine that failed, including those that succeeded when repeated. */
  failures: number;
  /** The most bytes of documents held in memory at once, including those still expected. */
  peakBufferBytes: number;
  /** Revisions that the feed listed but the source no longer had. They were skipped. */
  gone: number;
  /** These revisions, as `id@rev`. */
  goneRevisions: string[];
  /** `_bulk_get` was refused or kept failing, so at least some documents were fetched with one GET each. */
  singleGets: boolean;
  /** The server did not stream attachments, so at least some were fetched with one GET each. */
  attachmentsOneByOne: boolean;
  /** Where the time went. */
  ms: Times;
}

/** Requests by purpose. Kinds that were never sent are missing. */
export interface Requests {
  /** Pages of `_changes`. */
  feed?: number;
  /** `_revs_diff`. */
  diff?: number;
  /** `_bulk_get`. */
  docs?: number;
  /** `_bulk_get` with attachments. */
  attachments?: number;
  /** `_bulk_docs`, and `PUT` of single documents with large attachments. */
  write?: number;
  /** Requests for the server, the database, checkpoints, and single documents and attachments. */
  other?: number;
}

/**
 * Where the time went, in milliseconds. `feed`, `documents` and `diff` are sums over requests that
 * overlap, so they may exceed `total`.
 */
export interface Times {
  /** From the beginning of the replication to its end, or until now. */
  total: number;
  /** Waiting for the changes feed. */
  feed: number;
  /** Waiting for documents and their attachments. */
  documents: number;
  /** Waiting for the target to say which revisions it lacks. */
  diff: number;
  /** Writing to the target. */
  write: number;
}

/** The statistics of `db.sync()`. */
export interface SyncStats {
  /** From the first database to the second. */
  push: Stats;
  /** From the second to the first. */
  pull: Stats;
}

/**
 * An error of the plugin, with which a replication rejects, or which it emits. All other errors come
 * from PouchDB.
 */
export interface FastSyncError extends Error {
  /** The server's or the browser's name for the error, such as `unauthorized` or `not_found`; otherwise `fast_sync_error`. */
  name: string;
  /** Stable. docs/troubleshooting.md explains each code. */
  code: ErrorCode;
  /** The HTTP status, or 500 if there was no answer. */
  status: number;
  /** The same text as `message`. */
  reason: string;
  /** The URL of the database or of the request, without credentials. Errors of a local database or of a single document may have none. */
  url?: string;
  /** The `error` field of the server's response, such as `not_found`; otherwise `true`. */
  error: string | true;
}

/** The stable codes of {@link FastSyncError}. */
export type ErrorCode =
  | 'fast_sync_network'
  | 'fast_sync_cors'
  | 'fast_sync_blocked'
  | 'fast_sync_stalled'
  | 'fast_sync_status'
  | 'fast_sync_bad_json'
  | 'fast_sync_bad_shape'
  | 'fast_sync_row'
  | 'fast_sync_restarts'
  | 'fast_sync_attachment'
  | 'fast_sync_storage_full'
  | 'fast_sync_database_closed'
  | 'fast_sync_database_silent';

/**
 * Fetches the missing revisions that `diffs` lists, with their histories and attachments. It behaves
 * like PouchDB's internal function of the same name. You do not need to install the plugin for it.
 *
 * @param src the database to read from, usually a remote one
 * @param target the database that the documents are for; attachments that it already has are not fetched
 * @param diffs the result of `target.revsDiff()`
 * @param state set `cancelled` to `true` to make the call fail once the documents have arrived
 * @returns the documents, ready for `bulkDocs({ docs, new_edits: false })`; `ok` is `false` if a revision
 *   could not be fetched
 * @throws an `Error` with the message "cancelled", or a {@link FastSyncError}
 */
export function getDocs<Content extends {} = {}>(
  src: PouchDB.Database<Content>,
  target: PouchDB.Database<any>,
  diffs: Record<string, { missing?: string[] }>,
  state: { cancelled?: boolean },
): Promise<{ ok: boolean; docs: Array<PouchDB.Core.Document<Content> & PouchDB.Core.GetMeta> }>;

/**
 * Like `db.bulkGet()`, but split into several requests at once if `db` is remote and every entry has a
 * `rev`. You do not need to install the plugin for it.
 *
 * @param db any database
 * @param options the same as for `db.bulkGet()`
 * @returns a result for each entry, in the order of `options.docs`
 * @throws PouchDB's own errors, or a {@link FastSyncError}
 */
export function bulkGet<Content extends {} = {}>(
  db: PouchDB.Database<Content>,
  options: BulkGetOptions,
): Promise<PouchDB.Core.BulkGetResponse<Content>>;

/** The options of {@link bulkGet}. */
export interface BulkGetOptions {
  /** The documents to fetch. Without `rev`, you get all leaves. */
  docs: Array<{ id: string; rev?: string | undefined }>;
  /** Include `_revisions`. */
  revs?: boolean | undefined;
  /** If a revision has descendants, get their leaves instead. */
  latest?: boolean | undefined;
  /** Include attachments. */
  attachments?: boolean | undefined;
  /** Get attachments as a `Blob` (in Node, a `Buffer`) instead of base64. */
  binary?: boolean | undefined;
}

/**
 * The ids of documents whose newest edits the server does not have yet. It sends no request, so it works offline, after a
 * restart, and before the first sync. Documents that were fetched from the server do not count, unless they were edited
 * since. You do not need to install the plugin for it, but only its replications leave the notes that it reads.
 *
 * A document is pending unless the server has confirmed all its leaves. That includes denied documents, and those that
 * PouchDB synced without the plugin, until {@link verify} or a sync whose status is observed has compared them. It cannot
 * know what the server has lost since the last sync; {@link verify} can.
 *
 * @param db a local database
 * @param remote the URL of the remote database, as in the replication, or the database itself
 * @param options the filter of the replication that uploads, if it has one
 * @throws {TypeError} unless `db` is local and `remote` is remote
 */
export function pendingUploads(
  db: PouchDB.Database<any>,
  remote: string | PouchDB.Database<any>,
  options?: PouchDB.Replication.ReplicateOptions,
): Promise<string[]>;

/**
 * Compares all leaves of two databases in both directions, including conflicts and deletions, regardless of checkpoints.
 * It reads both changes feeds in pages, and updates the records of {@link pendingUploads}. It never creates the remote
 * database. You do not need to install the plugin for it.
 *
 * @param db a local database
 * @param remote the remote database, or its URL
 * @param options the filter of the sync, and what {@link VerifyOptions} adds
 * @returns the documents that are missing on each side; with `repair`, those that still are
 * @throws a `TypeError` for invalid arguments, the signal's reason if it aborts, or a {@link FastSyncError}
 */
export function verify(
  db: PouchDB.Database<any>,
  remote: string | PouchDB.Database<any>,
  options?: VerifyOptions & PouchDB.Replication.SyncOptions,
): Promise<VerifyResult>;

/** The options of {@link verify}, in addition to `filter`, `query_params`, `view`, `selector`, `doc_ids`, `push` and `pull`. */
export interface VerifyOptions {
  /**
   * Transfers what is missing, in both directions. This also restores documents that were purged on one side.
   * @default false
   */
  repair?: boolean | undefined;
  /** Stops the comparison. What was repaired until then stays. */
  signal?: AbortSignal | undefined;
  /** Called after each batch. */
  onProgress?: ((progress: VerifyProgress) => void) | undefined;
}

/** The progress of {@link verify} in one direction. */
export interface VerifyProgress {
  /** First `pull`: the server's leaves are looked up locally. Then `push`: local leaves are looked up on the server. */
  direction: 'pull' | 'push';
  /** Changes compared so far. */
  checked: number;
  /** Changes still to compare. `null` if the source does not say. */
  pending: number | null;
  /** Documents found missing so far. */
  missing: number;
}

/** The result of {@link verify}. Both lists are sorted. */
export interface VerifyResult {
  /** The ids of documents with a leaf that the local database lacks. */
  missingOnLocal: string[];
  /** The ids of documents with a leaf that the server lacks. */
  missingOnRemote: string[];
}

/**
 * Finds out why a page cannot reach a server. A browser does not say whether the server is down or its CORS settings are
 * wrong; one to three small requests do. They never make the browser ask for a password. You do not need to install the
 * plugin for it.
 *
 * @param url the URL of the database, without a password
 * @param options all of them are optional
 * @returns the reason, or `null` if nothing is wrong now. Outside of browsers always `null`: there, errors name the reason
 */
export function whyUnreachable(url: string, options?: WhyUnreachableOptions): Promise<UnreachableReason | null>;

/** The options of {@link whyUnreachable}. */
export interface WhyUnreachableOptions {
  /** The headers of the request that failed, such as `authorization`. */
  headers?: Record<string, string> | Array<[string, string]> | undefined;
  /** Stops the requests. */
  signal?: AbortSignal | undefined;
}

/** The result of {@link whyUnreachable}. */
export interface UnreachableReason {
  /**
   * `fast_sync_cors`: the server responds, but does not let the page read the response. A proxy's error page can look the
   * same. `fast_sync_blocked`: the browser does not let the page connect, because of its Content-Security-Policy, or because
   * only the page uses https. `fast_sync_network`: there was no response.
   */
  code: 'fast_sync_cors' | 'fast_sync_blocked' | 'fast_sync_network';
  /** What is wrong and what to do about it, for the person who runs the app or the server. */
  message: string;
}

declare global {
  namespace PouchDB {
    namespace Replication {
      interface ReplicateOptions {
        /**
         * `false` to use PouchDB's own replication, or options for the plugin, which take precedence over
         * those it was installed with. With `db.sync()`, put it next to `push` and `pull`, not inside them.
         * @default true
         */
        fastSync?: boolean | ReplicationOptions | undefined;
      }

      interface ReplicationEventEmitter<Content extends {}, C, F> {
        /** Emitted by the plugin, in addition to PouchDB's own events. */
        on(event: 'progress', listener: (progress: C extends SyncResult<any> ? SyncProgress : Progress) => any): this;
        /** Emitted by the plugin, once, when the documents of the option `first` can be read. */
        on(event: 'first', listener: (first: { ids: string[] }) => any): this;
        /** Emitted by the plugin when something in `fastSync.status` changes. */
        on(event: 'status', listener: (status: Status) => any): this;
      }

      interface Replication<Content extends {}> {
        /**
         * What the plugin says of the replication: its status, its statistics, the ids of documents that are not
         * uploaded yet, and a sentence about where the time went. Missing if PouchDB's own replication is used.
         */
        readonly fastSync?: { readonly status: Status; readonly stats: Stats; pendingUploads(): Promise<string[]>; explain(): string } | undefined;
      }

      interface Sync<Content extends {}> {
        /**
         * What the plugin says of both directions: their status, their statistics, the ids of documents that are not
         * uploaded yet, and sentences about where the time went. Missing if PouchDB's own replication is used.
         */
        readonly fastSync?: { readonly status: Status; readonly stats: SyncStats; pendingUploads(): Promise<string[]>; explain(): string } | undefined;
      }
    }
  }
}

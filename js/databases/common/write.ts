// The interface with which documents are written to a database, and the tally of its responses.
import { isDenial } from '../../core/errors.js';
import type { Log } from '../../core/log.js';
import type { StatsCollector } from '../../core/stats.js';
import type { Bytes } from '../../platform/binary.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
import { toErrorResult } from '../../protocol/bulk-docs.js';
import { groupLeaves, revisionOf } from '../../protocol/revisions.js';
import type { BulkDocsResult, Doc, RevisionRef, WholeDocument } from '../../protocol/types.js';
import type { Options } from '../../public-types.js';

/** The settings of one direction of a replication. */
export interface TransferSettings {
  /** The app's options. `batch_size` and `batches_limit` are positive integers, if set. */
  options: ReplicateOptions;
  pluginOptions: Options;
  stats: StatsCollector;
  log: Log;
}

/** One `_bulk_docs` request of the planned route. */
export interface UploadRequest {
  docs: Doc[];
  /** The JSON as consecutive parts, or bytes in the encoding that `headers` name. */
  body: string[] | Bytes;
  headers?: Record<string, string>;
  signal: AbortSignal;
  /** Makes the whole upload fail with an error that is not worth a retry. */
  abandon: (error: unknown) => void;
}

/** Sends a request once, and returns the results of the rejected documents. */
export type SendUpload = (request: UploadRequest) => Promise<BulkDocsResult[]>;

export interface WriteRequest {
  docs: Doc[];
  /** See `TallyOptions`. */
  deletionIds?: ReadonlySet<string>;
  signal: AbortSignal;
  /** Returns what sends the requests of the planned route, in place of `send`. */
  wrapUpload?: (send: SendUpload) => SendUpload;
  /** Start no request while other documents are being uploaded. */
  isLowPriority?: boolean;
  /** The app's list needs further documents, so do not pause for its index yet. */
  skipsIndexPause?: boolean;
  /** Downloads the attachment data that the target has lost, and returns whether there was any. */
  restoreAttachments?: (docs: Doc[]) => Promise<boolean>;
  /** Reads a revision from the source, with stubs. Returns `undefined` if its content is unknown. */
  readAncestor?: (revision: RevisionRef) => Promise<Doc | undefined>;
}

export interface WriteResult {
  /** The documents that the target has written or rejected. */
  docs: Doc[];
  /** The result of `bulkDocs`. A document with an error in it was not written. */
  results: BulkDocsResult[];
  /** If set, the write has ended early, and `docs` may be incomplete. */
  fatalError: unknown;
  samples: Sample[];
  /** Revisions that were rejected, but that the target turned out to have already. */
  present?: RevisionRef[];
}

/** Writes the unsent documents of a tally. Rejects if that ends early. */
export type WriteFunction = (tally: WriteTally, request: WriteRequest) => Promise<void>;

/** A revision that a server is known to have had. Checkpoints use samples to detect a restore. */
export interface Sample extends RevisionRef {
  /** The server's `failureCount` before it was uploaded. Absent if it needed no upload. */
  failuresBeforeUpload?: number;
}

export interface TallyOptions {
  /** These documents are sent last, and not at all once another one has failed. */
  deletionIds: ReadonlySet<string> | undefined;
  /** Receives the documents that each response has confirmed. */
  onResponse: (writtenDocs: Doc[]) => void;
  /** Is not called for a denial, or if no document is left to write. */
  onFirstFailure: ((failure: BulkDocsResult) => void) | undefined;
}

/**
 * Tracks which documents of one write the target has responded for, and which may be sent next.
 */
export class WriteTally {
  readonly #options: TallyOptions;
  readonly #unresolved: Set<Doc>;
  readonly #results: BulkDocsResult[] = [];
  readonly #samples: Sample[] = [];
  #hasFailure = false;

  constructor(docs: Doc[], options: TallyOptions) {
    this.#options = options;
    const deletions = docs.filter((doc) => this.#isDeletion(doc));
    const others = docs.filter((doc) => !this.#isDeletion(doc));
    this.#unresolved = new Set([...others, ...deletions]);
  }

  /** The documents that {@link maySend} allows, in the order of writing. */
  get unsent(): WholeDocument[] {
    return groupLeaves(Array.from(this.#unresolved)).filter((leaves) => this.maySend(leaves));
  }

  get isComplete(): boolean {
    return this.#unresolved.size === 0;
  }

  /** The results in the format of `bulkDocs`. */
  get results(): BulkDocsResult[] {
    return [...this.#results];
  }

  /** One accepted revision for each upload. */
  get samples(): Sample[] {
    return [...this.#samples];
  }

  isUnresolved(doc: Doc): boolean {
    return this.#unresolved.has(doc);
  }

  /** Ask this right before each request. */
  maySend([doc]: WholeDocument): boolean {
    return this.isUnresolved(doc) && !(this.#hasFailure && this.#isDeletion(doc));
  }

  /** Records the result of a `bulkDocs` call, which lists the documents that were rejected. */
  recordResponse(docs: Doc[], results: BulkDocsResult[]): void {
    this.#resolve(docs, results);
    const rejectedIds = new Set(results.filter(({ error }) => error).map(({ id }) => id));
    this.#options.onResponse(docs.filter(({ _id }) => !rejectedIds.has(_id)));
  }

  /**
   * Like {@link recordResponse}, for a server. It also takes a sample.
   *
   * @param failuresBeforeUpload - The server's `failureCount` when the request was sent.
   */
  recordUpload(docs: Doc[], rejections: BulkDocsResult[], failuresBeforeUpload: number): void {
    const accepted = docs.find(({ _id }) => !rejections.some(({ id }) => id === _id));
    if (accepted) this.#samples.push({ ...revisionOf(accepted), failuresBeforeUpload });
    this.recordResponse(docs, rejections);
  }

  /** Records that the request for this single document keeps failing. */
  recordFailure(leaves: WholeDocument, error: unknown): void {
    const results = leaves.map((doc) => toErrorResult(revisionOf(doc), error));
    this.#resolve(leaves, results);
  }

  #resolve(docs: readonly Doc[], results: BulkDocsResult[]): void {
    for (const doc of docs) this.#unresolved.delete(doc);
    this.#results.push(...results);
    const failure = results.find((row) => row.error && !isDenial(row));
    if (!failure || this.#hasFailure) return;
    this.#hasFailure = true;
    if (this.unsent.length > 0) this.#options.onFirstFailure?.(failure);
  }

  #isDeletion({ _id }: Doc): boolean {
    return this.#options.deletionIds?.has(_id) ?? false;
  }
}

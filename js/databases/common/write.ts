// The interface with which documents are written to a database, and the tally of its responses.
import { isDenial } from '../../core/errors.ts';
import type { Log } from '../../core/log.ts';
import type { StatsCollector } from '../../core/stats.ts';
import type { RequestFailures } from '../../http/request-failures.ts';
import type { Bytes } from '../../platform/binary.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { toErrorResult } from '../../protocol/bulk-docs.ts';
import { groupLeaves, revisionOf } from '../../protocol/revisions.ts';
import type { BulkDocsResult, Doc, RevisionRef, WholeDocument } from '../../protocol/types.ts';
import type { Options } from '../../public-types.ts';
import type { WriteGroups } from './write-groups.ts';

/** What is told of the requests of one direction. */
export interface RequestObservers {
  stats: StatsCollector;
  /** Absent outside of a replication. */
  failures?: RequestFailures | undefined;
}

/** The settings of one direction of a replication. */
export interface TransferSettings extends RequestObservers {
  /** The app's options. `batch_size` and `batches_limit` are positive integers, if set. */
  options: ReplicateOptions;
  pluginOptions: Options;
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
  groups: WriteGroups;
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

/** What it takes to find out which attachments the target has. */
export type LookupRequest = Pick<WriteRequest, 'docs' | 'signal' | 'readAncestor'>;

export interface WriteResult {
  /** The documents that the target has written or rejected. */
  docs: Doc[];
  /** The result of `bulkDocs`. A document with an error in it was not written. */
  results: BulkDocsResult[];
  /** If set, the write has ended early, and `docs` may be incomplete. */
  fatalError: unknown;
  /** Revisions that were rejected, but that the target turned out to have already. */
  present?: RevisionRef[];
}

/** Writes the documents of a tally in order, until one fails. Rejects after any other failure. */
export type WriteFunction = (tally: WriteTally, request: WriteRequest) => Promise<void>;

/** Tracks which documents of one write the target has responded for. */
export class WriteTally {
  /** In the order of writing. */
  readonly documents: WholeDocument[];
  readonly #groups: WriteGroups;
  readonly #onResponse: (writtenDocs: Doc[]) => void;
  readonly #unresolved: Set<Doc>;
  readonly #results: BulkDocsResult[] = [];

  /** @param onResponse - Receives the documents that each response has confirmed. */
  constructor(docs: Doc[], groups: WriteGroups, onResponse: (writtenDocs: Doc[]) => void) {
    this.documents = groupLeaves(docs);
    this.#groups = groups;
    this.#onResponse = onResponse;
    this.#unresolved = new Set(docs);
  }

  get isComplete(): boolean {
    return this.#unresolved.size === 0;
  }

  /** Whether a document has failed, so that no further one may be sent. A denial is no failure. */
  get hasFailed(): boolean {
    return this.#results.some(isFailure);
  }

  /** The results in the format of `bulkDocs`. */
  get results(): BulkDocsResult[] {
    return [...this.#results];
  }

  isUnresolved(doc: Doc): boolean {
    return this.#unresolved.has(doc);
  }

  /**
   * Returns what to send for the next few of {@link documents}. Removals that wait for a later part
   * are left out, and those that have waited for this one are added.
   */
  async select(part: WholeDocument[]): Promise<WholeDocument[]> {
    const last = part[part.length - 1];
    const end = last ? this.documents.indexOf(last) + 1 : 0;
    const due = this.documents.slice(0, end).filter(([doc]) => this.isUnresolved(doc));
    const later = this.documents.slice(end).map((leaves) => ({
      id: leaves[0]._id,
      mayHaveFiles: leaves.some((doc) => doc._attachments),
    }));
    if (later.length === 0) return due;
    const waitingIds = await this.#groups.findWaiting(due.flat(), later);
    return due.filter(([doc]) => !waitingIds.has(doc._id));
  }

  /** Records the result of a `bulkDocs` call, which lists the documents that were rejected. */
  recordResponse(docs: Doc[], results: BulkDocsResult[]): void {
    this.#resolve(docs, results);
    const rejectedIds = new Set(results.filter(({ error }) => error).map(({ id }) => id));
    this.#onResponse(docs.filter(({ _id }) => !rejectedIds.has(_id)));
  }

  /** Records that the request for this single document keeps failing. */
  recordFailure(leaves: WholeDocument, error: unknown): void {
    const results = leaves.map((doc) => toErrorResult(revisionOf(doc), error));
    this.#resolve(leaves, results);
  }

  #resolve(docs: readonly Doc[], results: BulkDocsResult[]): void {
    for (const doc of docs) this.#unresolved.delete(doc);
    this.#results.push(...results);
  }
}

/** As in PouchDB, a denied document is reported to the app, and any other error ends the attempt. */
export function isFailure(result: BulkDocsResult): boolean {
  return Boolean(result.error) && !isDenial(result);
}

// The result of writing documents to a database, and the tally of its responses.

import { isDenial } from '../../core/errors.ts';
import type { Log } from '../../core/log.ts';
import type { StatsCollector } from '../../core/stats.ts';
import type { RequestFailures } from '../../http/request-failures.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { toErrorResult } from '../../protocol/bulk-docs.ts';
import { groupLeaves, revisionOf } from '../../protocol/revisions.ts';
import type { BulkDocsResult, Doc, RevisionRef, WholeDocument } from '../../protocol/types.ts';
import type { Options } from '../../public-types.ts';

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

/** One call of a database's own `bulkDocs`. A server only uses `timeout` and `signal`. */
export interface WriteRequest extends Pick<ReplicateOptions, 'timeout'> {
  signal: AbortSignal;
  /** The app's list needs further documents, so do not pause for its index yet. */
  skipsIndexPause?: boolean | undefined;
  /** Downloads the attachment data that the target has lost, and returns whether there was any. */
  restoreAttachments: (docs: Doc[], signal: AbortSignal) => Promise<boolean>;
  /** Is called when the write has got its turn. */
  onBegin?: () => void;
  /** Those of the direction that writes. Its failure need not interrupt the other one. */
  failures?: RequestFailures | undefined;
}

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

/** Tracks which documents of one write the target has responded for. */
export class WriteTally {
  /** In the order of writing. */
  readonly documents: WholeDocument[];
  readonly #onResponse: (writtenDocs: Doc[]) => void;
  readonly #unresolved: Set<Doc>;
  readonly #results: BulkDocsResult[] = [];

  /** @param onResponse - Receives the documents that each response has confirmed. */
  constructor(docs: Doc[], onResponse: (writtenDocs: Doc[]) => void) {
    this.documents = groupLeaves(docs);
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

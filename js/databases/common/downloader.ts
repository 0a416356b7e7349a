// The interface with which the documents of a database are read, with their attachments, and the
// functions that create and combine its results.
import { revisionError } from '../../core/errors.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import type { RevisionOutcome } from '../../protocol/bulk-get-results.ts';
import type { DiffResult } from '../../protocol/diff-result.ts';
import type { Change, Doc, DocLeaves, LackingFiles, RevisionRef } from '../../protocol/types.ts';
import { flatMap } from '../../util/lists.ts';
import type { Database } from '../database.ts';
import type { TransferSettings } from './write.ts';

export interface DownloadContext extends Omit<TransferSettings, 'options'> {
  /** The database that the documents are for. Attachments that it has are not downloaded. */
  target: Database;
  onDownload?: (event: DownloadEvent) => void;
}

/** The progress of reading documents from a source. */
export type DownloadEvent =
  /** Documents were read with stubs. The `filesExpected` of their attachments came before. */
  | { type: 'documentsRead'; count: number; byteCount: number }
  | { type: 'filesExpected'; lacking: LackingFiles }
  /** `byteCount` is how much of the attachment has arrived in total. */
  | { type: 'fileArriving'; digest: string | undefined; byteCount: number };

export interface DownloaderOptions {
  /** While this returns true, the target is not searched for attachments. */
  isTargetEmpty?: () => boolean;
  /** The app's `batch_size`. No request has more documents. */
  batchSize?: number;
  /** Report documents with large files as `skipped`. This and the next one need the planner. */
  skipsFiles?: boolean;
  /** Leave the link to other downloads while there are any. */
  isLowPriority?: boolean;
  /**
   * No feed will report later edits, so the planner always reads with `latest=true`. That works with
   * any server, so it is not identified, and only its response shows whether it supports multipart.
   */
  readsLatest?: boolean;
  /** Throws if the source may have been restored since its feed has listed the revisions. */
  checkFeed?: () => void;
  /** Stops all work. A downloader may hold WebAssembly memory until then. */
  signal: AbortSignal;
}

/** Downloads the documents of one attempt, with their attachments. */
export interface Downloader {
  /**
   * Queues revisions, and starts to prefetch them.
   *
   * @param refresh - Only for a local source.
   */
  enqueue(revisions: readonly RevisionRef[], refresh?: Refresh): FetchJob;
  /** Downloads the attachment data that the target has lost, and returns whether there was any. */
  restoreAttachments(docs: Doc[]): Promise<boolean>;
}

/**
 * Brings local documents up to date that were edited since the feed listed them. They have stubs,
 * and may be in any order. A leaf that the filter excludes is `omitted`, one that is edited faster
 * than it can be read is `missing`, and one without a body is left out. If nothing has changed, the
 * result may be `read` itself, which saves sorting it.
 */
export type Refresh = (read: FetchResult) => Promise<FetchResult>;

export interface RefreshOptions {
  options: ReplicateOptions;
  /** The rows that have listed the documents. */
  changes: readonly Change[];
  /** Asks the target about leaves that the feed has not listed. */
  compare: (documents: DocLeaves[]) => Promise<DiffResult>;
  /** The source's sequence before those rows were read, if it is known. */
  startSeq?: number;
  /** Is called if leaves up to this sequence were read in place of earlier revisions. */
  onReplaced?: (seq: number) => void;
}

/** Delivers the documents of one batch, ready to be written. */
export interface FetchJob {
  readonly hasMore: boolean;
  /**
   * Returns the next documents. Jobs must be consumed in the order in which they were created.
   *
   * @param waitForAll - Wait for all documents of the job, or for as many as fit into the buffer.
   *   Otherwise, documents are returned as soon as they are worth a write.
   * @throws {RestartRequiredError} if the planned route can no longer be used.
   * @throws if the source fails for all documents, or the signal aborts.
   */
  next(waitForAll: boolean): Promise<FetchResult>;
}

/**
 * The outcome for the next few documents, in the order in which they were queued. A job delivers all
 * leaves of a document in one result, or none of them if one is missing, failed or skipped.
 */
export interface FetchResult {
  /**
   * The documents with `_revisions` and attachments, ready for `bulkDocs` with `new_edits: false`.
   * A revision that was edited in the meantime may be replaced by the leaves that descend from it.
   */
  docs: Doc[];
  /** Usually empty. */
  undelivered: Undelivered[];
}

/** A revision for which a result has no document. */
export type Undelivered =
  /** The source reports it as missing, and has sent no descendant. */
  | { reason: 'missing'; revision: RevisionRef }
  /** The source has left it out of its response without an error. */
  | { reason: 'omitted'; revision: RevisionRef }
  /** It could not be fetched although the source responds. */
  | { reason: 'failed'; revision: RevisionRef; error: Error }
  /** It was left for later, because its document has large files. */
  | ({ reason: 'skipped' } & LackingFiles);

export function mergeResults(results: FetchResult[]): FetchResult {
  return {
    docs: flatMap(results, ({ docs }) => docs),
    undelivered: results.flatMap(({ undelivered }) => undelivered),
  };
}

/** Removes the leaves of each document of which another leaf is not delivered. */
export function withWholeDocuments(result: FetchResult): FetchResult {
  const waiting = result.undelivered.filter(({ reason }) => reason !== 'omitted');
  if (waiting.length === 0) return result;
  const waitingIds = new Set(waiting.map(({ revision }) => revision.id));
  return { ...result, docs: result.docs.filter(({ _id }) => !waitingIds.has(_id)) };
}

export function missingOf({ undelivered }: FetchResult): Undelivered[] {
  return undelivered.filter(({ reason }) => reason === 'missing');
}

/** What a response says about a revision. */
export interface RevisionRead {
  revision: RevisionRef;
  outcome: RevisionOutcome;
}

export function toResult(reads: RevisionRead[]): FetchResult {
  const result: FetchResult = { docs: [], undelivered: [] };
  for (const { revision, outcome } of reads) addOutcome(result, revision, outcome);
  return result;
}

export function addOutcome(
  result: FetchResult,
  revision: RevisionRef,
  outcome: RevisionOutcome,
): void {
  if (outcome.type === 'found') result.docs.push(...outcome.docs);
  else if (outcome.type === 'error')
    result.undelivered.push({
      reason: 'failed',
      revision,
      error: revisionError(revision, outcome.error),
    });
  else result.undelivered.push({ reason: outcome.type, revision });
}

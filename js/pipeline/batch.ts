// One page of changes on its way to the target. Its diff and its documents are requested in
// advance, so `diff()` and `fetch()` usually return at once.
import { FastSyncError, isDenial } from '../core/errors.js';
import { BUILTIN_BATCH_SIZE } from '../core/options.js';
import type { ChangesPage } from '../databases/common/changes-reader.js';
import type { Downloader, FetchJob, Undelivered } from '../databases/common/downloader.js';
import { toLackingFiles } from '../databases/common/lacking-files.js';
import type { Database } from '../databases/database.js';
import { isPermanent } from '../http/error-classes.js';
import { yieldToEventLoop } from '../platform/environment.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { findEarlyLeaves, groupById } from '../protocol/leaves.js';
import { isDesignDocId } from '../protocol/paths.js';
import { docsToLeaves, generationOf, revisionOf } from '../protocol/revisions.js';
import type { BulkDocsResult, Change, Doc, RevisionRef, Seq } from '../protocol/types.js';
import { canonicalUrl } from '../util/url.js';
import { writesWholeBatches } from './batch-limits.js';
import type { TransferContext } from './context.js';
import type { FailureRun } from './failure-run.js';
import { LeafCollector } from './leaf-collector.js';
import type { Stages } from './stages.js';
import type { WriteCallbacks, WriteResult } from './writer.js';

export interface BatchParams {
  page: ChangesPage;
  diff: Promise<DiffResult>;
  /** Resolves with `undefined` if there is nothing to fetch. */
  fetchJob: Promise<FetchJob | undefined>;
  /** Where the changes come from. Deferred ones have already been transferred in the background. */
  origin: 'feed' | 'retries' | 'deferred';
  /** The result of that transfer, if the target is a server. */
  upload?: WriteResult;
  context: TransferContext;
  stages: Stages;
  downloader: Downloader;
  failureRun: FailureRun;
  signal: AbortSignal;
  /** Tells the pipeline that the diff is needed now. */
  onStart?: () => void;
  /** Tells the pipeline that the batch is finished. */
  onFinish: () => Promise<void>;
}

export interface BatchWriteResult extends WriteResult {
  /** Revisions that were rejected, but that the target turned out to have already. */
  present?: RevisionRef[];
}

/** Revisions that fail in any step are added to the retry queue. */
export class Batch {
  readonly page: ChangesPage;
  readonly origin: BatchParams['origin'];
  readonly #params: BatchParams;
  readonly #collector = new LeafCollector();

  constructor(params: BatchParams) {
    this.page = params.page;
    this.origin = params.origin;
    this.#params = params;
  }

  /** Returns the revisions that the target lacks. */
  async diff(): Promise<DiffResult> {
    this.#params.onStart?.();
    const result = await this.#params.diff;
    this.#retryDocuments(result.failed);
    const { context, stages } = this.#params;
    // A document that was not read may be a file, which no deletion must pass.
    if (context.pluginOptions.filesLast && !context.source.isRemote) {
      for (const row of result.failed)
        stages.retryQueue.deletionOrder.addFile(row.id, this.#seqOf(row));
    }
    return result;
  }

  /** Returns the next of the missing documents. Call it again while `hasMore` is true. */
  async fetch(): Promise<{ docs: Doc[]; hasMore: boolean }> {
    await yieldToEventLoop();
    const job = await this.#params.fetchJob;
    if (!job) return { docs: [], hasMore: false };
    const diff = await this.#params.diff;
    const waitForAll = writesWholeBatches(this.#params.context);
    const { docs, undelivered } = await job.next(waitForAll);
    // The documents may have been prefetched before the app has replaced a method.
    this.#params.context.source.assertUsable();
    for (const entry of undelivered) this.#handleUndelivered(entry);
    const { hasMore } = job;
    const complete = this.#collector.add(docs, diff.missing, { hasMore });
    return { docs: this.#withoutWaiting(complete), hasMore };
  }

  /**
   * Writes documents that {@link fetch} has returned. A failure is part of the result.
   */
  async write(
    docs: Doc[],
    { onConfirmed, onFailed }: WriteCallbacks = {},
  ): Promise<BatchWriteResult> {
    const { context, stages, downloader, upload, signal } = this.#params;
    const { isAssumed } = await this.#params.diff;
    const restoreAttachments = (rejected: Doc[]) => downloader.restoreAttachments(rejected);
    let isDivided = upload !== undefined || ((await this.#params.fetchJob)?.hasMore ?? false);
    const request = { docs, signal, restoreAttachments };
    const onPart = (part: Doc[]) => {
      isDivided = true;
      onConfirmed?.(part);
    };
    const rawResult =
      upload ?? (await stages.writer.write(request, { onConfirmed: onPart, onFailed }));
    let result = isAssumed ? await this.#ignoreErrorsOfPresentDocs(docs, rawResult) : rawResult;
    if (this.origin !== 'deferred') result = this.#deferDenials(result);
    if (isDivided && context.target.isRemote) result = await this.#retryEarlyDenials(result);

    // As in PouchDB, a denied document is reported to the app, and is not retried.
    const failures = result.results.filter((row) => row.error && !isDenial(row));
    const fatalError = result.fatalError ?? this.#findFatalFailure(failures, result.docs);
    this.#retryDocuments(failures);
    if (result.results.some(mayDependOnOrder)) stages.retryQueue.recordDenial();
    return { ...result, fatalError };
  }

  /** Finishes the batch, and returns the changes that the target already had. */
  async finish(): Promise<Change[]> {
    const { page, onFinish } = this.#params;
    await onFinish();
    if (page.changes.length === 0) return [];
    const { missing, failed } = await this.#params.diff;
    const isPresent = ({ id }: Change) =>
      !missing.hasDocument(id) && !failed.some((row) => row.id === id);
    return page.changes.filter(isPresent);
  }

  #handleUndelivered(entry: Undelivered): void {
    const { source, stats, log } = this.#params.context;
    const { retryQueue } = this.#params.stages;
    const { revision } = entry;
    const { id, rev } = revision;
    switch (entry.reason) {
      case 'deferred':
        retryQueue.defer(entry, this.#seqOf(revision));
        if (!source.isRemote) retryQueue.deletionOrder.addFile(id, this.#earliestSeqOf(revision));
        break;
      case 'failed':
        log.warn('A revision could not be fetched, and is queued for a retry', entry.error);
        retryQueue.addFailed(revision, this.#seqOf(revision), entry.error);
        break;
      case 'missing':
        log.debug(`The source reports ${id} as missing; it is queued for a retry`);
        retryQueue.addMissing(revision, this.#seqOf(revision), missingError(revision, source));
        break;
      case 'omitted':
        // PouchDB skips these too. A gateway may hide documents that the user must not read.
        log.warn(`Skipping ${id} at ${rev}, which the source or the filter has omitted`);
        stats.recordSkippedRevision(id, rev);
    }
  }

  #seqOf({ id }: { id: string }): Seq {
    return this.page.changes.find((change) => change.id === id)?.seq ?? this.page.lastSeq;
  }

  /** An edit may have moved a copy behind its original's deletion. PouchDB sends both at once. */
  #earliestSeqOf(revision: RevisionRef): Seq {
    const [first] = this.page.changes;
    return first && generationOf(revision.rev) > 1 ? first.seq : this.#seqOf(revision);
  }

  /** Queues the revisions that have to wait for another leaf or for a file, and returns the rest. */
  #withoutWaiting(docs: Doc[]): Doc[] {
    const { retryQueue } = this.#params.stages;
    if (this.origin === 'deferred' || !retryQueue.blocksCheckpoint) return docs;
    const { deferred, deletionOrder } = retryQueue;
    const retried = retryQueue.waitingLeaves({ includesBatch: false });
    const earlyDeletions = new Set(deletionOrder.addDeletions(docs, this.page.changes));
    const ready: Doc[] = [];
    for (const [id, leaves] of groupById(docs, ({ _id }) => _id)) {
      const earlyLeaves = findEarlyLeaves(leaves, retried.get(id) ?? []);
      const joining = deferred.selectJoining(id, leaves);
      for (const doc of leaves) {
        if (earlyLeaves.includes(doc) || earlyDeletions.has(doc)) this.#hold(doc);
        else if (joining.includes(doc)) this.#defer(doc);
        else ready.push(doc);
      }
    }
    deferred.removeReplaced(ready);
    return ready;
  }

  #hold(doc: Doc): void {
    const { retryQueue } = this.#params.stages;
    retryQueue.deferred.removeReplaced([doc]);
    retryQueue.hold(doc, this.#seqOf(revisionOf(doc)));
  }

  /** Defers a revision that has no large files to transfer itself. */
  #defer(doc: Doc): void {
    const leaf = { ...toLackingFiles(doc, []), isDeleted: doc._deleted };
    this.#params.stages.retryQueue.defer(leaf, this.#seqOf(leaf.revision));
  }

  /** Queues every leaf of the failed documents. The next diff drops those that the target has. */
  #retryDocuments(failures: BulkDocsResult[]): void {
    if (failures.length === 0) return;
    const failuresById = new Map(failures.map((failure) => [failure.id, failure]));
    for (const change of this.page.changes) {
      const failure = failuresById.get(change.id);
      if (!failure) continue;
      this.#params.context.log.warn(
        `The target did not accept ${change.id}; it is queued for a retry`,
        failure,
      );
      for (const leaf of change.leaves)
        this.#params.stages.retryQueue.addFailed(leaf, change.seq, failure);
    }
  }

  /**
   * An edit moves a parent behind its children in the feed. PouchDB would send them in one request,
   * but in a divided batch the server may deny the children. So these are not reported yet, and are
   * sent once more.
   */
  async #retryEarlyDenials(result: BatchWriteResult): Promise<BatchWriteResult> {
    const { context, stages } = this.#params;
    const { missing } = await this.#params.diff;
    const { changes } = this.page;
    const batchSize = context.options.batch_size ?? BUILTIN_BATCH_SIZE;
    const deniedIds = new Set(result.results.filter(mayDependOnOrder).map(({ id }) => id));
    if (deniedIds.size === 0) return result;
    const mayBeParent = ({ id }: Change) =>
      !deniedIds.has(id) && missing.revisionsOf(id).some(({ rev }) => generationOf(rev) > 1);

    const retriedIds = new Set<string>();
    for (const [index, change] of changes.entries()) {
      if (!deniedIds.has(change.id)) continue;
      const isRetry = change.leaves.some((leaf) => stages.retryQueue.has(leaf));
      if (isRetry || !changes.slice(index, index + batchSize).some(mayBeParent)) continue;
      for (const leaf of change.leaves) stages.retryQueue.addLate(leaf, change.seq);
      retriedIds.add(change.id);
    }
    return withoutDocuments(result, retriedIds);
  }

  /**
   * A document may be denied only because it has passed a deferred parent. So it is not reported
   * yet, and is sent again after the deferred revisions.
   */
  #deferDenials(result: BatchWriteResult): BatchWriteResult {
    const { retryQueue } = this.#params.stages;
    if (retryQueue.deferred.isEmpty) return result;
    const deniedIds = new Set(result.results.filter(mayDependOnOrder).map(({ id }) => id));
    // A wrapper may have renamed documents, which then cannot be read again.
    const isListed = (docId: string) => this.page.changes.some(({ id }) => id === docId);
    const docs = result.docs.filter(({ _id }) => deniedIds.has(_id) && isListed(_id));
    for (const doc of docs) this.#defer(doc);
    return withoutDocuments(result, new Set(docs.map(({ _id }) => _id)));
  }

  /** Returns a failure that retrying single documents cannot resolve, if there is one. */
  #findFatalFailure(failures: BulkDocsResult[], docs: Doc[]): BulkDocsResult | undefined {
    // A wrapper of the target may rename documents. Their failures cannot be queued.
    const unknownFailure = failures.find(
      ({ id }) => !this.page.changes.some((change) => change.id === id),
    );
    if (unknownFailure) return unknownFailure;
    const { failureRun, stages } = this.#params;
    if (failures.length < docs.length) {
      failureRun.end();
      return undefined;
    }
    // Retries have their own backoff.
    const isNew = ({ id, rev = '' }: BulkDocsResult) => !stages.retryQueue.has({ id, rev });
    return failureRun.add(failures.filter(isNew));
  }

  /**
   * An upload without a diff may include revisions that the server already has. PouchDB would not
   * have sent those, so their rejection must not be reported.
   */
  async #ignoreErrorsOfPresentDocs(docs: Doc[], result: WriteResult): Promise<BatchWriteResult> {
    const { context, stages, signal } = this.#params;
    const failedIds = new Set(result.results.filter(({ error }) => error).map(({ id }) => id));
    if (failedIds.size === 0 && !isPermanent(result.fatalError)) return result;

    const rejected = docs.filter((doc) => failedIds.has(doc._id) || !result.docs.includes(doc));
    const diff = await stages
      .diff(docsToLeaves(rejected), signal)
      .catch(context.log.ignoreFailureOf('Comparing rejected revisions'));
    if (!diff || diff.failed.length > 0) return result;

    const present = rejected.filter(({ _id }) => !diff.missing.hasDocument(_id));
    return {
      docs: result.docs.filter((doc) => !present.includes(doc)),
      results: result.results.filter(({ id }) => !present.some(({ _id }) => _id === id)),
      fatalError: present.length < rejected.length ? result.fatalError : undefined,
      samples: result.samples,
      present: present.map(revisionOf),
    };
  }
}

function withoutDocuments(result: BatchWriteResult, ids: Set<string>): BatchWriteResult {
  return {
    ...result,
    docs: result.docs.filter(({ _id }) => !ids.has(_id)),
    results: result.results.filter(({ id }) => !ids.has(id)),
  };
}

/** Whether this is a denial that another document may prevent. An index is denied in any order. */
function mayDependOnOrder(row: BulkDocsResult): boolean {
  return isDenial(row) && !isDesignDocId(row.id);
}

function missingError({ id, rev }: RevisionRef, source: Database): Error {
  const message = `${id} at ${rev}: the source lists this revision, but reports it as missing`;
  return new FastSyncError(message, { code: 'fast_sync_row', url: canonicalUrl(source.pouch) });
}

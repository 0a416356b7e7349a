// One page of changes on its way to the target. Its diff and its documents are requested in
// advance, so `diff()` and `transfer()` rarely have to wait for them.
import { FastSyncError, isDenial, throwIfSet } from '../core/errors.js';
import { BUILTIN_BATCH_SIZE } from '../core/options.js';
import type { ChangesPage } from '../databases/common/changes-reader.js';
import type { FetchJob, FetchResult, Undelivered } from '../databases/common/downloader.js';
import type { FailureRun } from '../databases/common/failure-run.js';
import type { WriteResult } from '../databases/common/write.js';
import type { Database } from '../databases/database.js';
import { isPermanent } from '../http/error-classes.js';
import { yieldToEventLoop } from '../platform/environment.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { isDesignDocId } from '../protocol/paths.js';
import { RevisionSet } from '../protocol/revision-set.js';
import {
  docsToLeaves,
  generationOf,
  historyOf,
  leavesOfAll,
  revisionOf,
  toChange,
  withLeaves,
} from '../protocol/revisions.js';
import type { BulkDocsResult, Change, Doc, RevisionRef } from '../protocol/types.js';
import { groupBy } from '../util/lists.js';
import { canonicalUrl } from '../util/url.js';
import { writesWholeBatches } from './batch-limits.js';
import type { TransferContext } from './context.js';
import { findDeletions } from './deletions.js';
import type { BatchInfo } from './hooks.js';
import type { Stages } from './stages.js';
import { forEachPart, type Transfer, type TransferWriteOptions } from './transfer.js';

export interface BatchParams extends BatchInfo {
  diff: Promise<DiffResult>;
  /** Resolves with `undefined` if there is nothing to fetch. */
  fetchJob: Promise<FetchJob | undefined>;
  /** For deferred documents, the result of their transfer to a server. */
  upload?: WriteResult;
  context: TransferContext;
  stages: Stages;
  transfer: Transfer;
  failureRun: FailureRun;
  signal: AbortSignal;
  /** Tells the pipeline that the diff is needed now. */
  onStart?: () => void;
  /** Tells the pipeline that the batch is finished. */
  onFinish: () => Promise<void>;
}

/** Documents that fail in any step, or have to follow others, are added to the waiting ones. */
export class Batch implements BatchInfo {
  readonly page: ChangesPage;
  readonly origin: BatchInfo['origin'];
  readonly #params: BatchParams;
  /** In a push, the deletions that were read before the last documents of the batch. */
  #tombstones: Doc[] = [];
  #changesById: Map<string, Change[]> | undefined;

  constructor(params: BatchParams) {
    this.page = params.page;
    this.origin = params.origin;
    this.#params = params;
  }

  /** Returns the revisions that the target lacks. */
  async diff(): Promise<DiffResult> {
    this.#params.onStart?.();
    const result = await this.#params.diff;
    const { waiting } = this.#params.stages;
    for (const failure of result.failed) {
      const change = this.#changeOf(failure);
      const wasSkipped = this.origin === 'feed' && waiting.lastingErrorOf(change) !== undefined;
      if (wasSkipped) waiting.keep(change.id);
      else this.#retryDocuments([failure]);
    }
    return result;
  }

  /**
   * Passes the missing documents to `store`, in one or more parts. A part may be empty, if all its
   * documents have to wait.
   */
  async transfer(store: (docs: Doc[], part: { hasMore: boolean }) => Promise<void>): Promise<void> {
    const { missing } = await this.#params.diff;
    if (missing.isEmpty) return;
    await yieldToEventLoop();
    const job = await this.#params.fetchJob;
    if (!job) return;
    const waitsForAll = writesWholeBatches(this.#params.context);
    await forEachPart(job, { waitsForAll }, async (part) => {
      const { hasMore } = job;
      await store(this.#selectWritable(part, { hasMore }), { hasMore });
      if (hasMore) await yieldToEventLoop();
    });
  }

  /** Adds the documents that cannot be written now to the waiting ones, and returns the others. */
  #selectWritable({ docs, undelivered }: FetchResult, { hasMore }: { hasMore: boolean }): Doc[] {
    // The documents may have been prefetched before the app has replaced a method.
    this.#params.context.source.assertUsable?.();
    const { waiting } = this.#params.stages;
    for (const doc of docs)
      if (waiting.has(doc._id)) waiting.recordHistory(doc._id, historyOf(doc));
    const fatalError = docs.length === 0 ? this.#findFatalRead(undelivered) : undefined;
    for (const entries of groupBy(undelivered, ({ revision }) => revision.id).values())
      this.#handleUndelivered(entries);
    throwIfSet(fatalError);
    const isUpload = this.#params.context.target.isRemote;
    return isUpload ? this.#selectUploads(docs, { hasMore }) : docs;
  }

  /**
   * Writes documents that {@link transfer} has passed on. A failure is part of the result.
   */
  async write(
    docs: Doc[],
    { onConfirmed, onFailed }: Pick<TransferWriteOptions, 'onConfirmed' | 'onFailed'> = {},
  ): Promise<WriteResult> {
    const { context, stages, transfer, upload } = this.#params;
    const { isAssumed } = await this.#params.diff;
    let isDivided = upload !== undefined || ((await this.#params.fetchJob)?.hasMore ?? false);
    const deletions = context.target.isRemote ? findDeletions(docs, this.page.changes) : undefined;
    const deletionIds = new Set(deletions?.keys());
    const onPart = (part: Doc[]) => {
      isDivided = true;
      onConfirmed?.(part);
    };
    const rawResult =
      upload ?? (await transfer.write(docs, { deletionIds, onConfirmed: onPart, onFailed }));
    let result = isAssumed ? await this.#ignoreErrorsOfPresentDocs(docs, rawResult) : rawResult;
    if (this.origin !== 'deferred') result = this.#postponeDenials(result);
    if (isDivided && context.target.isRemote && this.origin !== 'retries')
      result = await this.#retryEarlyDenials(result);

    // As in PouchDB, a denied document is reported to the app, and is not retried.
    const failures = result.results.filter((row) => row.error && !isDenial(row));
    const fatalError = result.fatalError ?? this.#findFatalFailure(failures, result.docs);
    this.#retryDocuments(failures);
    // The write leaves out its deletions once another document has failed.
    for (const { _id } of rawResult.docs) deletions?.delete(_id);
    for (const { change } of deletions?.values() ?? []) stages.waiting.hold(change);
    if (result.results.some(mayDependOnOrder)) stages.waiting.recordDenial();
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

  /** Returns the row of a document. A lagging replica may have listed it several times. */
  #changeOf({ id, rev }: { id: string; rev?: string }): Change {
    this.#changesById ??= groupBy(this.page.changes, (change) => change.id);
    const changes = this.#changesById.get(id) ?? [];
    const last = changes[changes.length - 1];
    // The app's own `revsDiff` may name other documents than it was asked about.
    if (!last) return toChange({ id, seq: this.page.lastSeq, changes: rev ? [{ rev }] : [] });
    if (changes.length === 1) return last;
    return withLeaves(last, new RevisionSet(leavesOfAll(changes)).list());
  }

  /** @param entries - Those of one document. */
  #handleUndelivered(entries: [Undelivered, ...Undelivered[]]): void {
    const { source, stats, log } = this.#params.context;
    const { waiting } = this.#params.stages;
    const change = this.#changeOf(entries[0].revision);
    const failed = entries.find((entry) => entry.reason === 'failed');
    const missing = entries.find((entry) => entry.reason === 'missing');
    const deferred = entries.filter((entry) => entry.reason === 'deferred');
    if (failed) {
      log.warn('A revision could not be fetched, and is queued for a retry', failed.error);
      waiting.addFailed(change, failed.error);
    } else if (missing) {
      log.debug(`The source reports ${change.id} as missing; it is queued for a retry`);
      waiting.addMissing(change, missingError(missing.revision, source));
    } else if (deferred.length > 0) {
      for (const { history } of deferred) waiting.recordHistory(change.id, history);
      waiting.defer(
        change,
        deferred.flatMap(({ files }) => files),
      );
    } else {
      // PouchDB skips these too. A gateway may hide documents that the user must not read.
      for (const { id, rev } of entries.map(({ revision }) => revision)) {
        log.warn(`Skipping ${id} at ${rev}, which the source or the filter has omitted`);
        stats.recordSkippedRevision(id, rev);
      }
    }
  }

  /** Holds the documents that have to follow others, and returns those that may be sent now. */
  #selectUploads(fetched: Doc[], { hasMore }: { hasMore: boolean }): Doc[] {
    const { waiting } = this.#params.stages;
    // An upload cannot be taken back, so a later state of its document must not pass it.
    const isBehindUpload = ({ _id }: Doc) =>
      this.origin !== 'deferred' && waiting.isInTransfer(_id);
    for (const doc of fetched.filter(isBehindUpload)) waiting.hold(this.#changeOf(revisionOf(doc)));
    const docs = [...this.#tombstones.splice(0), ...fetched.filter((doc) => !isBehindUpload(doc))];

    const deletions = findDeletions(docs, this.page.changes);
    if (hasMore) {
      this.#tombstones = docs.filter(({ _id }) => deletions.has(_id));
      return docs.filter(({ _id }) => !deletions.has(_id));
    }
    const unlisted = Array.from(deletions.values()).filter(({ isListed }) => !isListed);
    for (const { change } of unlisted) waiting.holdUnlisted(change);
    // A deletion that is retried has already waited for the earlier documents.
    const mustWait = this.origin === 'feed' && waiting.outlastsBatch;
    const listed = Array.from(deletions.values()).filter(({ isListed }) => isListed);
    const held = mustWait ? listed : [];
    for (const { change } of held) waiting.hold(change);
    const heldIds = new Set([...unlisted, ...held].map(({ change }) => change.id));
    return docs.filter(({ _id }) => !heldIds.has(_id));
  }

  #retryDocuments(failures: BulkDocsResult[]): void {
    const { context, stages } = this.#params;
    for (const [failure] of groupBy(failures, ({ id }) => id).values()) {
      if (!this.#isListed(failure.id)) continue;
      context.log.warn(
        `The target did not accept ${failure.id}; it is queued for a retry`,
        failure,
      );
      stages.waiting.addFailed(this.#changeOf(failure), failure);
    }
  }

  /** A wrapper may have renamed documents, which then cannot be read again. */
  #isListed(id: string): boolean {
    return this.page.changes.some((change) => change.id === id);
  }

  /**
   * An edit moves a parent behind its children in the feed. PouchDB would send them in one request,
   * but in a divided batch the server may deny the children. So these are not reported yet, and are
   * sent once more.
   */
  async #retryEarlyDenials(result: WriteResult): Promise<WriteResult> {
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
      if (!changes.slice(index, index + batchSize).some(mayBeParent)) continue;
      stages.waiting.hold(change);
      retriedIds.add(change.id);
    }
    return withoutDocuments(result, retriedIds);
  }

  /**
   * A document may be denied only because it has passed a parent that is deferred or held. So it is
   * not reported yet, and is sent again after those documents.
   */
  #postponeDenials(result: WriteResult): WriteResult {
    const { waiting } = this.#params.stages;
    const denials = result.results.filter(mayDependOnOrder).filter(({ id }) => this.#isListed(id));
    if (denials.length === 0) return result;
    const changes = denials.map((denial) => this.#changeOf(denial));
    if (waiting.hasDeferred) for (const change of changes) waiting.defer(change, []);
    else if (this.origin === 'feed' && waiting.hasHeld)
      for (const change of changes) waiting.hold(change);
    else return result;
    return withoutDocuments(result, new Set(denials.map(({ id }) => id)));
  }

  /** Returns a failure that retrying single documents cannot resolve, if there is one. */
  #findFatalFailure(failures: BulkDocsResult[], docs: Doc[]): BulkDocsResult | undefined {
    const unknownFailure = failures.find(({ id }) => !this.#isListed(id));
    if (unknownFailure) return unknownFailure;
    if (failures.length < docs.length) this.#params.failureRun.end();
    else if (this.#endsRun(failures)) return failures[0];
    return undefined;
  }

  #findFatalRead(undelivered: Undelivered[]): Error | undefined {
    const failures = undelivered.filter((entry) => entry.reason === 'failed');
    return this.#endsRun(failures.map(({ revision }) => revision)) ? failures[0]?.error : undefined;
  }

  /** Whether too many documents have now failed in a row. Retries have their own backoff. */
  #endsRun(failures: { id: string }[]): boolean {
    const { failureRun, stages } = this.#params;
    const newIds = new Set(
      failures.map(({ id }) => id).filter((id) => !stages.waiting.isFailing(id)),
    );
    return newIds.size > 0 && failureRun.add(newIds.size);
  }

  /**
   * An upload without a diff may include revisions that the server already has. PouchDB would not
   * have sent those, so their rejection must not be reported.
   */
  async #ignoreErrorsOfPresentDocs(docs: Doc[], result: WriteResult): Promise<WriteResult> {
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
      ...withoutDocuments(result, new Set(present.map(({ _id }) => _id))),
      fatalError: present.length < rejected.length ? result.fatalError : undefined,
      present: present.map(revisionOf),
    };
  }
}

function withoutDocuments(result: WriteResult, ids: Set<string>): WriteResult {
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

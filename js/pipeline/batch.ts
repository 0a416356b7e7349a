// One page of changes on its way to the target. Its diff and its documents are requested in
// advance, so `diff()` and `transfer()` rarely have to wait for them.
import { FastSyncError, isDenial, throwIfSet } from '../core/errors.ts';
import { BUILTIN_BATCH_SIZE } from '../core/options.ts';
import type { ChangesPage } from '../databases/common/changes-reader.ts';
import type { FetchJob, FetchResult, Undelivered } from '../databases/common/downloader.ts';
import { findRemovals } from '../databases/common/removals.ts';
import { isFailure, type WriteResult } from '../databases/common/write.ts';
import { WriteGroups } from '../databases/common/write-groups.ts';
import type { Database } from '../databases/database.ts';
import { isPermanent } from '../http/error-classes.ts';
import { yieldToEventLoop } from '../platform/environment.ts';
import type { DiffResult } from '../protocol/diff-result.ts';
import { isDesignDocId } from '../protocol/paths.ts';
import { docsToLeaves, groupLeaves, revisionOf } from '../protocol/revisions.ts';
import type { BulkDocsResult, Change, Doc, RevisionRef, Seq } from '../protocol/types.ts';
import { getProperty } from '../util/guards.ts';
import { canonicalUrl } from '../util/url.ts';
import { writesWholeBatches } from './batch-limits.ts';
import type { TransferContext } from './context.ts';
import type { SkippedChanges } from './skipped-changes.ts';
import type { Stages } from './stages.ts';
import { forEachPart, type Transfer, type TransferWriteOptions } from './transfer.ts';

/** The source reports a revision as missing that its feed has listed. It may list another by now. */
export class MissingRevisionError extends FastSyncError {
  constructor({ id, rev }: RevisionRef, source: Database) {
    const message = `${id} at ${rev}: the source lists this revision, but reports it as missing`;
    super(message, { code: 'fast_sync_row', url: canonicalUrl(source.pouch), id });
  }
}

export interface BatchParams {
  page: ChangesPage;
  /** The pulled revisions that were taken out of the page. */
  echoes: Change[];
  diff: Promise<DiffResult>;
  /** Resolves with `undefined` if there is nothing to fetch. */
  fetchJob: Promise<FetchJob | undefined>;
  context: TransferContext;
  stages: Stages;
  transfer: Transfer;
  /** Absent in a pass that skips nothing. */
  skipped: SkippedChanges | undefined;
  /** Whether the target was empty, so that nothing can be taken away from it. */
  isTargetEmpty: () => boolean;
  signal: AbortSignal;
  /** Tells the pipeline that the diff is needed now. */
  onStart: () => void;
  /** Tells the pipeline that the batch is finished. */
  onFinish: () => void;
}

/** How far a batch has got. */
export interface BatchProgress {
  /** The changes that are present, written, denied or skipped. */
  changes: Change[];
  skippedIds: ReadonlySet<string>;
  /** That holds for all changes up to here. `undefined` if it does not for the first one. */
  seq: Seq | undefined;
}

export class Batch {
  readonly page: ChangesPage;
  readonly #params: BatchParams;
  readonly #groups: WriteGroups;
  /** The removals that wait for a later part of their group. */
  #waitingDocs: Doc[] = [];
  /** The position of the last document that has been fetched. */
  #fetchedIndex = -1;
  /** Only IDs are kept, because the documents of a batch may not fit into memory. */
  readonly #answeredIds = new Set<string>();
  readonly #failedIds = new Set<string>();
  readonly #skippedIds = new Set<string>();
  /** Those of them that have large files. The others only wait for a file. */
  readonly #fileIds = new Set<string>();
  /** Those of them that were denied, possibly for lack of another one. */
  readonly #deniedIds = new Set<string>();
  #firstSkippedGroup = Infinity;
  #diff: DiffResult | undefined;
  #isTransferred: boolean;

  constructor(params: BatchParams) {
    const groupSize = params.context.options.batch_size ?? BUILTIN_BATCH_SIZE;
    this.page = params.page;
    this.#params = params;
    this.#isTransferred = params.page.changes.length === 0;
    this.#groups = new WriteGroups(params.page.changes, groupSize, (ids) => this.#readCurrent(ids));
  }

  /** The documents of this batch that were skipped so far. */
  get skippedCount(): number {
    return this.#skippedIds.size;
  }

  get hasSkipped(): boolean {
    return this.skippedCount + this.#params.echoes.length > 0;
  }

  /** Returns the revisions that the target lacks. */
  async diff(): Promise<DiffResult> {
    this.#params.onStart();
    this.#diff = await this.#params.diff;
    return this.#diff;
  }

  /**
   * Passes the missing documents to `store`, in one or more parts. A part may be empty.
   *
   * @throws The error of a document that cannot be compared or read, after all earlier ones.
   */
  async transfer(store: (docs: Doc[], part: { hasMore: boolean }) => Promise<void>): Promise<void> {
    const { context, fetchJob } = this.#params;
    const diff = await this.diff();
    const [diffFailure] = diff.failed;
    if (!diff.missing.isEmpty) await yieldToEventLoop();
    const job = diff.missing.isEmpty ? undefined : await fetchJob;
    if (job) {
      await forEachPart(job, { waitsForAll: writesWholeBatches(context) }, async (fetched) => {
        // The documents may have been prefetched before the app has replaced a method.
        context.source.assertUsable?.();
        const { error, ...part } = this.#cutAtFailure(fetched);
        const hasMore = job.hasMore || Boolean(error ?? diffFailure);
        const docs = await this.#withoutWaiting(part.docs, diff, { hasMore });
        await store(await this.#withoutSkipped({ ...part, docs }), { hasMore });
        throwIfSet(error);
        if (hasMore) await yieldToEventLoop();
      });
    }
    throwIfSet(diffFailure);
    this.#isTransferred = true;
  }

  /** Writes documents that {@link transfer} has passed on. A failure is part of the result. */
  async write(docs: Doc[], options: TransferWriteOptions = {}): Promise<WriteResult> {
    // The second pass may catch up while this write is on its way.
    const hasPassed = this.#params.skipped?.isEmpty === false || this.hasSkipped;
    const written = await this.#params.transfer.write(docs, this.#groups, options);
    let result: WriteResult = {
      ...written,
      fatalError: written.fatalError ?? written.results.find(isFailure),
    };
    if (this.#diff?.isAssumed) result = await this.#ignoreErrorsOfPresentDocs(docs, result);
    if (this.#params.skipped) result = this.#skipDenials(result, { hasPassed });
    for (const { _id } of result.docs) this.#answeredIds.add(_id);
    for (const { id } of result.results.filter(isFailure)) this.#failedIds.add(id);
    return result;
  }

  /** Keeps the second pass from passing a document that has failed. Call it before {@link finish}. */
  stopAt(failedId: string): void {
    const groups = this.#groups;
    const mayPrecede = (id: string) =>
      this.#fileIds.has(id)
        ? groups.indexOf(id) < groups.indexOf(failedId)
        : groups.groupOf(id) < groups.groupOf(failedId);
    for (const id of this.#skippedIds) if (!mayPrecede(id)) this.#skippedIds.delete(id);
  }

  /** Call this after {@link transfer}, even if that has failed. It hands on what was skipped. */
  finish(): BatchProgress {
    const { page, echoes, skipped, context, onFinish } = this.#params;
    const skippedIds = this.#skippedIds;
    onFinish();
    skipped?.removeSuperseded(page.changes);
    skipped?.addEchoes(echoes);
    if (skippedIds.size > 0) skipped?.addFiles(this.#listSkipped());
    if (this.#isTransferred) return { changes: page.changes, skippedIds, seq: page.lastSeq };

    const isSettled = this.#findSettled();
    const settledCount = page.changes.findIndex((change) => !isSettled(change));
    // A wrapper may have emitted the rows in another order.
    const seq = context.source.hasCustomFeed ? undefined : page.changes[settledCount - 1]?.seq;
    return { changes: page.changes.filter(isSettled), skippedIds, seq };
  }

  #findSettled(): (change: Change) => boolean {
    if (!this.#diff) return () => false;
    const { missing, failed } = this.#diff;
    const uncomparedIds = new Set(failed.map(({ id }) => id));
    return ({ id }) =>
      !uncomparedIds.has(id) &&
      !this.#failedIds.has(id) &&
      (this.#answeredIds.has(id) || this.#skippedIds.has(id) || !missing.hasDocument(id));
  }

  // Order

  /** Returns what precedes the first document that could not be read, and the error of that. */
  #cutAtFailure({ docs, undelivered }: FetchResult): FetchResult & { error?: Error } {
    const indexOf = ({ revision }: Undelivered) => this.#groups.indexOf(revision.id);
    const [failure] = undelivered
      .filter((entry) => entry.reason === 'failed' || entry.reason === 'missing')
      .sort((a, b) => indexOf(a) - indexOf(b));
    if (!failure) return { docs, undelivered };
    const end = indexOf(failure);
    const { source } = this.#params.context;
    // If the app's own `bulkGet` returns an error in a row, PouchDB writes the rest of its batch.
    const isAppRow =
      failure.reason === 'failed' &&
      getProperty(failure.error, 'code') === 'fast_sync_row' &&
      !source.isUnmodified('bulkGet');
    const mayWrite = ({ _id }: Doc) =>
      isAppRow
        ? this.#groups.groupOf(_id) <= this.#groups.groupOf(failure.revision.id)
        : this.#groups.indexOf(_id) < end;
    return {
      docs: docs.filter(mayWrite),
      undelivered: undelivered.filter((entry) => indexOf(entry) < end),
      error:
        failure.reason === 'failed'
          ? failure.error
          : new MissingRevisionError(failure.revision, source),
    };
  }

  /** Keeps the removals of a group until its other documents have arrived. */
  async #withoutWaiting(
    fetched: Doc[],
    { missing, failed }: DiffResult,
    { hasMore }: { hasMore: boolean },
  ): Promise<Doc[]> {
    const groups = this.#groups;
    const docs = [...this.#waitingDocs.splice(0), ...fetched];
    if (!hasMore) return docs;
    const indexes = fetched.map(({ _id }) => groups.indexOf(_id)).filter(Number.isFinite);
    this.#fetchedIndex = indexes.reduce((max, index) => Math.max(max, index), this.#fetchedIndex);
    const unfetched = this.page.changes.slice(this.#fetchedIndex + 1);
    const later = [...unfetched.filter(({ id }) => missing.hasDocument(id)), ...failed];
    const waitingIds = await groups.findWaiting(
      docs,
      later.map(({ id }) => ({ id, mayHaveFiles: true })),
    );
    this.#waitingDocs = docs.filter(({ _id }) => waitingIds.has(_id));
    return docs.filter(({ _id }) => !waitingIds.has(_id));
  }

  async #readCurrent(ids: string[]): Promise<Doc[] | undefined> {
    const { context, isTargetEmpty } = this.#params;
    if (isTargetEmpty()) return [];
    const onError = context.log.ignoreFailureOf('Looking up attachments');
    return context.target.readCurrent?.(ids).catch(onError);
  }

  // Skipping

  /** Notes the large files, and leaves out the documents that must not pass them. */
  async #withoutSkipped({ docs, undelivered }: FetchResult): Promise<Doc[]> {
    const { context, skipped, isTargetEmpty } = this.#params;
    for (const { reason, revision } of undelivered) {
      if (reason === 'omitted') {
        // PouchDB skips these too. A gateway may hide documents that the user must not read.
        const { id, rev } = revision;
        context.log.warn(`Skipping ${id} at ${rev}, which the source or the filter has omitted`);
        context.stats.recordSkippedRevision(id, rev);
      } else {
        this.#skip(revision.id);
        this.#fileIds.add(revision.id);
      }
    }
    const firstGroup = skipped?.hasFiles ? 0 : this.#firstSkippedGroup;
    if (firstGroup === Infinity || isTargetEmpty()) return docs;
    // Without its ID in the feed, a second pass could not read a document again.
    const behindFile = docs.filter(({ _id }) => {
      const group = this.#groups.groupOf(_id);
      return group >= firstGroup && Number.isFinite(group);
    });
    for (const leaves of groupLeaves(behindFile)) {
      const [{ _id: id }] = leaves;
      if (leaves.every((doc) => doc._deleted) && !isDesignDocId(id)) this.#skip(id);
    }
    const edits = behindFile.filter(({ _id }) => !this.#skippedIds.has(_id));
    const removals = await findRemovals(edits, (ids) => this.#readCurrent(ids));
    for (const id of removals.keys()) this.#skip(id);
    return docs.filter(({ _id }) => !this.#skippedIds.has(_id));
  }

  /** A document may be denied only because it has arrived before another. The second pass shows that. */
  #skipDenials(result: WriteResult, { hasPassed }: { hasPassed: boolean }): WriteResult {
    const isEarly = (id: string) =>
      Number.isFinite(this.#groups.indexOf(id)) && (hasPassed || this.#groups.mayLackParent(id));
    const denials = result.results.filter(mayDependOnOrder);
    const ids = new Set(denials.map(({ id }) => id).filter(isEarly));
    for (const id of ids) {
      this.#skip(id);
      this.#deniedIds.add(id);
    }
    return withoutDocuments(result, ids);
  }

  /** Within a group, the denied documents come last, so that they follow what they may need. */
  #listSkipped(): Change[] {
    const groupOf = ({ id }: Change) => this.#groups.groupOf(id);
    const rankOf = ({ id }: Change) => Number(this.#deniedIds.has(id));
    return this.page.changes
      .filter(({ id }) => this.#skippedIds.has(id))
      .sort((a, b) => groupOf(a) - groupOf(b) || rankOf(a) - rankOf(b));
  }

  #skip(id: string): void {
    this.#skippedIds.add(id);
    this.#firstSkippedGroup = Math.min(this.#firstSkippedGroup, this.#groups.groupOf(id));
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

// The transfer without the engine, and between local databases. It calls PouchDB's own methods, one
// after the other, and only reads the next page of the feed ahead. It repeats no request, and
// skips nothing.

import { throwIfSet } from '../core/errors.ts';
import { BUILTIN_BATCH_SIZE, requestedBatchSize } from '../core/options.ts';
import type { WriteTally } from '../databases/common/write.ts';
import { asPouchDatabase } from '../databases/open.ts';
import { nextPageRows } from '../databases/pouch/page-size.ts';
import { PouchFeed } from '../databases/pouch/pouch-feed.ts';
import { allMissing, missingInFeedOrder } from '../protocol/diff-result.ts';
import { toRevsDiffRequest } from '../protocol/revisions.ts';
import { awaitLater, throwIfAborted } from '../util/async.ts';
import { feedOptionsOf } from './feeds.ts';
import { PlainReader, type ReadPart } from './plain-reader.ts';
import type { Batch, Observer, SideTransfers, Transfer, TransferOptions } from './types.ts';
import { settledIdsOf, writeDocuments } from './write.ts';

/** The most changes in a page, unless the app sets `batch_size`. */
const MAX_PAGE_ROWS = 1_000;

export class PlainLoop implements Transfer {
  readonly #options: TransferOptions;
  readonly #sideTransfers: SideTransfers;
  readonly #reader: PlainReader;
  #observer: Observer = {};

  constructor(options: TransferOptions, sideTransfers: SideTransfers) {
    this.#options = options;
    this.#sideTransfers = sideTransfers;
    this.#reader = new PlainReader(options, sideTransfers);
  }

  async run(observer: Observer): Promise<void> {
    const { context, list, guard, signal } = this.#options;
    const { source, target, options } = context;
    this.#observer = observer;
    if (list) return this.#transfer({ changes: list, lastSeq: 0, pending: null, isEnd: false });

    await this.#reader.start();
    const feedOptions = feedOptionsOf(this.#options, { signal });
    const feed = new PouchFeed(asPouchDatabase(source), feedOptions);
    const isPush = target.isRemote && !source.isRemote;
    let rows = isPush ? BUILTIN_BATCH_SIZE : MAX_PAGE_ROWS;
    const readPage = () =>
      feed.next(
        requestedBatchSize(options) ?? (this.#reader.isCareful ? BUILTIN_BATCH_SIZE : rows),
      );
    let nextPage: Promise<Batch> | undefined;
    let hasReachedEnd = false;
    while (!hasReachedEnd || feedOptions.isLive || feed.hasRows) {
      if (guard?.isInDoubt) throw guard.createError();
      if (hasReachedEnd && !feed.hasRows) observer.checkpoints?.idle();
      const batch = await (nextPage ?? readPage());
      hasReachedEnd ||= batch.isEnd;
      const isAlone = hasReachedEnd || this.#reader.isCareful;
      // In a push, the time for a full page decides the size of the next one.
      const isTimed = isPush && batch.changes.length === rows;
      // The local feed of a busy app only ends if two reads follow each other at once.
      const readsAhead = source.isRemote || (!nextPage && !isTimed);
      nextPage = readsAhead && !isAlone ? awaitLater(readPage()) : undefined;
      const startedAt = performance.now();
      await this.#transfer(batch);
      if (isPush) rows = Math.min(MAX_PAGE_ROWS, nextPageRows(rows, performance.now() - startedAt));
      const isAwaited = batch.isEnd || (isAlone && batch.changes.length > 0);
      await observer.checkpoints?.advance({ isAwaited });
      observer.checkpoints?.save();
    }
  }

  /** After a failure, the checkpoint still covers the changes before it. */
  async #transfer(batch: Batch): Promise<void> {
    const { changes } = batch;
    const observer = this.#observer;
    const unsettledIds = new Set(changes.map(({ id }) => id));
    let failure: { error: unknown } | undefined;
    await observer.beginBatch?.(batch);
    try {
      if (changes.length > 0) await this.#transferChanges(batch, unsettledIds);
      unsettledIds.clear();
    } catch (error) {
      throwIfAborted(this.#options.signal);
      failure = { error };
    }
    const settledCount = changes.findIndex(({ id }) => unsettledIds.has(id));
    // A wrapper may have emitted the rows in another order.
    const lastSettled = this.#options.context.source.hasCustomFeed
      ? undefined
      : changes[settledCount - 1];
    const progress = {
      changes: changes.filter(({ id }) => !unsettledIds.has(id)),
      skippedIds: new Set<string>(),
      seq: failure ? lastSettled?.seq : batch.lastSeq,
    };
    const finishing = observer.finishBatch?.(batch, progress, failure);
    if (!failure) return finishing;
    await finishing
      ?.then(() => observer.checkpoints?.advance({ isAwaited: false }))
      .catch(() => {});
    throw failure.error;
  }

  /** Removes a document from `unsettledIds` once the target has it, or has denied it. */
  async #transferChanges(batch: Batch, unsettledIds: Set<string>): Promise<void> {
    const { context, task, writtenAhead, signal } = this.#options;
    const { changes } = batch;
    await writtenAhead;
    const startedAt = performance.now();
    const diff =
      task !== 'fetch' && (await context.target.revsDiff(toRevsDiffRequest(changes), signal));
    const missing = diff ? missingInFeedOrder(diff, changes) : allMissing(changes);
    context.stats.recordWait('diff', startedAt);
    for (const id of unsettledIds) if (!missing.hasDocument(id)) unsettledIds.delete(id);
    await this.#observer.compared?.(batch, { missing, failed: [] });
    if (task === 'compare') return;

    await this.#reader.read(changes, missing, async (part) => {
      if (part.docs.length > 0) await this.#store(part, batch, unsettledIds);
      for (const id of part.ids) unsettledIds.delete(id);
      throwIfSet(part.error);
    });
  }

  async #store({ docs, ids }: ReadPart, batch: Batch, unsettledIds: Set<string>): Promise<void> {
    const { context, signal } = this.#options;
    const { restoreAttachments } = this.#sideTransfers;
    const laterCount = unsettledIds.size - ids.size;
    const pending = batch.pending === null ? null : batch.pending + laterCount;
    const part = { batch, docs, pending, hasMore: laterCount > 0, coversBatch: laterCount === 0 };
    await this.#observer.store?.(part, async ({ onConfirmed, skipsIndexPause } = {}) => {
      const request = { ...context.options, restoreAttachments, skipsIndexPause, signal };
      const send = async (tally: WriteTally) => {
        const { documents } = tally;
        if (documents.length === 0) return;
        const results = await asPouchDatabase(context.target).write(documents, request);
        tally.recordResponse(documents.flat(), results);
      };
      const result = await writeDocuments(context, docs, { send, onConfirmed, signal });
      for (const id of settledIdsOf(result)) unsettledIds.delete(id);
      return result;
    });
  }
}

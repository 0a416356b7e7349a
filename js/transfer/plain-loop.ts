// The transfer without the engine, and between local databases. It calls PouchDB's own methods, one
// after the other, and only reads the next page of the feed ahead. It repeats no request, and
// skips nothing.

import { throwIfSet } from '../core/errors.ts';
import type { WriteTally } from '../databases/common/write.ts';
import { asPouchDatabase } from '../databases/open.ts';
import { allMissing, missingInFeedOrder } from '../protocol/diff-result.ts';
import { toRevsDiffRequest } from '../protocol/revisions.ts';
import { throwIfAborted } from '../util/async.ts';
import { PlainBatches } from './plain-batches.ts';
import { PlainReader, type ReadPart } from './plain-reader.ts';
import type { Batch, Observer, SideTransfers, Transfer, TransferOptions } from './types.ts';
import { settledIdsOf, writeDocuments } from './write.ts';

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
    const { list, guard } = this.#options;
    this.#observer = observer;
    if (list) return this.#transfer({ changes: list, lastSeq: 0, pending: null, isEnd: false });

    await this.#reader.start();
    const batches = new PlainBatches(this.#options);
    while (!batches.isOver) {
      if (guard?.isInDoubt) throw guard.createError();
      if (batches.isIdle) observer.checkpoints?.idle();
      const { isCareful } = this.#reader;
      const batch = await batches.next(isCareful);
      const startedAt = performance.now();
      await this.#transfer(batch);
      batches.recordDuration(performance.now() - startedAt);
      const isAlone = batches.hasReachedEnd || isCareful;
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

    await this.#reader.read(batch, missing, async (part) => {
      if (part.docs.length > 0) await this.#store(part, batch, unsettledIds);
      for (const id of part.ids) unsettledIds.delete(id);
      throwIfSet(part.error);
    });
  }

  async #store({ docs, ids }: ReadPart, batch: Batch, unsettledIds: Set<string>): Promise<void> {
    const { context, signal } = this.#options;
    const { options, failures } = context;
    const { restoreAttachments } = this.#sideTransfers;
    const laterCount = unsettledIds.size - ids.size;
    const pending = batch.pending === null ? null : batch.pending + laterCount;
    const part = { batch, docs, pending, hasMore: laterCount > 0, coversBatch: laterCount === 0 };
    await this.#observer.store?.(part, async ({ onConfirmed, skipsIndexPause } = {}) => {
      const request = { ...options, failures, restoreAttachments, skipsIndexPause, signal };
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

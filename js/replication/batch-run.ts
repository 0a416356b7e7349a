// Takes one batch of either pass through its steps: diff, fetch and write. It emits their events, and
// calls their hooks.
import { throwIfSet } from '../core/errors.ts';
import type { Batch } from '../pipeline/batch.ts';
import type { TransferContext } from '../pipeline/context.ts';
import { copyIfPlain, failedWrite } from '../pipeline/writer.ts';
import type { Doc, Seq } from '../protocol/types.ts';
import { throwIfAborted } from '../util/async.ts';
import type { Attempt, Step } from './attempt.ts';
import type { ReplicationEvents } from './events.ts';

export interface BatchRunOptions {
  batch: Batch;
  context: TransferContext;
  attempt: Attempt;
  events: ReplicationEvents;
  /** Is called before each step. @throws if the attempt has ended. */
  onStep: (step: Step) => void;
  /** Returns the changes that are left outside of the batch, if the source reports them. */
  countOthers: () => number | null;
  /** Returns what `last_seq` becomes if the batch is written now. */
  getCoveredSeq: () => Seq | undefined;
}

export class BatchRun {
  readonly #options: BatchRunOptions;
  /** The changes whose documents are still to be fetched. */
  #unfetchedCount = 0;
  #hasWritten = false;

  constructor(options: BatchRunOptions) {
    this.#options = options;
  }

  /** Whether the target has accepted or denied a document. */
  get hasWritten(): boolean {
    return this.#hasWritten;
  }

  /** @throws if a step fails, or the attempt has ended. */
  async run(): Promise<void> {
    const { batch, context, attempt, events, onStep } = this.#options;
    const { source, target, hooks } = context;
    throwIfAborted(attempt.signal);
    source.assertOpen?.();
    target.assertOpen?.();
    const diff = await batch.diff();
    throwIfAborted(attempt.signal);
    if (!diff.missing.isEmpty) hooks.notify({ type: 'transferring' });
    await hooks.run((each) => each.afterDiff?.(batch.page.changes, diff));
    throwIfAborted(attempt.signal);

    if (!diff.missing.isEmpty) onStep('fetching');
    this.#unfetchedCount = diff.missing.documentCount;
    await batch.transfer(async (docs, { hasMore }) => {
      onStep('writing');
      const changeCount = new Set(docs.map(({ _id }) => _id)).size;
      this.#unfetchedCount -= changeCount;
      events.recordRead(docs.length);
      if (docs.length > 0) await attempt.withoutInterruption(() => this.#write(docs, { hasMore }));
      if (hasMore) onStep('fetching');
    });
  }

  /** Reports what was written even if the write fails. An upload is reported in parts. */
  async #write(docs: Doc[], { hasMore }: { hasMore: boolean }): Promise<void> {
    const { batch, context, attempt, events, getCoveredSeq } = this.#options;
    const reported = new Set<Doc>();
    const onConfirmed = (confirmed: Doc[]) => {
      for (const doc of confirmed) reported.add(doc);
      const pending = this.#countPending(docs.length - reported.size, { hasMore });
      // Listeners may change the documents, whose revisions the hooks get after the write.
      if (!attempt.signal.aborted) events.reportConfirmed(confirmed.map(copyIfPlain), pending);
    };
    const startedAt = performance.now();
    const result = await batch
      .write(docs, context.target.isRemote ? { onConfirmed } : {})
      .catch(failedWrite);
    context.stats.recordWait('write', startedAt);
    let error = result.fatalError;
    await context.hooks
      .run((each) => each.afterWrite?.(result, batch.page.changes))
      .catch((hookError: unknown) => (error ??= hookError));

    throwIfAborted(attempt.signal);
    this.#hasWritten ||= !error;
    const coversBatch = !hasMore && !error && !attempt.isEnding;
    const unwrittenCount = error ? docs.length - result.docs.length : 0;
    events.reportWrite(
      { ...result, docs: result.docs.filter((doc) => !reported.has(doc)), fatalError: error },
      {
        lastSeq: coversBatch ? getCoveredSeq() : undefined,
        unwrittenCount,
        pending: this.#countPending(unwrittenCount, { hasMore }),
      },
    );
    throwIfSet(error);
  }

  #countPending(unwrittenCount: number, { hasMore }: { hasMore: boolean }): number | null {
    const { batch, countOthers } = this.#options;
    const others = countOthers();
    // A wrapper may have added documents.
    const rest = hasMore ? Math.max(1, this.#unfetchedCount) : batch.skippedCount;
    return others === null ? null : others + rest + unwrittenCount;
  }
}

// Compares all leaves of a source with a target, regardless of checkpoints. `verify()` uses this,
// and so does the sync status, for changes that the upload records do not cover. The results are
// stored in the upload records.
import { isDenial, throwIfSet } from '../../core/errors.ts';
import { StatsCollector } from '../../core/stats.ts';
import { isPlainRemote } from '../../databases/open.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { type DiffResult, unconfirmedLeaves } from '../../protocol/diff-result.ts';
import { RevisionSet } from '../../protocol/revision-set.ts';
import { leavesOfAll, revisionOf, withLeaves } from '../../protocol/revisions.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { Change, FeedRow, RevisionRef, Seq } from '../../protocol/types.ts';
import type { Options } from '../../public-types.ts';
import { EventStream } from '../../transfer/events.ts';
import {
  failedIdOf,
  findMissing,
  standaloneContextOf,
  startTransfer,
} from '../../transfer/transfer.ts';
import type { Batch, Observer, TransferContext } from '../../transfer/types.ts';
import { createChildController, createDeferred, Notifier } from '../../util/async.ts';
import { selectUnsaved } from './never-pending.ts';
import { deniedRevisions, PushTracker } from './push-tracker.ts';
import type { RemoteState } from './remote-state.ts';

/**
 * Limits the extra reads at the end of the feed, so that a comparison finishes even if the app
 * writes continuously.
 */
const MAX_TAIL_READS = 10;

const NOTHING_MISSING: DiffResult = { missing: new RevisionSet(), failed: [] };

export interface ComparisonParams {
  remoteState: RemoteState;
  /** `push` looks up local leaves on the server, and `pull` does the opposite. */
  direction: 'push' | 'pull';
  /** The options of a replication. Only its filter and its batch limits are used. */
  options: ReplicateOptions;
  pluginOptions: Options;
  /** Only compare these documents, of those that pass the filter. */
  ids?: ReadonlySet<string>;
  /** For a push: leaves out the rows of which the server is known to have all leaves. */
  isConfirmed?: (row: FeedRow) => boolean;
  /** For a push: sees each row with its document, before any filter. */
  onRow?: (row: FeedRow) => void;
  /** For a push: only compare the changes after `from` and up to `to`. */
  range?: { from: number; to: number };
  /** For a push: a revision up to this sequence that the server lacks counts as denied. */
  deniedUpToSeq?: number;
  /** Transfer the revisions that are missing. */
  repair?: boolean;

  /** Receives changes with only their missing leaves, and returns those that must not be repaired. */
  findWithheld?: (missing: Change[]) => Promise<Withheld[]>;
  onBatch?: (batch: ComparedBatch) => Promise<void>;
  signal: AbortSignal;
}

export interface Withheld {
  id: string;
  /** The server has confirmed the document earlier. It does not become a pending upload again. */
  wasConfirmed?: boolean;
  /** The document is deleted, and the target has nothing left of it. It does not count as missing. */
  isGone?: boolean;
}

export interface ComparedBatch {
  changes: Change[];
  /** The leaves that the target had before any repair. */
  present: RevisionRef[];
  /** The leaves that the target still lacks. For a push, only those that are unsaved work. */
  missing: RevisionRef[];
  withheldIds: Set<string>;
  /** The number of changes after this batch, if the source reports it. */
  pending: number | null;
}

export interface ComparisonResult {
  /** The app kept writing, so its latest changes were not compared. */
  isTruncated: boolean;
}

/** @throws if a database fails, or the signal aborts. */
export async function compareLeaves(params: ComparisonParams): Promise<ComparisonResult> {
  const controller = createChildController(params.signal);
  try {
    return await new LeafComparison({ ...params, signal: controller.signal }).run();
  } finally {
    controller.abort();
  }
}

class LeafComparison {
  readonly #params: ComparisonParams;
  readonly #context: TransferContext;
  /** `undefined` unless the direction is `push`. */
  readonly #tracker: PushTracker | undefined;
  /** Becomes false at a document that fails, because no later one may pass it. */
  #repairs: boolean;

  constructor(params: ComparisonParams) {
    const { remoteState, pluginOptions, options, range, repair } = params;
    const { local, remote } = remoteState;
    const isPush = params.direction === 'push';
    this.#params = params;
    this.#repairs = repair ?? false;
    this.#tracker = isPush ? new PushTracker(remoteState, options, range?.from ?? 0) : undefined;
    this.#context = standaloneContextOf(isPush ? local : remote, isPush ? remote : local, {
      options,
      pluginOptions,
      // Its requests do not count in the statistics of any replication.
      stats: new StatsCollector(),
      log: local.log.child('comparison'),
      events: new EventStream([{ quorumMissed: () => this.#tracker?.handleLostQuorum() }]),
    });
  }

  async run(): Promise<ComparisonResult> {
    const { ids, range, remoteState, isConfirmed, onRow, onBatch } = this.#params;
    // This pass cannot advance the watermark if it leaves out documents, or once another tab may
    // have written at earlier sequences.
    let canAdvance = !ids && (await remoteState.local.stableSeq(0)) !== undefined;
    let diff: DiffResult = NOTHING_MISSING;
    const ended = createDeferred<ComparisonResult>();

    const finishBatch = async (batch: Batch) => {
      const lastSeq = range ? Math.min(seqNumber(batch.lastSeq), range.to) : batch.lastSeq;
      const changes = range
        ? batch.changes.filter(({ seq }) => seqNumber(seq) <= range.to)
        : batch.changes;
      const stableSeq = this.#tracker && (await remoteState.local.stableSeq(lastSeq));
      canAdvance &&= stableSeq !== undefined;
      const batchDiff = changes.length > 0 ? diff : NOTHING_MISSING;
      const found = await this.#compareBatch(
        batchDiff,
        changes,
        canAdvance ? stableSeq : undefined,
      );
      await onBatch?.({ ...found, changes, pending: batch.isEnd ? 0 : batch.pending });
      if (!batch.isEnd && lastSeq !== range?.to) return;
      ended.resolve({ isTruncated: batch.isTruncated ?? false });
      // The caller aborts the rest of the feed.
      await new Notifier().wait(this.#params.signal);
    };
    const running = startTransfer({
      ...this.#transferOptions,
      task: 'compare',
      since: range?.from ?? 0,
      needsDocs: onRow !== undefined,
      selectRow(row) {
        onRow?.(row);
        return (ids?.has(row.id) ?? true) && !isConfirmed?.(row);
      },
      feed: { maxTailReads: this.#tracker ? MAX_TAIL_READS : Infinity },
    }).run({
      compared: (_batch, result) => void (diff = result),
      // Nothing behind a failure was compared, so it must not count as missing or denied.
      finishBatch: async (batch, _progress, failure) => (failure ? undefined : finishBatch(batch)),
    });
    await Promise.race([ended.promise, running]);
    return ended.promise;
  }

  /** A comparison has no second attempt, so on the plain route it starts with small requests. */
  get #transferOptions() {
    const { remoteState, signal } = this.#params;
    const care = isPlainRemote(remoteState.remote) ? 'always' : 'none';
    return { context: this.#context, care, signal } as const;
  }

  async #compareBatch(
    diff: DiffResult,
    changes: Change[],
    stableSeq: Seq | undefined,
  ): Promise<Pick<ComparedBatch, 'present' | 'missing' | 'withheldIds'>> {
    const { deniedUpToSeq = 0 } = this.#params;

    const lacking = new RevisionSet(unconfirmedLeaves(changes, diff));
    const present = leavesOfAll(changes).filter((leaf) => !lacking.has(leaf));
    const withheld = await this.#findWithheld(changes, diff);
    const withheldIds = idsOf(withheld);
    const goneIds = idsOf(withheld.filter(({ isGone }) => isGone));
    const settledIds = idsOf(withheld.filter(({ isGone, wasConfirmed }) => isGone || wasConfirmed));
    const unsettled = changes.filter(({ id }) => !settledIds.has(id));
    await this.#tracker?.recordDiff(unsettled, diff);
    await this.#tracker?.advance(unsettled, stableSeq, changes);
    if (lacking.isEmpty) return { present, missing: [], withheldIds };
    const passed = changes.filter(({ seq }) => seqNumber(seq) <= deniedUpToSeq);
    await this.#tracker?.recordDenied(unconfirmedLeaves(passed, diff));
    if (this.#repairs)
      await this.#transferMissing(
        changes.filter(({ id }) => lacking.hasDocument(id) && !withheldIds.has(id)),
      );
    const unconfirmed = changes.filter(({ id }) => lacking.hasDocument(id) && !goneIds.has(id));
    const missing = await this.#compareAgain(unconfirmed);
    return { present, missing, withheldIds };
  }

  async #transferMissing(list: Change[]): Promise<void> {
    const store: Observer['store'] = async ({ docs }, write) => {
      const { fatalError, results } = await write();
      await this.#tracker?.recordDenied(deniedRevisions(docs.map(revisionOf), results));
      throwIfSet(fatalError);
    };
    await startTransfer({ ...this.#transferOptions, task: 'copy', list })
      .run({ store })
      .catch((error: unknown) => {
        // Such documents are reported as still missing, and must not end the comparison.
        if (!isDenial(error) && failedIdOf(error) === undefined) throw error;
        this.#repairs = false;
      });
  }

  async #findWithheld(changes: Change[], { missing }: DiffResult): Promise<Withheld[]> {
    const { findWithheld } = this.#params;
    if (!findWithheld || missing.isEmpty) return [];
    const lacking = changes.filter(({ id }) => missing.hasDocument(id));
    return findWithheld(
      lacking.map((change) => withLeaves(change, missing.revisionsOf(change.id))),
    );
  }

  /**
   * This is needed even without a repair. A running sync may have uploaded some revisions just
   * before they were recorded as missing.
   */
  async #compareAgain(unconfirmed: Change[]): Promise<RevisionRef[]> {
    const { remoteState } = this.#params;
    const stillMissing = await findMissing(this.#context, unconfirmed, this.#params.signal);
    const missing = leavesOfAll(unconfirmed).filter((leaf) => stillMissing.has(leaf));
    if (!this.#tracker) return this.#withoutLocalAncestors(missing);
    await this.#tracker.recordPresent(unconfirmed, missing);
    return selectUnsaved(remoteState.local, await remoteState.recordStore(), missing);
  }

  /** PouchDB's `revsDiff` also lists ancestors whose bodies were compacted away. */
  async #withoutLocalAncestors(revisions: RevisionRef[]): Promise<RevisionRef[]> {
    const { local } = this.#params.remoteState;
    const isAncestor = await Promise.all(
      revisions.map((revision) => local.hasDescendant(revision)),
    );
    return revisions.filter((_, index) => !isAncestor[index]);
  }
}

function idsOf(docs: Withheld[]): Set<string> {
  return new Set(docs.map(({ id }) => id));
}

// Compares all leaves of a source with a target, regardless of checkpoints. `verify()` uses this,
// and so does the sync status, for changes that the upload records do not cover. The results are
// stored in the upload records.
import { isDenial, throwIfSet } from '../../core/errors.js';
import { StatsCollector } from '../../core/stats.js';
import { isPlainRemote } from '../../databases/open.js';
import type { Batch } from '../../pipeline/batch.js';
import type { TransferContext } from '../../pipeline/context.js';
import { HookList, type Hooks } from '../../pipeline/hooks.js';
import { Pipeline } from '../../pipeline/pipeline.js';
import { createStages, type Stages } from '../../pipeline/stages.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
import { unconfirmedLeaves } from '../../protocol/diff-result.js';
import { revisionOf } from '../../protocol/revisions.js';
import { seqNumber } from '../../protocol/sequences.js';
import type { Change, RevisionRef, Seq } from '../../protocol/types.js';
import type { Options } from '../../public-types.js';
import { createChildController } from '../../util/async.js';
import { selectUnsaved } from './never-pending.js';
import { deniedRevisions, PushTracker } from './push-tracker.js';
import type { RemoteState } from './remote-state.js';

/**
 * Limits the extra reads at the end of the feed, so that a comparison finishes even if the app
 * writes continuously.
 */
const MAX_TAIL_READS = 10;

export interface ComparisonParams {
  remoteState: RemoteState;
  /** `push` looks up local leaves on the server, and `pull` does the opposite. */
  direction: 'push' | 'pull';
  /** The options of a replication. Only its filter and its batch limits are used. */
  options: ReplicateOptions;
  pluginOptions: Options;
  /** For a push: only compare the changes after `from` and up to `to`. */
  range?: { from: number; to: number };
  /** For a push: a revision up to this sequence that the server lacks counts as denied. */
  deniedUpToSeq?: number;
  /** Transfer the revisions that are missing. */
  repair?: boolean;
  /** Returns further hooks for that transfer. */
  createHooks?: (context: Omit<TransferContext, 'hooks'>) => Hooks;
  onBatch?: (batch: {
    changeCount: number;
    missing: RevisionRef[];
    pending: number | null;
  }) => void;
  signal: AbortSignal;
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
  readonly #stages: Stages;
  readonly #pipeline: Pipeline;
  /** `undefined` unless the direction is `push`. */
  readonly #tracker: PushTracker | undefined;

  constructor(params: ComparisonParams) {
    const { remoteState, pluginOptions, range, repair, signal } = params;
    const { local, remote } = remoteState;
    const isPush = params.direction === 'push';
    const settings = {
      source: isPush ? local : remote,
      target: isPush ? remote : local,
      options: { ...params.options, live: false, continuous: false },
      pluginOptions,
      // Its requests do not count in the statistics of any replication.
      stats: new StatsCollector(),
      log: local.log.child('comparison'),
      // A comparison has no second attempt with smaller requests.
      hasBuiltinLimits: isPlainRemote(remote),
    };
    const since = range?.from ?? 0;
    this.#params = params;
    this.#tracker = isPush ? new PushTracker(remoteState, settings.options, since) : undefined;
    // Without checkpoints, only a missing quorum causes a doubt.
    const ownHooks = { onDoubt: () => this.#tracker?.handleLostQuorum() };
    const hooks = new HookList([ownHooks, params.createHooks?.(settings) ?? {}]);
    const context = { ...settings, hooks };
    this.#stages = createStages(context);
    this.#pipeline = new Pipeline({
      context,
      stages: this.#stages,
      since,
      isDiffOnly: !repair,
      // Revisions that are still missing are reported to `onBatch`.
      skipsRetries: true,
      feed: { maxTailReads: isPush ? MAX_TAIL_READS : Infinity },
      signal,
    });
  }

  async run(): Promise<ComparisonResult> {
    const { range, remoteState, onBatch } = this.#params;
    // Once another tab may have written at earlier sequences, this pass cannot advance the
    // watermark.
    let canAdvance = (await remoteState.local.stableSeq(0)) !== undefined;
    while (true) {
      const batch = await this.#pipeline.nextBatch();
      const { page } = batch;
      const lastSeq = range ? Math.min(seqNumber(page.lastSeq), range.to) : page.lastSeq;
      const changes = range
        ? page.changes.filter(({ seq }) => seqNumber(seq) <= range.to)
        : page.changes;
      const stableSeq = this.#tracker && (await remoteState.local.stableSeq(lastSeq));
      canAdvance &&= stableSeq !== undefined;

      const missing = await this.#compareBatch(batch, changes, canAdvance ? stableSeq : undefined);
      onBatch?.({ changeCount: changes.length, missing, pending: page.isEnd ? 0 : page.pending });
      if (page.isEnd || lastSeq === range?.to) return { isTruncated: page.isTruncated ?? false };
      await batch.finish();
    }
  }

  /** Returns the leaves that the target lacks. For a push, only those that are unsaved work. */
  async #compareBatch(
    batch: Batch,
    changes: Change[],
    stableSeq: Seq | undefined,
  ): Promise<RevisionRef[]> {
    const { remoteState, deniedUpToSeq = 0 } = this.#params;
    const diff = await batch.diff();
    await this.#tracker?.recordDiff(changes, diff);
    await this.#tracker?.advance(changes, stableSeq);
    const unconfirmedIds = new Set(unconfirmedLeaves(changes, diff).map(({ id }) => id));
    if (unconfirmedIds.size === 0) return [];
    const passed = changes.filter(({ seq }) => seqNumber(seq) <= deniedUpToSeq);
    await this.#tracker?.recordDenied(unconfirmedLeaves(passed, diff));
    if (this.#params.repair) await transferMissing(batch, this.#tracker);

    // Repeat the diff even without a repair. A running sync may have uploaded some of these
    // revisions just before they were recorded as missing.
    const unconfirmed = changes.filter(({ id }) => unconfirmedIds.has(id));
    const secondDiff = await this.#stages.diff(unconfirmed, this.#params.signal);
    const missing = unconfirmedLeaves(unconfirmed, secondDiff);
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

function transferMissing(batch: Batch, tracker: PushTracker | undefined): Promise<void> {
  return batch.transfer(async (docs) => {
    if (docs.length === 0) return;
    const { fatalError, results } = await batch.write(docs);
    await tracker?.recordDenied(deniedRevisions(docs.map(revisionOf), results));
    // Rejected documents are reported as still missing, and must not end the comparison.
    const isRejection = isDenial(fatalError) || results.some((result) => result === fatalError);
    if (!isRejection) throwIfSet(fatalError);
  });
}

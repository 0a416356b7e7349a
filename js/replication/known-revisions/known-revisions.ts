// The owner of what a server is known to have, for one pair of databases. Both directions of a `sync`
// share it, and it is the only place that reacts to a restore.
//
// - A pull adds the revisions that it writes (pulled-revisions.ts).
// - Each attempt collects what its next checkpoint has to confirm (unconfirmed-revisions.ts).
import { builtinReadSize } from '../../core/options.js';
import type { Database } from '../../databases/database.js';
import { isRemote } from '../../databases/remote-database.js';
import type { TransferContext } from '../../pipeline/context.js';
import type { HookList, Hooks } from '../../pipeline/hooks.js';
import { type CheckpointDoc, findSharedEntry, isEarlier } from '../../protocol/checkpoint.js';
import { type DiffFunction, otherLeavesOfConflicts } from '../../protocol/diff-result.js';
import { revisionOf } from '../../protocol/revisions.js';
import { scopeOf, UNFILTERED_SCOPE } from '../../protocol/scope.js';
import { seqNumber } from '../../protocol/sequences.js';
import type { RevisionRef, Seq } from '../../protocol/types.js';
import { canonicalUrl } from '../../util/url.js';
import { waitForFinalCheckpoint } from '../checkpoints/checkpointer.js';
import type { ServerPair } from '../server-pair.js';
import { Echoes } from './echoes.js';
import { type PulledPage, PulledRevisions } from './pulled-revisions.js';
import { RestoreDetector } from './restore-detector.js';
import { UnconfirmedRevisions } from './unconfirmed-revisions.js';

export interface RestoreSign {
  /** Revisions were found to be lost. Otherwise, only a checkpoint has gone back. */
  isConfirmed: boolean;
  /** Those of the attempt that has noticed it. */
  hooks: HookList;
  restartOtherDirection: (() => void) | undefined;
}

export class KnownRevisions {
  /** These two are `undefined` unless one database is local, and the other one is a server. */
  readonly #pair: ServerPair | undefined;
  readonly #pulled: PulledRevisions | undefined;
  /** By target. They outlive attempts. */
  readonly #detectors = new WeakMap<Database, RestoreDetector>();
  #restoreCount = 0;

  constructor(pair: ServerPair | undefined) {
    this.#pair = pair;
    this.#pulled = pair && PulledRevisions.of(keyOf(pair));
  }

  /** How often the server has seemed to be restored. */
  get restoreCount(): number {
    return this.#restoreCount;
  }

  /** Returns the hooks with which one attempt records what it pulls. */
  recordPulls({ source, options }: TransferContext): Hooks {
    const pulled = this.#pulled;
    if (!pulled || !source.isRemote) return {};
    const isFiltered = scopeOf(options) !== UNFILTERED_SCOPE || Boolean(options.query_params);
    let page: PulledPage = { since: undefined, updateSeq: undefined, isLast: false };
    let position: Seq = 0;
    let checkpointId: string | undefined;
    const add = (revisions: RevisionRef[]) => pulled.add(revisions, page, checkpointId);
    return {
      afterStart({ since, replicationId }) {
        position = since;
        if ((options.checkpoint ?? true) === true) checkpointId = replicationId;
      },
      beforeBatch({ origin, page: { lastSeq, pending } }) {
        if (origin !== 'feed') return;
        const updateSeq = seqNumber(lastSeq) + (pending ?? 0);
        page = { since: isFiltered ? undefined : position, updateSeq, isLast: pending === 0 };
        position = lastSeq;
      },
      afterDiff: (changes, diff) => add(otherLeavesOfConflicts(changes, diff)),
      beforeWrite: (docs) => add(docs.map(revisionOf)),
    };
  }

  /** Returns what the checkpoints of one attempt have to confirm. */
  track(context: TransferContext, diff: DiffFunction, signal: AbortSignal): UnconfirmedRevisions {
    const { target, options } = context;
    const pulled = this.#pulled;
    const detector =
      this.#detectors.get(target) ??
      new RestoreDetector(target, builtinReadSize(options.batch_size));
    this.#detectors.set(target, detector);
    const echoes =
      pulled && isRemote(target)
        ? new Echoes({ context: { ...context, target }, diff, pulled, signal })
        : undefined;
    return new UnconfirmedRevisions({ context, detector, echoes, signal });
  }

  /**
   * Whether the server still has the checkpoint of the latest pull. If not, it has probably lost
   * revisions, which should be uploaded before the edits that may depend on them. Never rejects.
   */
  async hasPullCheckpoint(): Promise<boolean> {
    const checkpointId = this.#pulled?.checkpointId;
    if (!this.#pair || !checkpointId) return false;
    const { local, remote } = this.#pair;
    try {
      await waitForFinalCheckpoint(checkpointId);
      const localDoc: CheckpointDoc = await local.getCheckpoint(checkpointId);
      const sharedEntry = findSharedEntry(await remote.getCheckpoint(checkpointId), localDoc);
      return sharedEntry !== undefined && !isEarlier(sharedEntry, localDoc);
    } catch (error) {
      remote.log.debug('Checking an earlier pull failed', error);
      return false;
    }
  }

  /**
   * Reacts to a sign that the server was restored. Afterwards, every push compares all its changes
   * in order, and a `sync` whose push has completed runs it again.
   */
  async handleRestore({ isConfirmed, hooks, restartOtherDirection }: RestoreSign): Promise<void> {
    if (!this.#pair) return;
    this.recordRestore();
    restartOtherDirection?.();
    await hooks.run((each) => each.onDoubt?.({ type: 'restored', isConfirmed }));
  }

  /** The part of {@link handleRestore} for a restore that an extension has found by itself. */
  recordRestore(): void {
    this.#restoreCount += 1;
    this.#pulled?.clear();
  }
}

/** A recreated local database has the same key, but lacks the checkpoint of the earlier pull. */
function keyOf({ local, remote }: ServerPair): string {
  return `${local.pouch.adapter} ${local.pouch.name} ${canonicalUrl(remote.pouch)}`;
}

// The owner of what a server is known to have, for one pair of databases. Both directions of a `sync`
// share it, and it is the core's only place that reacts to a restore.
//
// - A pull adds the revisions that it writes (pulled-revisions.ts).
// - Each attempt collects what its next checkpoint has to confirm (unconfirmed-revisions.ts).
import { hasStatus } from '../../core/errors.js';
import { builtinReadSize } from '../../core/options.js';
import type { Database } from '../../databases/database.js';
import { isRemote } from '../../databases/remote-database.js';
import type { TransferContext } from '../../pipeline/context.js';
import type { HookList, Hooks, Start } from '../../pipeline/hooks.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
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
  /** The replication ID of the push, if that keeps a checkpoint in both databases. */
  #pushCheckpointId: string | undefined;
  /** A completed push is in doubt once the pull has had to start again. */
  #pushState: 'running' | 'complete' | 'inDoubt' | 'lost' = 'running';

  constructor(pair: ServerPair | undefined) {
    this.#pair = pair;
    this.#pulled = pair && PulledRevisions.of(keyOf(pair));
  }

  /** Returns the hooks with which this object follows a new attempt. */
  attach({ source, options }: Pick<TransferContext, 'source' | 'options'>): Hooks {
    if (this.#pushState === 'complete') this.#pushState = 'inDoubt';
    if (!this.#pulled) return {};
    if (source.isRemote) return recordPulls(this.#pulled, options);
    return {
      afterStart: (start) => {
        this.#pushCheckpointId = checkpointIdOf(start, options);
      },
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
    return (await this.#compareCheckpoints(this.#pulled?.checkpointId)) === 'current';
  }

  recordPushComplete(): void {
    if (this.#pair) this.#pushState = 'complete';
  }

  /** Whether the server has lost a completed push, which cannot notice that. Never rejects. */
  async hasLostPush(): Promise<boolean> {
    if (this.#pushState === 'inDoubt') {
      const comparison = await this.#compareCheckpoints(this.#pushCheckpointId);
      // That is final, because a repeated push may fail after it has written a checkpoint.
      if (comparison === 'behind') this.#pushState = 'lost';
    }
    return this.#pushState === 'lost';
  }

  /** Reacts to a sign that the server was restored. Every push then compares its changes in order. */
  async handleRestore({ isConfirmed, hooks, restartOtherDirection }: RestoreSign): Promise<void> {
    if (!this.#pair) return;
    if (isConfirmed) this.recordLoss();
    else this.#pulled?.clear();
    restartOtherDirection?.();
    await hooks.run((each) => each.onDoubt?.({ type: 'restored', isConfirmed }));
  }

  /** Call this if the server was found to lack revisions that it has had. */
  recordLoss(): void {
    if (this.#pushState !== 'running') this.#pushState = 'lost';
    this.#pulled?.clear();
  }

  /** Compares the server's checkpoint with the local one. Never rejects. */
  async #compareCheckpoints(id: string | undefined): Promise<'current' | 'behind' | 'unknown'> {
    if (!this.#pair || !id) return 'unknown';
    const { local, remote } = this.#pair;
    try {
      await waitForFinalCheckpoint(id);
      const localDoc: CheckpointDoc = await local.getCheckpoint(id);
      const remoteDoc = await remote.getCheckpoint(id).catch((error: unknown) => {
        if (hasStatus(error, 404)) return undefined;
        throw error;
      });
      const sharedEntry = findSharedEntry(remoteDoc, localDoc);
      return sharedEntry && !isEarlier(sharedEntry, localDoc) ? 'current' : 'behind';
    } catch (error) {
      remote.log.debug('Checking an earlier checkpoint failed', error);
      return 'unknown';
    }
  }
}

/** Returns the hooks that add what one attempt pulls. */
function recordPulls(pulled: PulledRevisions, options: ReplicateOptions): Hooks {
  const isFiltered = scopeOf(options) !== UNFILTERED_SCOPE || Boolean(options.query_params);
  let page: PulledPage = { since: undefined, updateSeq: undefined, isLast: false };
  let position: Seq = 0;
  let checkpointId: string | undefined;
  const add = (revisions: RevisionRef[]) => pulled.add(revisions, page, checkpointId);
  return {
    afterStart(start) {
      position = start.since;
      checkpointId = checkpointIdOf(start, options);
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

/** Returns `undefined` unless both databases keep a checkpoint. */
function checkpointIdOf(
  { replicationId }: Start,
  { checkpoint = true }: ReplicateOptions,
): string | undefined {
  return checkpoint === true ? replicationId : undefined;
}

/** A recreated local database has the same key, but lacks the checkpoint of the earlier pull. */
function keyOf({ local, remote }: ServerPair): string {
  return `${local.pouch.adapter} ${local.pouch.name} ${canonicalUrl(remote.pouch)}`;
}

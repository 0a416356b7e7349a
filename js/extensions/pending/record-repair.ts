// Makes documents stop being pending if the server has them, although the upload records do not say
// so. They may have been synced without the plugin, or the records may have been discarded, or
// written from the response of a stale replica. A push does not notice that, because its checkpoint
// is past those changes. Nothing is uploaded here.
import { StatsCollector } from '../../core/stats.ts';
import { startTimeout, type Timer } from '../../platform/timers.ts';
import { isLive, type ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { groupRevisions, leavesOf } from '../../protocol/revisions.ts';
import { scopeOf } from '../../protocol/scope.ts';
import type { Options } from '../../public-types.ts';
import { findMissing, standaloneContextOf } from '../../transfer/transfer.ts';
import { onAbort } from '../../util/async.ts';
import { compareLeaves } from './leaf-comparison.ts';
import { selectUnsaved } from './never-pending.ts';
import { UploadRecordView } from './record-view.ts';
import { missingIn, type UploadRecords, watermarkOf } from './records.ts';
import type { RemoteState } from './remote-state.ts';

/** The delays between two checks of whether a cluster has regained its write quorum. */
const QUORUM_BACKOFF = { initialMs: 10_000, maxMs: 600_000 };

export interface RecordRepairOptions {
  remoteState: RemoteState;
  pushOptions: ReplicateOptions;
  /** The plugin's options. */
  pluginOptions: Options;
  /** Is called when a cluster may have a quorum again, which {@link RecordRepair.run} checks. */
  onDue: () => void;
  /** Aborts all requests, and ends the backoff. */
  signal: AbortSignal;
}

export interface RepairRequest {
  /** The checkpoint from which the push has started. */
  checkpointSeq: number;
  /** The local sequence that the push has reached. */
  pushedSeq: number;
  /** Also compare the changes that `since` has skipped. The app may have set it to save that work. */
  comparesSkipped: boolean;
}

/** Lives as long as one call of `replicate()` or `sync()`. */
export class RecordRepair {
  readonly #options: RecordRepairOptions;
  readonly #scope: string;
  #canAdvanceWatermark = true;
  #hasComparedMissing = false;
  #quorumMisses = 0;
  #quorumBackoffs = 0;
  /** Set during a backoff. */
  #timer: Timer | undefined;

  constructor(options: RecordRepairOptions) {
    this.#options = options;
    this.#scope = scopeOf(options.pushOptions);
    onAbort(options.signal, () => clearTimeout(this.#timer));
  }

  /**
   * Call this when the push has caught up. Without anything to repair, it sends no request. Never
   * rejects.
   *
   * @returns False if documents may have stayed pending.
   */
  run(request: RepairRequest): Promise<boolean> {
    return this.#repair(request).catch((error: unknown) => {
      const { log } = this.#options.remoteState.local;
      log.warn('Comparing earlier changes failed; they stay pending', error);
      return false;
    });
  }

  async #repair({ checkpointSeq, pushedSeq, comparesSkipped }: RepairRequest): Promise<boolean> {
    const { remoteState, pushOptions } = this.#options;
    const recordStore = await remoteState.recordStore();
    const state = await recordStore.read();
    if (state.lacksQuorum && !(await this.#hasRegainedQuorum())) return false;
    await this.#compareMissingOnce(state);

    const watermark = watermarkOf(state, this.#scope);
    // PouchDB's own replicator records no denials, but its checkpoint has passed them. What the
    // server lacks may instead have been lost by it, or skipped by `since`.
    const mayBeLost = state.wasDiscarded && this.#scope in state.watermarks;
    const hasSince = pushOptions.since !== undefined;
    const deniedUpToSeq = mayBeLost || hasSince ? 0 : checkpointSeq;
    if (watermark < pushedSeq && (comparesSkipped || !hasSince))
      await this.#compareAfter(watermark, deniedUpToSeq);
    // Only the end of a one-shot replication depends on the result, and the list may be long.
    if (isLive(pushOptions)) return false;
    const missing = missingIn(await recordStore.read(), this.#scope);
    return missing.every(({ isDeniedDesignDoc }) => isDeniedDesignDoc);
  }

  async #hasRegainedQuorum(): Promise<boolean> {
    const { remoteState, signal } = this.#options;
    const { local, remote } = remoteState;
    // Just after a 202, a better response would probably come from another node.
    const isTooEarly = remote.quorumMissCount > this.#quorumMisses || this.#timer !== undefined;
    const onError = local.log.ignoreFailureOf('Checking the quorum');
    const hasQuorum = !isTooEarly && (await remoteState.resumeIfQuorum(signal).catch(onError));
    this.#quorumMisses = remote.quorumMissCount;
    if (hasQuorum) this.#quorumBackoffs = 0;
    else this.#startBackoff();
    return Boolean(hasQuorum);
  }

  /** The pull of a one-shot sync may have written changes that the push has not read. */
  async #compareAfter(from: number, deniedUpToSeq: number): Promise<void> {
    if (!this.#canAdvanceWatermark) return;
    const { remoteState, pushOptions: options, pluginOptions, signal } = this.#options;
    const range = { from, to: await remoteState.local.updateSeq() };
    const recordStore = await remoteState.recordStore();
    const records = await new UploadRecordView(recordStore, this.#scope).load();
    await compareLeaves({
      remoteState,
      direction: 'push',
      options,
      pluginOptions,
      signal,
      range,
      deniedUpToSeq,
      isConfirmed: (row) => leavesOf(row).every((leaf) => records.isOnServer(leaf, row.seq)),
    });
    // Do not repeat a comparison whose result cannot be stored.
    this.#canAdvanceWatermark = watermarkOf(await recordStore.read(), this.#scope) > from;
  }

  /** A stale replica may have reported revisions as missing. It does not cause a denial. */
  async #compareMissingOnce(state: UploadRecords): Promise<void> {
    if (this.#hasComparedMissing) return;
    this.#hasComparedMissing = true;
    const { remoteState, signal } = this.#options;
    const recordStore = await remoteState.recordStore();
    const doubtful = missingIn(state, this.#scope).filter(
      ({ isDenied, isDeniedDesignDoc }) => !isDenied && !isDeniedDesignDoc,
    );
    const unsaved = await selectUnsaved(remoteState.local, recordStore, doubtful);
    if (unsaved.length === 0) return;

    const { local, remote } = remoteState;
    const context = standaloneContextOf(local, remote, {
      stats: new StatsCollector(),
      log: local.log,
    });
    const unconfirmed = await findMissing(context, groupRevisions(unsaved), signal);
    await recordStore.record({ present: unsaved.filter((revision) => !unconfirmed.has(revision)) });
  }

  #startBackoff(): void {
    const { onDue, signal } = this.#options;
    if (this.#timer !== undefined || signal.aborted) return;
    const onTimeout = () => {
      this.#timer = undefined;
      onDue();
    };
    const { initialMs, maxMs } = QUORUM_BACKOFF;
    this.#timer = startTimeout(onTimeout, Math.min(initialMs * 2 ** this.#quorumBackoffs, maxMs));
    this.#quorumBackoffs += 1;
  }
}

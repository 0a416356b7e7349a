// Makes documents stop being pending if the server has them, although the upload records do not say
// so. They may have been synced without the plugin, or the records may have been discarded, or
// written from the response of a stale replica. A push does not notice that, because its checkpoint
// is past those changes. Nothing is uploaded here.
import { startTimeout, type Timer } from '../../platform/timers.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
import { unconfirmedLeaves } from '../../protocol/diff-result.js';
import { RevisionSet } from '../../protocol/revision-set.js';
import { leavesOf, toDocLeaves } from '../../protocol/revisions.js';
import { scopeOf } from '../../protocol/scope.js';
import type { RevisionRef } from '../../protocol/types.js';
import type { Options } from '../../public-types.js';
import { onAbort } from '../../util/async.js';
import { compareLeaves } from './leaf-comparison.js';
import { selectUnsaved } from './never-pending.js';
import { UploadRecordView } from './record-view.js';
import { missingIn, watermarkOf } from './records.js';
import type { RemoteState } from './remote-state.js';

/** The delays after a repair that has left documents pending. Denied ones always stay so. */
const BACKOFF = { initialMs: 10_000, maxMs: 600_000 };

/**
 * The number of missing revisions that are compared again at first, from the newest. The others only
 * follow if the server has one of them, so that documents which stay pending cost little.
 */
const SAMPLE_REVISIONS = 20;

export interface RecordRepairOptions {
  remoteState: RemoteState;
  pushOptions: ReplicateOptions;
  /** The plugin's options. */
  pluginOptions: Options;
  /** Is called when a backoff has ended, so that {@link RecordRepair.run} is worth another call. */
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

export class RecordRepair {
  readonly #options: RecordRepairOptions;
  readonly #scope: string;
  #canAdvanceWatermark = true;
  #quorumMisses = 0;
  #incompleteRuns = 0;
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
   * @returns False if documents have stayed pending.
   */
  async run(request: RepairRequest): Promise<boolean> {
    const { log } = this.#options.remoteState.local;
    const isComplete = await this.#repair(request).catch((error: unknown) => {
      log.warn('Comparing earlier changes failed; they stay pending', error);
      return false;
    });
    if (isComplete) this.#incompleteRuns = 0;
    else this.#startBackoff();
    return isComplete;
  }

  get #isBackingOff(): boolean {
    return this.#timer !== undefined;
  }

  /** Returns false if a later run may find more documents on the server. */
  async #repair({ checkpointSeq, pushedSeq, comparesSkipped }: RepairRequest): Promise<boolean> {
    const { remoteState, pushOptions } = this.#options;
    const recordStore = await remoteState.recordStore();
    const state = await recordStore.read();
    if (state.lacksQuorum && !(await this.#hasRegainedQuorum())) return false;

    const watermark = watermarkOf(state, this.#scope);
    // PouchDB's own replicator records no denials, but its checkpoint has passed them. What the
    // server lacks may instead have been lost by it, or skipped by `since`.
    const mayBeLost = state.wasDiscarded && this.#scope in state.watermarks;
    const hasSince = pushOptions.since !== undefined;
    const deniedUpToSeq = mayBeLost || hasSince ? 0 : checkpointSeq;
    if (watermark < pushedSeq && (comparesSkipped || !hasSince))
      await this.#compareAfter(watermark, deniedUpToSeq);
    return this.#compareMissing();
  }

  async #hasRegainedQuorum(): Promise<boolean> {
    const { remoteState, signal } = this.#options;
    // Just after a 202, a better response would probably come from another node.
    const isRecent = remoteState.remote.quorumMissCount > this.#quorumMisses;
    const hasQuorum =
      !isRecent && !this.#isBackingOff && (await remoteState.resumeIfQuorum(signal));
    this.#quorumMisses = remoteState.remote.quorumMissCount;
    return hasQuorum;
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

  /** Returns false if unsaved work may still be recorded as missing. */
  async #compareMissing(): Promise<boolean> {
    const recordStore = await this.#options.remoteState.recordStore();
    const state = await recordStore.read();
    if (state.missing.size === 0) return true;
    if (this.#isBackingOff) return false;

    const recorded = missingIn(state, this.#scope).filter((record) => !record.isDeniedDesignDoc);
    // Unlike the result of a comparison, a denial is not caused by a stale replica.
    const doubtful = recorded.filter(({ isDenied }) => !isDenied);
    const sample = await this.#compareAgain(doubtful.slice(-SAMPLE_REVISIONS));
    if (sample.missingCount > 0 && sample.presentCount === 0) return false;
    const others = await this.#compareAgain(doubtful.slice(0, -SAMPLE_REVISIONS));
    return doubtful.length === recorded.length && sample.missingCount + others.missingCount === 0;
  }

  /** Records which of these revisions the server has. Only unsaved work is compared and counted. */
  async #compareAgain(
    revisions: RevisionRef[],
  ): Promise<{ presentCount: number; missingCount: number }> {
    const { remoteState, signal } = this.#options;
    const recordStore = await remoteState.recordStore();
    const unsaved = await selectUnsaved(remoteState.local, recordStore, revisions);
    if (unsaved.length === 0) return { presentCount: 0, missingCount: 0 };

    const rows = unsaved.map(toDocLeaves);
    const diff = await remoteState.remote.createDiff()(rows, signal);
    const unconfirmed = new RevisionSet(unconfirmedLeaves(rows, diff));
    const present = unsaved.filter((revision) => !unconfirmed.has(revision));
    await recordStore.record({ present });
    return { presentCount: present.length, missingCount: unsaved.length - present.length };
  }

  #startBackoff(): void {
    const { onDue, signal } = this.#options;
    if (this.#isBackingOff || signal.aborted) return;
    this.#incompleteRuns += 1;
    const onTimeout = () => {
      this.#timer = undefined;
      onDue();
    };
    const delayMs = Math.min(BACKOFF.initialMs * 2 ** (this.#incompleteRuns - 1), BACKOFF.maxMs);
    this.#timer = startTimeout(onTimeout, delayMs);
  }
}

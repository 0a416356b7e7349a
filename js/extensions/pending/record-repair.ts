// Makes documents stop being pending if the server has them, although the upload records do not say
// so. The records may have been discarded, or written from the response of a stale replica. A push
// does not notice that, because its checkpoint is past those changes. Nothing is uploaded here.
import { startTimeout, type Timer } from '../../platform/timers.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
import { unconfirmedLeaves } from '../../protocol/diff-result.js';
import { RevisionSet } from '../../protocol/revision-set.js';
import { toDocLeaves } from '../../protocol/revisions.js';
import { scopeOf } from '../../protocol/scope.js';
import type { Options } from '../../public-types.js';
import { onAbort } from '../../util/async.js';
import { compareLeaves } from './leaf-comparison.js';
import { selectUnsaved } from './never-pending.js';
import { missingIn, watermarkOf } from './records.js';
import type { RemoteState } from './remote-state.js';

/** The delays after a repair that has left documents pending. Denied ones always stay so. */
const BACKOFF = { initialMs: 10_000, maxMs: 600_000 };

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
  /**
   * Also compare the changes that were never recorded, because `since` has skipped them or
   * PouchDB's own replicator has pushed them before the plugin was installed.
   */
  comparesAll: boolean;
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
  async #repair({ checkpointSeq, pushedSeq, comparesAll }: RepairRequest): Promise<boolean> {
    const { remoteState, pushOptions } = this.#options;
    const recordStore = await remoteState.recordStore();
    const state = await recordStore.read();
    if (state.lacksQuorum && !(await this.#hasRegainedQuorum())) return false;

    const watermark = watermarkOf(state, this.#scope);
    const wasRecorded = this.#scope in state.watermarks && pushOptions.since === undefined;
    const needsComparison = comparesAll || wasRecorded;
    // PouchDB's own replicator records no denials, but its checkpoint has passed them.
    const deniedUpToSeq = !wasRecorded && pushOptions.since === undefined ? checkpointSeq : 0;
    if (needsComparison && watermark < pushedSeq)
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
    await compareLeaves({
      remoteState,
      direction: 'push',
      options,
      pluginOptions,
      signal,
      range,
      deniedUpToSeq,
    });
    // Do not repeat a comparison whose result cannot be stored.
    const recordStore = await remoteState.recordStore();
    this.#canAdvanceWatermark = watermarkOf(await recordStore.read(), this.#scope) > from;
  }

  /** Returns whether no unsaved work is recorded as missing any more. */
  async #compareMissing(): Promise<boolean> {
    const { remoteState, signal } = this.#options;
    const recordStore = await remoteState.recordStore();
    const recorded = missingIn(await recordStore.read(), this.#scope);
    const missing = await selectUnsaved(remoteState.local, recordStore, recorded);
    if (missing.length === 0) return true;
    if (this.#isBackingOff) return false;

    const rows = missing.map(toDocLeaves);
    const diff = await remoteState.remote.createDiff()(rows, signal);
    const unconfirmed = new RevisionSet(unconfirmedLeaves(rows, diff));
    const present = missing.filter((revision) => !unconfirmed.has(revision));
    await recordStore.record({ present });
    return present.length === missing.length;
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

// Limits how far the backlog of a push is read ahead. The checkpoint only moves between batches, so
// an app that is closed loses the diffs of all unfinished ones. On a slow uplink, it could spend
// each visit on repeating them.
import { BUILTIN_BATCH_SIZE } from '../core/options.ts';
import type { Target } from '../databases/target.ts';
import type { DiffResult } from '../protocol/diff-result.ts';

/** The time that a batch may spend on transferring data. It is a fraction of a short visit. */
const WINDOW_MS = 3_000;

/** The diff's share of the bytes that the upload of a small document takes in total. */
const DIFF_SHARE = 1 / 3;

export class PushWindow {
  readonly #target: Target;
  #maxChanges = Infinity;
  #unfinishedCount = 0;

  constructor(target: Target) {
    this.#target = target;
  }

  /**
   * The limit for a batch, and for the changes that wait behind it. It is a multiple of PouchDB's
   * batch, so that no write of the app is divided where PouchDB would keep it together.
   */
  get maxChanges(): number {
    return this.#maxChanges;
  }

  /** Measures a batch, together with the earlier ones that it has to wait for. */
  async measure(
    changeCount: number,
    diff: Promise<DiffResult>,
    finished: Promise<void>,
  ): Promise<void> {
    if (changeCount < BUILTIN_BATCH_SIZE) return;
    this.#unfinishedCount += changeCount;
    const measuredCount = this.#unfinishedCount;
    const startedAt = performance.now();
    await finished;
    this.#unfinishedCount -= changeCount;
    const { missing } = await diff;
    const latencyMs = (missing.isEmpty ? 1 : 2) * (this.#target.roundTripMs ?? 0);
    const transferMs = Math.max(0, performance.now() - startedAt - latencyMs);
    // The next changes may all be missing, even if an interrupted call has uploaded these.
    const workShare = Math.max(missing.documentCount / changeCount, DIFF_SHARE);
    const fittingCount = (measuredCount * workShare * WINDOW_MS) / transferMs;
    const batchCount = Math.max(1, Math.floor(fittingCount / BUILTIN_BATCH_SIZE));
    this.#maxChanges = batchCount * BUILTIN_BATCH_SIZE;
  }
}

// Compares all leaves of a source with a target, regardless of checkpoints.
import { readsOf } from '../fetcher/pouch-fetcher.js';
import { isDenial } from '../errors.js';
import { Pipeline } from '../pipeline/pipeline.js';
import { RetryQueue } from '../pipeline/retry-queue.js';
import { Target } from '../pipeline/writer.js';
import { hasDescendant } from '../protocol/revisions.js';
import { Stats } from '../stats.js';
import { PushTracker, unconfirmedLeaves } from './push-tracker.js';

/** An app that writes without a pause would keep a comparison from ever reaching the end of the local feed. */
const MAX_TAIL_READS = 10;

/**
 * @typedef {import('./remote-state.js').RemoteState} RemoteState
 * @typedef {import('../protocol/revisions.js').Revision} Revision
 *
 * @typedef {object} Params
 * @property {RemoteState} remoteState whose ledger receives the findings
 * @property {'push' | 'pull'} direction
 * @property {any} options of a replication: its filter
 * @property {import('../options.js').Options} chosen the plugin's options
 * @property {AbortSignal} signal
 * @property {{ from: number, to: number }} [range] of local sequences, for a push
 * @property {boolean} [repair] transfer what is missing
 * @property {(batch: { rows: any[], missing: Revision[], pending: number | null }) => void} [onBatch]
 */

export class LeafComparison {
  #params;
  #place;
  #target;
  #retryQueue = new RetryQueue(false);
  #tracker;
  #pipeline;

  /** @param {Params} params */
  constructor(params) {
    const { remoteState, direction, chosen, range, repair } = params;
    const { local, remote } = remoteState;
    const [source, target] = direction === 'push' ? [local, remote] : [remote, local];
    const options = { ...params.options, live: false, continuous: false, batch_size: undefined };
    const since = range?.from ?? 0;
    this.#params = params;
    this.#place = { source, target, options, chosen, stats: new Stats(), progress() {} };
    this.#target = new Target(this.#place);
    this.#tracker = direction === 'push' ? new PushTracker(remoteState, options, since) : undefined;
    const parts = { target: this.#target, retryQueue: this.#retryQueue, reads: readsOf(source) };
    const maxTailReads = direction === 'push' ? MAX_TAIL_READS : Infinity;
    this.#pipeline = new Pipeline(this.#place, since, parts, { diffOnly: !repair, maxTailReads });
  }

  /**
   * @returns {Promise<{ isTruncated: boolean }>} `isTruncated`: the latest local changes were not compared
   * @throws if a database fails, or the signal aborts
   */
  async run() {
    const {
      signal,
      range,
      remoteState: { local },
      onBatch,
    } = this.#params;
    const stop = () => this.#pipeline.stop();
    signal.addEventListener('abort', stop);
    try {
      // Once another tab may have written at earlier sequences, the rest of the pass cannot advance the watermark.
      let isOrdered = (await local.final(0)) !== undefined;
      for (;;) {
        if (signal.aborted) throw new Error('cancelled');
        const page = await this.#pipeline.read();
        const lastSeq = range ? Math.min(page.last_seq, range.to) : page.last_seq;
        const rows = range ? page.rows.filter(({ seq }) => seq <= range.to) : page.rows;
        const stableSeq = this.#tracker && (await local.final(lastSeq));
        isOrdered &&= stableSeq !== undefined;
        const missing = await this.#compareBatch(rows, isOrdered ? stableSeq : undefined);
        onBatch?.({ rows, missing, pending: page.end ? 0 : (page.pending ?? null) });
        if (page.end || lastSeq === range?.to) return { isTruncated: Boolean(page.isTruncated) };
        // What is still missing is reported, not retried.
        this.#retryQueue.clear();
        await this.#pipeline.finish();
      }
    } finally {
      signal.removeEventListener('abort', stop);
      stop();
    }
  }

  /** @param {any[]} rows @param {number | undefined} stableSeq @returns {Promise<Revision[]>} what the target lacks */
  async #compareBatch(rows, stableSeq) {
    const compared = await this.#pipeline.diff();
    await this.#tracker?.compared(rows, compared);
    await this.#tracker?.advance(rows, stableSeq);
    const ids = new Set(unconfirmedLeaves(rows, compared).map(({ id }) => id));
    if (ids.size === 0) return [];
    if (this.#params.repair) await this.#transfer();

    // Ask again even without a repair: a running sync may have uploaded some before they were recorded as missing.
    const remainingRows = rows.filter(({ id }) => ids.has(id));
    const recheck = await this.#target.missing(remainingRows, this.#pipeline.signal);
    const missing = unconfirmedLeaves(remainingRows, recheck);
    if (!this.#tracker) return this.#withoutAncestors(missing);
    await this.#tracker.recordArrivals(remainingRows, missing);
    return missing;
  }

  async #transfer() {
    for (let hasMore = true; hasMore;) {
      const { docs, more } = await this.#pipeline.fetch();
      hasMore = more;
      if (docs.length === 0) continue;
      const { failure, results } = await this.#pipeline.write(docs);
      const isRejection = isDenial(failure) || results.includes(failure);
      if (failure && !isRejection) throw failure;
    }
  }

  /** PouchDB's `revsDiff` also lists ancestors whose bodies were compacted away. @param {Revision[]} revisions */
  async #withoutAncestors(revisions) {
    const isAncestor = await Promise.all(
      revisions.map((revision) => hasDescendant(this.#place.target.handle, revision)),
    );
    return revisions.filter((_, index) => !isAncestor[index]);
  }
}

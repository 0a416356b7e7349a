// Revisions that could not be read or written while others could. They are retried at the end of the
// feed and by later attempts. The checkpoint does not advance while the queue has entries.
import { leavesOf, revisionKey, rowOf } from '../protocol/revisions.js';

/** How long a revision must be reported missing before it is skipped. A replica that is starting reports everything as missing. */
const MISSING_GRACE_MS = 4_000;
const FIRST_BACKOFF_MS = 4_000;
const MAX_BACKOFF_MS = 60_000;

/**
 * @typedef {import('../protocol/revisions.js').Revision} Revision
 *
 * @typedef {object} Entry times are on the clock of `performance`
 * @property {Revision} revision
 * @property {any} seq of the change that listed it
 * @property {any} error undefined if the source reports the revision as missing
 * @property {number | undefined} missingSince
 * @property {number} dueAt
 * @property {number} backoffMs
 * @property {boolean} wasTried in the current attempt
 */

/** Lives as long as the replication, across its attempts. */
export class RetryQueue {
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  /** Keys of the entries that the current batch retries. @type {Set<string>} */
  #inBatch = new Set();
  /** @type {{ seq: any, fingerprint: string } | undefined} */
  #resumePoint;
  #retriesInBackground;

  /** @param {boolean} retriesInBackground if false, each attempt tries a failing revision once, and then fails */
  constructor(retriesInBackground) {
    this.#retriesInBackground = retriesInBackground;
  }

  get isEmpty() {
    return this.#entries.size === 0;
  }

  /** The error of the first entry that has one. */
  get error() {
    return [...this.#entries.values()].find(({ error }) => error)?.error;
  }

  /** @param {Revision} revision @param {any} seq @param {any} error */
  addFailed(revision, seq, error) {
    const previousMs = this.#entries.get(revisionKey(revision))?.backoffMs;
    const backoffMs = previousMs ? Math.min(previousMs * 2, MAX_BACKOFF_MS) : FIRST_BACKOFF_MS;
    const dueAt = performance.now() + (this.#retriesInBackground ? backoffMs : 0);
    this.#add({ revision, seq, error, missingSince: undefined, dueAt, backoffMs, wasTried: true });
  }

  /**
   * @param {Revision} revision @param {any} seq
   * @returns {'queued' | 'skipped'} `skipped` once it has been missing for the whole grace period
   */
  addMissing(revision, seq) {
    const now = performance.now();
    const previous = this.#entries.get(revisionKey(revision))?.missingSince;
    const missingSince = previous ?? now;
    if (now - missingSince >= MISSING_GRACE_MS) return 'skipped';
    const dueAt = previous === undefined ? now : missingSince + MISSING_GRACE_MS;
    this.#add({
      revision,
      seq,
      error: undefined,
      missingSince,
      dueAt,
      backoffMs: 0,
      wasTried: true,
    });
    return 'queued';
  }

  /** @param {Entry} entry */
  #add(entry) {
    const key = revisionKey(entry.revision);
    this.#inBatch.delete(key);
    this.#entries.set(key, entry);
  }

  /**
   * @returns {{ rows: any[], waitMs: number }} feed rows to retry now; if there are none, the time until there are
   * @throws the error of an entry, if the current attempt has no tries left
   */
  due() {
    const eligible = [...this.#entries.values()].filter(
      ({ error, wasTried }) => !error || !wasTried || this.#retriesInBackground,
    );
    if (eligible.length === 0) throw this.error;
    const now = performance.now();
    const rows = eligible
      .filter(({ dueAt }) => dueAt <= now)
      .map(({ revision, seq }) => ({ ...rowOf(revision), seq }));
    const nextDueAt = eligible.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), Infinity);
    return { rows, waitMs: Math.ceil(nextDueAt - now) };
  }

  /** Ends the backoff of every entry. */
  retryNow() {
    for (const entry of this.#entries.values()) entry.dueAt = 0;
  }

  /** @param {any[]} rows */
  startBatch(rows) {
    this.#inBatch = new Set(this.isEmpty ? [] : rows.flatMap(leavesOf).map(revisionKey));
  }

  /** Removes the revisions that the batch tried and did not add again. */
  finishBatch() {
    for (const key of this.#inBatch) this.#remove(key);
    this.#inBatch.clear();
  }

  /**
   * Removes queued revisions of these rows' documents if a descendant has replaced them.
   * @param {any[]} rows
   * @param {(revision: Revision) => Promise<boolean>} isSuperseded
   */
  async removeSuperseded(rows, isSuperseded) {
    const ids = new Set(rows.map(({ id }) => id));
    for (const [key, { revision }] of this.#entries) {
      if (ids.has(revision.id) && (await isSuperseded(revision))) this.#remove(key);
    }
  }

  /** @param {string} key */
  #remove(key) {
    this.#entries.delete(key);
    if (this.isEmpty) this.#resumePoint = undefined;
  }

  /**
   * Records that everything up to `seq` is written or queued, so that the next attempt need not read it again.
   * @param {any} seq
   * @param {string | undefined} fingerprint of the checkpoints that were written afterwards
   */
  setResumePoint(seq, fingerprint) {
    this.#resumePoint = fingerprint && !this.isEmpty ? { seq, fingerprint } : undefined;
  }

  /**
   * Starts an attempt. If the checkpoints have changed, a database may have been restored: the queue is
   * cleared, and the feed has to be read from the checkpoint.
   * @param {string | undefined} fingerprint of the checkpoints as they are now
   * @returns {any} the sequence to resume at, or undefined
   */
  resume(fingerprint) {
    if (!fingerprint || this.#resumePoint?.fingerprint !== fingerprint) this.clear();
    for (const entry of this.#entries.values()) entry.wasTried = false;
    return this.#resumePoint?.seq;
  }

  clear() {
    this.#entries.clear();
    this.#inBatch.clear();
    this.#resumePoint = undefined;
  }
}

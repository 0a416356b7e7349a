// Writes a replication's position to both databases, in the background. A checkpoint may lag behind the
// documents, but is never ahead of them. Each write also checks that the database was not restored.
import { WentBack } from '../errors.js';
import { pause } from '../util/async.js';
import { withRetries } from '../http/retry.js';
import { CheckpointLog, entriesOf, FRESH_MS, isEarlier, RollbackError } from './checkpoint-log.js';

/** Minimum time between two checkpoints of a bulk transfer. */
const INTERVAL_MS = 1_000;
/** Lets the last batches of a short transfer share one checkpoint. */
const MIN_DELAY_MS = 200;
/** Of the revisions that needed no upload, one in so many is checked. Half a batch of PouchDB's. */
const SAMPLE_INTERVAL = 50;
/** As in PouchDB's `_revs_diff` requests. */
const SAMPLES_PER_REQUEST = 100;
/**
 * More rollbacks in a row mean that reads are stale, for example because of a cache. Checkpoints are then
 * written regardless, as PouchDB always does, until a check passes again.
 */
const MAX_CONSECUTIVE_ROLLBACKS = 2;

/**
 * @typedef {import('../database/database.js').Database} Database
 * @typedef {{ last_seq: any, writes_ahead?: number }} Position
 * @typedef {{ id: string, rev: string, uploadedAt?: number }} Sample a revision that the target was
 *   known to have. `uploadedAt` is absent if it needed no upload
 *
 * @typedef {object} Scheduled
 * @property {number} dueAt on the clock of `performance`
 * @property {boolean} [isAwaited] the replication waits for the write
 * @property {(fingerprint: string | undefined) => void} [onWritten]
 */

/** The last writes of ended replications, by replication id. @type {Map<string, Promise<void>>} */
const ending = new Map();

/** Waits until an earlier replication with this id has written its last checkpoint. @param {string} id */
export function untilEnded(id) {
  return ending.get(id);
}

/** Whether a value of `since` stands for the end of the feed, wherever that is. @param {any} seq */
export function isRelativeSeq(seq) {
  return seq === 'now' || seq === 'latest';
}

/** The checkpoints of one attempt, which has a session of its own. */
export class Checkpoints {
  #params;
  #source;
  #target;
  #closed = new AbortController();
  #isSourceReadOnly = false;
  /** @type {any} */
  #sourceError;
  /** @type {Position} */
  #position = { last_seq: 0 };
  /** Both documents have the position, or are going to. */
  #isPositionSaved = false;
  /** The position being written is the option `since`, which may be ahead of the documents. */
  #isOverwriting = false;
  /** Of the uploads that no checkpoint covers yet. @type {Sample[]} */
  #samples = [];
  /** @type {Scheduled | undefined} */
  #scheduled;
  #lastWriteAt = -Infinity;
  /** Once rejected it stays rejected, so nothing is written after a failed check. @type {Promise<void> | undefined} */
  #writing;
  #reschedule = () => {};

  /**
   * @param {object} params
   * @param {Database} params.source
   * @param {Database} params.target
   * @param {string} params.id of the replication
   * @param {boolean | 'source' | 'target' | undefined} params.checkpoint PouchDB's option
   * @param {Map<Database | 'samples', number>} params.rollbacks consecutive ones by the check that failed, counted across attempts
   * @param {(samples: Sample[]) => Promise<boolean>} params.targetLacks whether the target lacks any of them
   * @param {(error: any) => void} params.onError called if a write fails
   */
  constructor(params) {
    this.#params = params;
    const { source, target, id, checkpoint } = params;
    const session = `${Date.now().toString(36)}-${Math.random().toString(36).slice(2)}`;
    const { signal } = this.#closed;
    this.#source =
      checkpoint === false || checkpoint === 'target'
        ? undefined
        : new CheckpointLog(source, id, session, signal);
    this.#target =
      checkpoint === false || checkpoint === 'source'
        ? undefined
        : new CheckpointLog(target, id, session, signal);
  }

  get isWriting() {
    return this.#writing !== undefined;
  }

  /** Why the checkpoint of a local source could not be written, if it could not. */
  get sourceError() {
    return this.#sourceError;
  }

  /** Identifies the state of the documents. Undefined if one that is in use has no session. */
  get fingerprint() {
    const logs = this.#isSourceReadOnly ? [this.#target] : [this.#source, this.#target];
    const newest = logs.filter((log) => log !== undefined).map(({ last }) => entriesOf(last)[0]);
    if (newest.length === 0 || !newest.every(Boolean)) return undefined;
    return JSON.stringify(
      newest.map((entry) => [entry.session_id, entry.last_seq, entry.writes_ahead]),
    );
  }

  /**
   * @returns {Promise<{ since: any, sharesSession: boolean, isSourceAhead: boolean, isTargetAhead: boolean }>} `since` is
   *   what both databases have reached, or 0. If one document is ahead of it, the other database may have been restored
   */
  async read() {
    await untilEnded(this.#params.id);
    const sourceRead = this.#source?.read();
    sourceRead?.catch(() => {});
    const targetDoc = await this.#target?.read();
    // A first pull need not wait for the server's document.
    const isFirstPull = this.#target && !targetDoc && this.#params.source.isRemote;
    const sourceDoc = isFirstPull ? undefined : await sourceRead;
    const commonSeq = await this.#commonSeq(sourceDoc, targetDoc);
    // PouchDB stores `since: 'now'` as it is, until its first batch. Resuming there would skip everything written since.
    const since = !commonSeq || isRelativeSeq(commonSeq) ? 0 : commonSeq;
    this.#position = { last_seq: since };
    const docs = [sourceDoc, targetDoc];
    this.#isPositionSaved = since !== 0 && docs.every((doc) => !doc || doc.last_seq === since);
    const [isSourceAhead, isTargetAhead] = docs.map(
      (doc) => Boolean(doc) && isEarlier(this.#position, doc),
    );
    return {
      since,
      sharesSession: sharedEntry(sourceDoc, targetDoc) !== undefined,
      isSourceAhead,
      isTargetAhead,
    };
  }

  /** @param {any} sourceDoc @param {any} targetDoc */
  async #commonSeq(sourceDoc, targetDoc) {
    if (!this.#target) return sourceDoc?.last_seq;
    if (!targetDoc?.last_seq) return 0;
    // Either the source has lost its document, or it is read-only. A write tells which.
    if (!sourceDoc) await this.#writeSource({ last_seq: 0 });
    if (!this.#source || this.#isSourceReadOnly) return targetDoc.last_seq;
    if (!sourceDoc || sourceDoc.version !== targetDoc.version) return 0;
    // Checkpoints of very old PouchDB versions have no session.
    if (!sourceDoc.session_id && !targetDoc.session_id)
      return sourceDoc.last_seq === targetDoc.last_seq ? sourceDoc.last_seq : 0;
    return sharedEntry(sourceDoc, targetDoc)?.last_seq;
  }

  /**
   * The next checkpoint checks that a server still has these.
   * @param {Sample[]} samples one revision of each upload, and all that were diffed or pulled ahead of time
   */
  addSamples(samples) {
    if (!this.#target?.db.isRemote) return;
    for (const sample of samples) this.#samples.push(sample);
  }

  /**
   * Schedules a checkpoint.
   * @param {any} seq everything up to here is confirmed
   * @param {boolean} [isUrgent] ignore the minimum interval
   */
  save(seq, isUrgent = false) {
    if (this.#closed.signal.aborted) return;
    if (seq === this.#position.last_seq && this.#isPositionSaved) return;
    this.#position = { last_seq: seq };
    const dueAt = Math.max(performance.now() + MIN_DELAY_MS, this.#lastWriteAt + INTERVAL_MS);
    this.#schedule({ dueAt: isUrgent ? 0 : dueAt });
  }

  /**
   * Replaces the stored position, for the option `since`. Call this before `read()`.
   * @param {any} seq
   * @throws {WentBack} if conflicts prevented the write, so that `read()` would return the old position
   */
  async overwrite(seq) {
    if (!this.#isEnabled) return;
    this.#isOverwriting = true;
    this.save(seq);
    await this.flush();
    this.#isOverwriting = false;
    if (!this.#isPositionSaved)
      throw new WentBack(
        'The checkpoint for `since` could not be written because of repeated conflicts',
      );
  }

  /**
   * Schedules a change of both documents that leaves `last_seq` as it is, so that a later restore is noticed.
   * @param {boolean} isUrgent @param {Scheduled['onWritten']} [onWritten]
   */
  touch(isUrgent, onWritten) {
    const { last_seq, writes_ahead = 0 } = this.#position;
    this.#position = { last_seq, writes_ahead: writes_ahead + 1 };
    this.#schedule({ dueAt: isUrgent ? 0 : performance.now() + INTERVAL_MS, onWritten });
  }

  /**
   * Checks in the background that the source still has its last checkpoint, and calls `onError` if not.
   * PouchDB reads the checkpoints again after every failure of its feed, and so detects a restore while idle.
   */
  checkSource() {
    const source = this.#source;
    const expected = source?.last;
    if (!expected) return;
    source
      .reread()
      .then((found) => {
        // A write in the meantime has made the same check, and `found` may predate it.
        if (source.last === expected && !this.#closed.signal.aborted)
          this.#checkDocument(source, found);
      })
      .catch(this.#params.onError);
  }

  /** Writes what is scheduled now, and waits for it. @throws the error of a failed write */
  async flush() {
    if (this.#scheduled) Object.assign(this.#scheduled, { dueAt: 0, isAwaited: true });
    this.#reschedule();
    await this.#writing;
  }

  /** Waits until a checkpoint covers the uploads so far. @throws the error of a failed write */
  async flushUploads() {
    if (this.#samples.length > 0) await this.flush();
  }

  /** Writes what is scheduled, without retries, and accepts nothing further. Never rejects. */
  close() {
    const { id } = this.#params;
    this.#closed.abort();
    const done = Promise.all([ending.get(id), this.flush().catch(() => {})]).then(() => {
      if (ending.get(id) === done) ending.delete(id);
    });
    ending.set(id, done);
    return done;
  }

  /** False after `close()`, and with `checkpoint: false`. */
  get #isEnabled() {
    return !this.#closed.signal.aborted && Boolean(this.#source || this.#target);
  }

  /** @param {Scheduled} scheduled */
  #schedule(scheduled) {
    if (!this.#isEnabled) return;
    this.#isPositionSaved = true;
    if (this.#scheduled) {
      this.#scheduled.dueAt = Math.min(this.#scheduled.dueAt, scheduled.dueAt);
      this.#scheduled.onWritten = scheduled.onWritten;
      this.#reschedule();
      return;
    }
    this.#scheduled = scheduled;
    const earlierWrites = Promise.all([this.#writing, ending.get(this.#params.id)]);
    const writing = earlierWrites
      .then(() => this.#write(scheduled))
      .then(() => {
        if (this.#writing === writing) this.#writing = undefined;
      });
    this.#writing = writing;
    writing.catch(this.#params.onError);
  }

  /** @param {Scheduled} scheduled */
  async #write(scheduled) {
    while (scheduled.dueAt > performance.now()) {
      await pause(scheduled.dueAt - performance.now(), (wake) => {
        this.#reschedule = wake;
      });
    }
    this.#scheduled = undefined;
    this.#lastWriteAt = performance.now();
    const position = this.#position;
    const samples = [...this.#samples];
    // The target comes first, so that the source's document is only ahead after a restore.
    const isTargetWritten = await this.#writeTarget(position, samples, scheduled);
    this.#samples.splice(0, samples.length);
    if (!isTargetWritten) {
      this.#isPositionSaved = false;
      return;
    }
    await this.#writeSource(position);
    scheduled.onWritten?.(this.fingerprint);
    const { rollbacks } = this.#params;
    for (const log of [this.#target, this.#source]) {
      if (log && rollbacks.has(log.db) && (await log.readsOwnWrite())) rollbacks.delete(log.db);
    }
  }

  /**
   * The checkpoint document does not show a restore of a backup taken after the last checkpoint, nor one
   * between its read and its write. The samples do. Replications resume at the earlier checkpoint, so if
   * the source keeps one, they can be checked after the target's is written.
   * @param {Position} position @param {Sample[]} samples @param {Scheduled} scheduled
   * @returns {Promise<boolean>} false if the target keeps a checkpoint, and conflicts prevented the write
   */
  async #writeTarget(position, samples, { dueAt, isAwaited }) {
    const target = this.#target;
    if (!target) return true;
    const hasLocalCheckpoint = this.#source && !this.#source.db.isRemote && !this.#isSourceReadOnly;
    let isTrusted = !position.writes_ahead && this.#isSingleEdit(samples, dueAt === 0);
    /** @type {Promise<void> | undefined} */
    let earlyCheck;
    const isWritten = await target.write(
      position,
      async (found, isRetry) => {
        this.#checkDocument(target, found);
        isTrusted &&= !isRetry && this.#samples.length === 1;
        if (isTrusted || (hasLocalCheckpoint && !isAwaited)) return;
        // Alongside the write, which saves the waiting replication a round trip.
        earlyCheck = this.#checkSamples(samples);
        earlyCheck.catch(() => {});
        if (!hasLocalCheckpoint) await earlyCheck;
      },
      { competesWithUploads: !isAwaited },
    );
    if (!isTrusted) await (earlyCheck ?? this.#checkSamples(samples));
    return isWritten;
  }

  /**
   * One change that the checkpoint follows promptly is not worth another request.
   * @param {Sample[]} samples @param {boolean} isImmediate
   */
  #isSingleEdit(samples, isImmediate) {
    if (samples.length !== 1) return false;
    const [{ uploadedAt }] = samples;
    return uploadedAt === undefined
      ? !this.#hasTargetFailed
      : isImmediate && performance.now() - uploadedAt < FRESH_MS;
  }

  /** A restore usually comes with an outage, which retries hide. */
  get #hasTargetFailed() {
    const { target } = this.#params;
    return target.isRemote && target.transport.hasFailed;
  }

  /** @param {Position} position */
  async #writeSource(position) {
    const source = this.#source;
    if (!source || this.#isSourceReadOnly) return;
    try {
      const isWritten = await source.write(position, (found) => this.#checkDocument(source, found));
      if (!isWritten) this.#isPositionSaved = false;
      this.#sourceError = undefined;
    } catch (/** @type {any} */ error) {
      if (error instanceof WentBack) throw error;
      if (Math.floor(error.status / 100) === 4)
        this.#isSourceReadOnly = error.status !== 429 && error.status !== 408;
      else if (source.db.isRemote) throw error;
      // A full disk must not stop a push. It is reported at the end.
      else this.#sourceError = error;
    }
  }

  /** @param {Sample[]} samples @throws {RollbackError} if the target has lost one */
  async #checkSamples(samples) {
    if (samples.length === 0) return;
    const { target, rollbacks, targetLacks } = this.#params;
    const uploaded = samples.filter(({ uploadedAt }) => uploadedAt !== undefined);
    const presentNewestFirst = samples
      .filter(({ uploadedAt }) => uploadedAt === undefined)
      .reverse();
    const interval = this.#hasTargetFailed ? 1 : SAMPLE_INTERVAL;
    const queue = [...uploaded, ...presentNewestFirst.filter((_, index) => index % interval === 0)];
    let lacksSamples = false;
    while (queue.length > 0 && !lacksSamples) {
      const batch = queue.splice(0, SAMPLES_PER_REQUEST);
      lacksSamples = await withRetries(() => targetLacks(batch), this.#closed.signal, {
        competesWithUploads: true,
      });
    }
    if (!lacksSamples) rollbacks.delete('samples');
    else if (this.#countRollback('samples')) throw new RollbackError(target);
  }

  /**
   * @param {CheckpointLog} log @param {any} found its document as it is now
   * @throws {WentBack} if the database may have lost writes that the new checkpoint would cover, or if
   *   the checkpoint would skip changes on behalf of a replication that has ended
   */
  #checkDocument(log, found) {
    if (this.#isOverwriting && this.#closed.signal.aborted)
      throw new WentBack('The replication ended before `since` was stored');
    if (!log.isBehind(found) || !this.#countRollback(log.db)) return;
    throw log.isConcurrent(found)
      ? new WentBack('Another replication overwrote the checkpoint')
      : new RollbackError(log.db);
  }

  /** @param {Database | 'samples'} check @returns {boolean} whether the check is still credible */
  #countRollback(check) {
    const { rollbacks } = this.#params;
    const count = (rollbacks.get(check) ?? 0) + 1;
    rollbacks.set(check, count);
    return count <= MAX_CONSECUTIVE_ROLLBACKS;
  }
}

/** The newest session that both documents have, at the earlier of its two positions. @param {any} sourceDoc @param {any} targetDoc */
function sharedEntry(sourceDoc, targetDoc) {
  const targetEntries = entriesOf(targetDoc);
  for (const sourceEntry of entriesOf(sourceDoc)) {
    const targetEntry = targetEntries.find(
      ({ session_id }) => session_id === sourceEntry.session_id,
    );
    if (targetEntry) return isEarlier(targetEntry, sourceEntry) ? targetEntry : sourceEntry;
  }
  return undefined;
}

// Emits the events of one direction of a replication as PouchDB's replicator does, in its order, and
// keeps their counters. See `replicate` in pouchdb-replication.
import { inspectError, isDenial } from '../core/errors.ts';
import type { ChangesPage } from '../databases/common/feed.ts';
import { isFailure, type WriteResult } from '../databases/common/write.ts';
import { isNetworkError, markAsNetworkError } from '../http/error-classes.ts';
import { RevisionSet } from '../protocol/revision-set.ts';
import { revisionOf } from '../protocol/revisions.ts';
import type { BulkDocsResult, Doc, Seq } from '../protocol/types.ts';
import type { Notification } from '../transfer/events.ts';
import { isRecord } from '../util/guards.ts';
import { type Counters, createCounters, type Replication } from './emitters.ts';

export interface ReplicationResult extends Counters {
  ok: boolean;
  status: 'complete' | 'cancelled' | 'aborting';
}

export interface EventsOptions {
  replication: Replication;
  /** Passes an event to the extensions of the latest attempt. */
  notify: (event: Notification) => void;
  /** Is called for each `active`, and for each `paused` without an error. */
  onProgress: () => void;
}

/** What follows a write. */
export interface WriteOutcome {
  /** The end of its batch, if every change up to there is now written. */
  lastSeq: Seq | undefined;
  /** The documents for which a failed write has no result. */
  unwrittenCount: number;
  /** The changes that are left, if the source reports them. */
  pending: number | null;
}

/** Lives as long as the replication. It emits nothing once the app has cancelled that. */
export class ReplicationEvents {
  readonly #options: EventsOptions;
  readonly #replication: Replication;
  #counters = createCounters();
  #startTime = new Date().toISOString();
  /** PouchDB's `replication.state`. The app sees it from the next event on. */
  #state: 'pending' | 'active' | 'stopped' = 'pending';
  /** The app has been told of requests that are being retried, and not yet of their end. */
  #isFailing = false;
  /** What a failed write has left. It only counts if no restart writes it again. */
  #unwritten: { count: number; errors: BulkDocsResult[] } | undefined;
  /** A restart may send a denied document again. */
  #deniedRevisions = new RevisionSet();

  constructor(options: EventsOptions) {
    this.#options = options;
    this.#replication = options.replication;
  }

  get counters(): Counters {
    return { ...this.#counters, errors: [...this.#counters.errors] };
  }

  startAttempt(): void {
    this.#startTime = new Date().toISOString();
    this.#counters.docs_read -= this.#unwritten?.count ?? 0;
    this.#unwritten = undefined;
    // After `paused` with an error, the next batch has to emit `active`.
    if (this.#isFailing) this.#state = 'stopped';
    this.#isFailing = false;
  }

  /** Apps may pass `last_seq` as `since`, so every change up to it must be written. */
  setLastSeq(seq: Seq): void {
    this.#counters.last_seq = seq;
  }

  // Batches

  startBatch({ changes, lastSeq }: ChangesPage): void {
    const wasActive = this.#state === 'active';
    this.#state = 'active';
    this.#emitCheckpoints(() => changes.map(({ seq }) => ({ pending_batch: seq })));
    if (!wasActive) this.#emitActive();
    this.#emitCheckpoints(() => [{ start_next_batch: lastSeq }]);
    this.#emitCheckpoints(() => changes.map(({ row }) => ({ revs_diff: row })));
  }

  recordRead(count: number): void {
    this.#counters.docs_read += count;
  }

  /** Reports a part of the current write. {@link reportWrite} must not repeat its documents. */
  reportConfirmed(docs: Doc[], pending: number | null): void {
    this.#counters.docs_written += docs.length;
    this.#emitChange(docs, pending);
  }

  /** As in PouchDB, an error for a document's ID counts for all of its leaves. */
  reportWrite({ docs, results, fatalError }: WriteResult, outcome: WriteOutcome): void {
    const rejections = results.filter(({ error }) => error);
    const errorsById = new Map(rejections.map((result) => [result.id, result]));
    const errorsOf = (list: Doc[]) =>
      list.flatMap((doc): BulkDocsResult | [] => errorsById.get(doc._id) ?? []);
    const rejected = docs.filter((doc) => errorsById.has(doc._id));
    const failures = errorsOf(rejected).filter(isFailure);
    const denied = rejected.filter((doc) => isDenial(errorsById.get(doc._id)));
    const denials = errorsOf(denied.filter((doc) => !this.#deniedRevisions.has(revisionOf(doc))));
    for (const doc of denied) this.#deniedRevisions.add(revisionOf(doc));

    const counters = this.#counters;
    counters.docs_read -= denied.length - denials.length;
    counters.docs_written += docs.length - errorsById.size;
    counters.doc_write_failures += new Set(denials).size;
    counters.errors = [...counters.errors, ...denials];
    counters.last_seq = outcome.lastSeq ?? counters.last_seq;
    if (fatalError)
      this.#unwritten = {
        count: outcome.unwrittenCount + new Set(failures).size,
        errors: failures,
      };

    for (const denial of denials) this.#emitWithState('denied', denial);
    const writtenDocs = docs.filter((doc) => !errorsById.has(doc._id));
    this.#emitChange(writtenDocs, outcome.pending);
  }

  reportCheckpoint(seq: Seq): void {
    this.#emitCheckpoints(() => [{ checkpoint: seq }]);
  }

  // Activity

  /** Reports work that is no batch of the feed. */
  reportActive(): void {
    if (this.#state === 'active') return;
    this.#state = 'active';
    this.#emitActive();
  }

  reportIdle(): void {
    this.#state = 'pending';
    this.#emitPaused();
  }

  // Failures

  /** Reports requests that are still being retried after several seconds. */
  reportFailing(error: unknown): void {
    this.#options.notify({ type: 'requestsFailing', error: this.#toPublicError(error) });
    if (this.#isFailing || this.#state === 'stopped') return;
    this.#isFailing = true;
    this.#emitPausedWith(error);
  }

  /** Reports that those requests have succeeded. */
  reportResumed({ isCaughtUp }: { isCaughtUp: boolean }): void {
    if (!this.#isFailing) return;
    this.#isFailing = false;
    if (this.#state === 'active') this.#emitActive();
    else if (this.#state === 'pending' && isCaughtUp) this.#emitPaused();
  }

  /** Reports a failed attempt that is retried. As in PouchDB, the counters start again. */
  reportRetry(error: unknown): void {
    this.#countUnwritten();
    const result = this.#resultOf('aborting');
    const wasStopped = this.#state === 'stopped';
    this.#state = 'stopped';
    this.#counters = createCounters();
    this.#deniedRevisions = new RevisionSet();
    this.#emit('requestError', toPublicError(error, result));
    // `paused` is only emitted for the first of several failures in a row.
    if (!wasStopped) this.#emitPausedWith(error, result);
  }

  // The end

  /** Returns the argument of `complete`. */
  finalResultOf(status: ReplicationResult['status']): ReplicationResult {
    const times = { start_time: this.#startTime, end_time: new Date().toISOString() };
    return { ...this.#resultOf(status), ...times };
  }

  /** Returns the argument of `error`. */
  finalErrorOf(error: unknown): Error {
    this.#countUnwritten();
    return toPublicError(error, this.finalResultOf('aborting'));
  }

  #countUnwritten(): void {
    const { count = 0, errors = [] } = this.#unwritten ?? {};
    this.#unwritten = undefined;
    this.#counters.doc_write_failures += count;
    this.#counters.errors = [...this.#counters.errors, ...errors];
  }

  #resultOf(status: ReplicationResult['status']): ReplicationResult {
    return { ok: status !== 'aborting', ...this.counters, status };
  }

  #toPublicError(error: unknown): Error {
    return toPublicError(error, this.#resultOf('aborting'));
  }

  #emitActive(): void {
    this.#options.onProgress();
    this.#emitWithState('active');
  }

  #emitPaused(): void {
    this.#options.onProgress();
    this.#emitWithState('paused');
  }

  /** As in PouchDB, these listeners still see the previous value of `state`. */
  #emitPausedWith(error: unknown, result = this.#resultOf('aborting')): void {
    this.#emit('paused', toPublicError(error, result));
    this.#publishState();
  }

  #emitChange(docs: Doc[], pending: number | null): void {
    if (docs.length === 0) return;
    const change = { ok: true, start_time: this.#startTime, ...this.counters, docs };
    this.#emitWithState('change', pending === null ? change : { ...change, pending });
  }

  /** Few apps listen for these events, so their arguments are only created on demand. */
  #emitCheckpoints(listInfos: () => object[]): void {
    if (this.#replication.listenerCount('checkpoint') === 0) return;
    for (const info of listInfos()) this.#emitWithState('checkpoint', info);
  }

  #emitWithState(name: string, value?: unknown): void {
    this.#publishState();
    this.#emit(name, value);
  }

  #emit(name: string, value: unknown): void {
    if (!this.#replication.cancelled) this.#replication.emit(name, value);
  }

  #publishState(): void {
    if (!this.#replication.cancelled) this.#replication.state = this.#state;
  }
}

/**
 * Returns the error with the replication's `result` attached, as PouchDB reports it. It is a copy,
 * because the same error can be reported again with another result.
 */
function toPublicError(error: unknown, result: ReplicationResult): Error {
  const source = isRecord(error) ? error : { message: String(error) };
  // The `name` and `message` of a DOMException are inherited getters.
  const inherited = Object.hasOwn(source, 'message')
    ? {}
    : { name: inspectError(source).name, message: source.message };
  const ownProperties = Object.getOwnPropertyNames(source).map(
    (name) => [name, Reflect.get(source, name)] as const,
  );
  const copy = { ...inherited, ...Object.fromEntries(ownProperties), result };
  inheritFromError(copy);
  if (isNetworkError(error)) markAsNetworkError(copy);
  return copy;
}

/** Unlike with `new Error()`, the properties stay enumerable, as they are in PouchDB's errors. */
function inheritFromError(value: object): asserts value is Error {
  Object.setPrototypeOf(value, Error.prototype);
}

// One direction of a replication as a pure state machine. `step` takes a state and an input, and
// returns the next state and a list of effects. replicator.ts runs the effects, and passes their
// results back as inputs.
//
// | Phase         | Input               | Effects                                | Next phase          |
// |---------------|---------------------|----------------------------------------|---------------------|
// | backingOff    | start               | startAttempt                           | starting            |
// | starting      | started             | read                                   | reading             |
// | reading       | page with changes   | emit `active`, diff                    | diffing             |
// |               | page at the end     | finishBatch                            | checkpointing       |
// |               | idle                | emit `paused`                          | reading             |
// |               | transferring        | emit `active`                          | reading             |
// |               | eventsWithheld      | fallBackToBuiltin                      | ended               |
// | diffing       | diffed              | fetch, if anything is missing          | fetching, emitting  |
// | fetching      | fetched             | write, if there are documents          | writing, emitting   |
// | writing       | written             | emit `denied` and `change`             | emitting            |
// |               | confirmed           | emit `change`                          | writing             |
// |               | failed, restart     | none; deferred until after `written`   | writing             |
// | emitting      | emitted             | finishBatch                            | checkpointing       |
// |               | ... with more docs  | fetch                                  | fetching            |
// | checkpointing | batchFinished       | emit `checkpoint`, read                | reading             |
// |               | ... one-shot's end  | emit `paused`                          | completing          |
// |               | cancel              | none; waits for the checkpoint         | cancelling          |
// | completing    | emitted             | complete                               | ended               |
// | cancelling    | any result          | complete, as cancelled                 | ended               |
// | any other     | failed, with retry  | emit `requestError` and `paused`, wait | backingOff          |
// |               | failed, otherwise   | fail                                   | ended               |
// |               | documentFailed      | emit `paused` and `active`             | the same            |
// |               | failing             | emit `paused` with the error           | the same            |
// |               | resumed             | emit `active` or `paused` again        | the same            |
// |               | restart             | startAttempt, keeping the counters     | starting            |
// |               | cancel              | complete, as cancelled                 | ended               |
//
// An input that names an earlier attempt is ignored. That cannot lose a document: whatever the
// attempt read but did not write is read again from the checkpoint. A write is the exception. Its
// documents are already in the target, so a failure waits until they have been reported.
import { DatabaseDeletedError, isDenial } from '../core/errors.js';
import type { ChangesPage } from '../databases/common/changes-reader.js';
import { isTimeout } from '../http/error-classes.js';
import type { WriteResult } from '../pipeline/writer.js';
import type { BulkDocsResult, Change, Doc, FeedRow, Seq } from '../protocol/types.js';

/** The counters of PouchDB's replication results. They start again after a failure. */
export interface Counters {
  docs_read: number;
  docs_written: number;
  doc_write_failures: number;
  errors: BulkDocsResult[];
  last_seq: Seq;
}

export interface ReplicationResult extends Counters {
  ok: boolean;
  status: 'complete' | 'cancelled' | 'aborting';
}

/** The argument of PouchDB's `checkpoint` event. */
export type CheckpointInfo =
  { pending_batch: Seq } | { start_next_batch: Seq } | { revs_diff: FeedRow } | { checkpoint: Seq };

export interface Failure {
  error: unknown;
  result: ReplicationResult;
}

export type ReplicationEvent =
  | { name: 'active' }
  | { name: 'change'; info: Counters & { docs: Doc[]; pending?: number } }
  | { name: 'denied'; error: BulkDocsResult }
  /** One event for each entry. Few apps listen for them, so they are only created on demand. */
  | { name: 'checkpoint'; listInfos: () => CheckpointInfo[] }
  | { name: 'paused'; failure?: Failure }
  | { name: 'requestError'; failure: Failure };

/** Work for the current attempt. Its result is the next input. */
export type Task =
  | { type: 'read'; isCaughtUp: boolean }
  | { type: 'diff' }
  | { type: 'fetch' }
  | { type: 'write'; docs: Doc[]; hasMore: boolean }
  | { type: 'finishBatch' };

export type Effect =
  | Task
  | { type: 'startAttempt' }
  /** Results in `emitted` once the listeners of the preceding events have returned. */
  | { type: 'awaitListeners'; isCompleting: boolean }
  /** Results in `start` after a delay. */
  | { type: 'backOff'; error: unknown }
  | { type: 'emit'; event: ReplicationEvent }
  /** The built-in replicator continues the replication. */
  | { type: 'fallBackToBuiltin'; counters: Counters }
  | { type: 'complete'; result: ReplicationResult }
  | { type: 'fail'; failure: Failure };

/** `isCheckpointBlocked`: a document is waiting, so `last_seq` must not advance. */
export type TaskResult =
  | { type: 'page'; page: ChangesPage; isCheckpointBlocked: boolean }
  /** `missingCount`: the documents of which the target lacks a revision. */
  | { type: 'diffed'; missingCount: number; isCheckpointBlocked: boolean }
  | { type: 'fetched'; docs: Doc[]; hasMore: boolean; isCheckpointBlocked: boolean }
  | { type: 'written'; result: Omit<WriteResult, 'samples'>; isCheckpointBlocked: boolean }
  | { type: 'batchFinished' };

type Interruption = { type: 'failed'; error: unknown } | { type: 'restart' };

/**
 * `attempt` names the attempt that the input belongs to. Without it, it applies to the current one.
 */
export type Input = { attempt?: number } & (
  | TaskResult
  | Interruption
  | { type: 'start' }
  | { type: 'started'; since: Seq }
  /** A live replication has nothing to do. `error` is set if a document is waiting for a retry. */
  | { type: 'idle'; error?: unknown }
  /** A part of the current write has succeeded. `written` does not repeat its documents. */
  | { type: 'confirmed'; docs: Doc[] }
  /** A document has used up its tries, and others are still being transferred. */
  | { type: 'documentFailed'; error: unknown }
  /** Requests are still being retried after several seconds. */
  | { type: 'failing'; error: unknown }
  /** Those requests have succeeded, or their transfer is under way again. */
  | { type: 'resumed' }
  /** Deferred documents are on their way. */
  | { type: 'transferring' }
  | { type: 'eventsWithheld' }
  | { type: 'emitted' }
  | { type: 'cancel' }
);

interface BatchState {
  page: ChangesPage;
  /** The number of documents that the latest fetch returned, without those that were `confirmed`. */
  fetchedCount: number;
  /** The number of changes whose documents are still to be fetched. */
  unfetchedCount: number;
  /** The batch has further documents to fetch. */
  hasMore: boolean;
  isCheckpointBlocked: boolean;
}

export type Phase =
  | { name: 'backingOff' | 'starting' | 'reading' | 'completing' | 'cancelling' | 'ended' }
  | { name: 'diffing' | 'fetching' | 'checkpointing'; batch: BatchState }
  /** `deferred` is an interruption that arrived during the write. */
  | { name: 'writing' | 'emitting'; batch: BatchState; deferred: Interruption | undefined };

export interface MachineState {
  readonly isLive: boolean;
  readonly retries: boolean;
  readonly phase: Phase;
  /** The number of the current attempt, starting at 1. */
  readonly attempt: number;
  /** The value of PouchDB's `replication.state`. */
  readonly publicState: 'pending' | 'active' | 'stopped';
  /** The current attempt has reached the end of the feed. */
  readonly isCaughtUp: boolean;
  /** The app has been told of requests that are being retried, and not yet of their end. */
  readonly isFailing: boolean;
  readonly counters: Counters;
}

export type Transition = [state: MachineState, effects: Effect[]];

export function createMachine({ isLive = false, retries = false }): MachineState {
  return {
    isLive,
    retries,
    phase: { name: 'backingOff' },
    attempt: 0,
    publicState: 'pending',
    isCaughtUp: false,
    isFailing: false,
    counters: createCounters(),
  };
}

/** Whether the replication has ended, or only waits for its last checkpoint. */
export function isStopping({ phase }: MachineState): boolean {
  return phase.name === 'cancelling' || phase.name === 'ended';
}

/** Returns the same state object, and no effects, if the input is ignored. */
export function step(state: MachineState, input: Input): Transition {
  const isStale = input.attempt !== undefined && input.attempt !== state.attempt;
  if (isStale || state.phase.name === 'ended') return [state, []];
  if (input.type === 'cancel') return onCancel(state);
  if (input.type === 'failed' || input.type === 'restart') return onInterruption(state, input);
  if (input.type === 'documentFailed') return onDocumentFailed(state, input.error);
  if (input.type === 'failing') return onFailing(state, input.error);
  if (input.type === 'resumed') return onResumed(state);
  return onProgress(state, input) ?? [state, []];
}

/** Returns `undefined` if the current phase does not expect the input. */
function onProgress(state: MachineState, input: Input): Transition | undefined {
  const { phase } = state;
  switch (phase.name) {
    case 'backingOff':
      return input.type === 'start'
        ? startAttempt({ ...state, counters: createCounters() })
        : undefined;
    case 'starting':
      return input.type === 'started' ? read(withLastSeq(state, input.since)) : undefined;
    case 'reading':
      if (input.type === 'idle') return onIdle(state, input.error);
      if (input.type === 'transferring') return onTransferring(state);
      if (input.type === 'eventsWithheld') return fallBackToBuiltin(state);
      return input.type === 'page' ? onPage(state, input) : undefined;
    case 'diffing':
      return input.type === 'diffed' ? onDiffed(state, phase.batch, input) : undefined;
    case 'fetching':
      return input.type === 'fetched' ? onFetched(state, phase.batch, input) : undefined;
    case 'writing':
      if (input.type === 'confirmed') return onConfirmed(state, phase, input.docs);
      return input.type === 'written' ? onWritten(state, phase, input) : undefined;
    case 'emitting':
      return input.type === 'emitted' ? onEmitted(state, phase) : undefined;
    case 'checkpointing':
      return input.type === 'batchFinished' ? onBatchFinished(state, phase.batch) : undefined;
    case 'completing':
      return input.type === 'emitted' ? complete(state, 'complete') : undefined;
    case 'cancelling':
      return input.type === 'batchFinished' ? complete(state, 'cancelled') : undefined;
    case 'ended':
      return undefined;
  }
}

type InputOf<Type extends Input['type']> = Extract<Input, { type: Type }>;
type WritePhase = Extract<Phase, { deferred: unknown }>;

function onCancel(state: MachineState): Transition {
  if (state.phase.name === 'cancelling') return [state, []];
  if (state.phase.name === 'checkpointing')
    return [{ ...state, phase: { name: 'cancelling' } }, []];
  return complete(state, 'cancelled');
}

function onInterruption(state: MachineState, interruption: Interruption): Transition {
  const { phase } = state;
  if (phase.name === 'backingOff') return [state, []];
  if (phase.name === 'cancelling') return complete(state, 'cancelled');
  if (phase.name === 'writing')
    return [{ ...state, phase: { ...phase, deferred: interruption } }, []];
  return interruption.type === 'restart' ? startAttempt(state) : fail(state, interruption.error);
}

function onIdle(state: MachineState, error: unknown): Transition {
  if (!error) return [{ ...state, publicState: 'pending' }, [emit({ name: 'paused' })]];
  const failure = failureOf(state, error);
  const effects = [emit({ name: 'requestError', failure }), emit({ name: 'paused', failure })];
  return [{ ...state, publicState: 'stopped' }, effects];
}

/** `paused` is PouchDB's only event for an error that does not end the replication. */
function onDocumentFailed(state: MachineState, error: unknown): Transition {
  if (state.publicState !== 'active' || isStopping(state)) return [state, []];
  const failure = failureOf(state, error);
  return [state, [emit({ name: 'paused', failure }), emit({ name: 'active' })]];
}

function onFailing(state: MachineState, error: unknown): Transition {
  if (state.isFailing || state.publicState === 'stopped' || isStopping(state)) return [state, []];
  const failure = failureOf(state, error);
  return [{ ...state, isFailing: true }, [emit({ name: 'paused', failure })]];
}

function onResumed(state: MachineState): Transition {
  if (!state.isFailing || isStopping(state)) return [state, []];
  const resumed = { ...state, isFailing: false };
  if (state.publicState === 'active') return [resumed, [emit({ name: 'active' })]];
  const isIdle = state.publicState === 'pending' && state.isCaughtUp;
  return [resumed, isIdle ? [emit({ name: 'paused' })] : []];
}

function onTransferring(state: MachineState): Transition {
  if (state.publicState === 'active') return [state, []];
  return [{ ...state, publicState: 'active' }, [emit({ name: 'active' })]];
}

function onPage(state: MachineState, { page, isCheckpointBlocked }: InputOf<'page'>): Transition {
  const batch = { page, fetchedCount: 0, unfetchedCount: 0, hasMore: false, isCheckpointBlocked };
  if (page.isEnd)
    return finishBatch(isCheckpointBlocked ? state : withLastSeq(state, page.lastSeq), batch);
  // These are the events of PouchDB's replicator, in its order.
  const effects: Effect[] = [
    emitForEachChange(page, ({ seq }) => ({ pending_batch: seq })),
    ...(state.publicState === 'active' ? [] : [emit({ name: 'active' })]),
    emitCheckpoint({ start_next_batch: page.lastSeq }),
    emitForEachChange(page, ({ row }) => ({ revs_diff: row })),
    { type: 'diff' },
  ];
  return [{ ...state, phase: { name: 'diffing', batch }, publicState: 'active' }, effects];
}

function onDiffed(state: MachineState, previous: BatchState, input: InputOf<'diffed'>): Transition {
  const unfetchedCount = input.missingCount;
  const batch = { ...previous, unfetchedCount, isCheckpointBlocked: input.isCheckpointBlocked };
  return unfetchedCount === 0 ? report(state, batch) : fetch(state, batch);
}

function onFetched(
  state: MachineState,
  previous: BatchState,
  input: InputOf<'fetched'>,
): Transition {
  const { docs, hasMore, isCheckpointBlocked } = input;
  const changeCount = new Set(docs.map(({ _id }) => _id)).size;
  // A wrapper may have added documents.
  const unfetchedCount = hasMore ? Math.max(1, previous.unfetchedCount - changeCount) : 0;
  const batch = {
    ...previous,
    fetchedCount: docs.length,
    unfetchedCount,
    hasMore,
    isCheckpointBlocked,
  };
  const counters = { ...state.counters, docs_read: state.counters.docs_read + docs.length };
  if (docs.length === 0) return report({ ...state, counters }, batch);
  const phase: Phase = { name: 'writing', batch, deferred: undefined };
  return [{ ...state, counters, phase }, [{ type: 'write', docs, hasMore }]];
}

function onConfirmed(state: MachineState, phase: WritePhase, docs: Doc[]): Transition {
  const batch = { ...phase.batch, fetchedCount: phase.batch.fetchedCount - docs.length };
  const counters = { ...state.counters, docs_written: state.counters.docs_written + docs.length };
  const effects = emitChange(docs, counters, batch.page, batch.fetchedCount + batch.unfetchedCount);
  return [{ ...state, counters, phase: { ...phase, batch } }, effects];
}

/** As in PouchDB, an error for a document's ID counts for all of its leaves. */
function onWritten(state: MachineState, phase: WritePhase, input: InputOf<'written'>): Transition {
  const { docs, results, fatalError } = input.result;
  const errorsById = new Map(
    results.filter(({ error }) => error).map((result) => [result.id, result]),
  );
  const errors = docs.map((doc) => errorsById.get(doc._id)).filter((error) => error !== undefined);
  const unconfirmedCount = fatalError ? phase.batch.fetchedCount - docs.length : 0;
  // After a restart, these documents are read and written again.
  const repeatedCount = phase.deferred?.type === 'restart' ? unconfirmedCount : 0;
  const failedCount = errorsById.size + unconfirmedCount - repeatedCount;
  const counters = {
    ...state.counters,
    docs_read: state.counters.docs_read - repeatedCount,
    docs_written: state.counters.docs_written + docs.length - errorsById.size,
    doc_write_failures: state.counters.doc_write_failures + failedCount,
    errors: [...state.counters.errors, ...errors],
  };
  const isCheckpointBlocked = input.isCheckpointBlocked || Boolean(fatalError);
  const batch = { ...phase.batch, isCheckpointBlocked };
  const writeFailure: Interruption | undefined = fatalError
    ? { type: 'failed', error: fatalError }
    : undefined;
  return report({ ...state, counters }, batch, {
    writtenDocs: docs.filter((doc) => !errorsById.has(doc._id)),
    denials: errors.filter(isDenial),
    deferred: phase.deferred ?? writeFailure,
  });
}

function onEmitted(state: MachineState, { batch, deferred }: WritePhase): Transition {
  if (deferred) return onInterruption(state, deferred);
  return batch.hasMore ? fetch(state, batch) : finishBatch(state, batch);
}

function onBatchFinished(
  state: MachineState,
  { page, isCheckpointBlocked }: BatchState,
): Transition {
  if (!page.isEnd) {
    const [nextState, effects] = read(state);
    const events = isCheckpointBlocked ? [] : [emitCheckpoint({ checkpoint: page.lastSeq })];
    return [nextState, [...events, ...effects]];
  }
  if (state.isLive) return read({ ...state, isCaughtUp: true });
  const effects: Effect[] = [
    emit({ name: 'paused' }),
    { type: 'awaitListeners', isCompleting: true },
  ];
  return [{ ...state, phase: { name: 'completing' }, publicState: 'pending' }, effects];
}

function startAttempt(state: MachineState): Transition {
  const attempt = state.attempt + 1;
  // After `paused` with an error, the next batch has to emit `active`.
  const publicState = state.isFailing ? 'stopped' : state.publicState;
  return [
    {
      ...state,
      phase: { name: 'starting' },
      attempt,
      publicState,
      isCaughtUp: false,
      isFailing: false,
    },
    [{ type: 'startAttempt' }],
  ];
}

function read(state: MachineState): Transition {
  return [
    { ...state, phase: { name: 'reading' } },
    [{ type: 'read', isCaughtUp: state.isCaughtUp }],
  ];
}

function fetch(state: MachineState, batch: BatchState): Transition {
  return [{ ...state, phase: { name: 'fetching', batch } }, [{ type: 'fetch' }]];
}

interface WriteReport {
  writtenDocs?: Doc[];
  denials?: BulkDocsResult[];
  deferred?: Interruption;
}

/**
 * Emits the events of a write. Its checkpoint is only scheduled after their listeners have
 * returned.
 */
function report(
  state: MachineState,
  batch: BatchState,
  { writtenDocs: docs = [], denials = [], deferred }: WriteReport = {},
): Transition {
  // Apps may pass `last_seq` as `since`, so advance it only after all earlier changes are written.
  const isComplete = !batch.hasMore && !batch.isCheckpointBlocked && deferred?.type !== 'failed';
  const { counters } = isComplete ? withLastSeq(state, batch.page.lastSeq) : state;
  const effects: Effect[] = [
    ...denials.map((error) => emit({ name: 'denied', error })),
    ...emitChange(docs, counters, batch.page, batch.unfetchedCount),
    { type: 'awaitListeners', isCompleting: false },
  ];
  return [{ ...state, counters, phase: { name: 'emitting', batch, deferred } }, effects];
}

function finishBatch(state: MachineState, batch: BatchState): Transition {
  return [{ ...state, phase: { name: 'checkpointing', batch } }, [{ type: 'finishBatch' }]];
}

function fallBackToBuiltin(state: MachineState): Transition {
  return [
    { ...state, phase: { name: 'ended' } },
    [{ type: 'fallBackToBuiltin', counters: state.counters }],
  ];
}

function complete(state: MachineState, status: 'complete' | 'cancelled'): Transition {
  const result = { ok: true, ...state.counters, status };
  return [{ ...state, phase: { name: 'ended' } }, [{ type: 'complete', result }]];
}

function fail(state: MachineState, error: unknown): Transition {
  const failure = failureOf(state, error);
  // PouchDB has no timeouts, so its live replications outlast a host that has fallen asleep.
  const mayRetry = state.retries || (state.isLive && isTimeout(error));
  // As in PouchDB, `retry` does not apply to a denial.
  const isFinal = !mayRetry || isDenial(error) || error instanceof DatabaseDeletedError;
  if (isFinal) return [{ ...state, phase: { name: 'ended' } }, [{ type: 'fail', failure }]];
  const effects: Effect[] = [
    emit({ name: 'requestError', failure }),
    // `paused` is only emitted for the first of several failures in a row.
    ...(state.publicState === 'stopped' ? [] : [emit({ name: 'paused', failure })]),
    { type: 'backOff', error },
  ];
  const phase: Phase = { name: 'backingOff' };
  return [{ ...state, phase, publicState: 'stopped', counters: createCounters() }, effects];
}

/** Returns the error with the result that PouchDB would attach to it now. */
export function failureOf({ counters }: MachineState, error: unknown): Failure {
  return { error, result: { ok: false, ...counters, status: 'aborting' } };
}

function withLastSeq(state: MachineState, lastSeq: Seq): MachineState {
  return { ...state, counters: { ...state.counters, last_seq: lastSeq } };
}

export function createCounters(): Counters {
  return { docs_read: 0, docs_written: 0, doc_write_failures: 0, errors: [], last_seq: 0 };
}

function emit(event: ReplicationEvent): Effect {
  return { type: 'emit', event };
}

/** @param unwrittenCount - The changes of `page` that are still to be written. */
function emitChange(
  docs: Doc[],
  counters: Counters,
  page: ChangesPage,
  unwrittenCount: number,
): Effect[] {
  if (docs.length === 0) return [];
  const info = {
    ...counters,
    errors: [...counters.errors],
    docs,
    ...(page.pending !== null && { pending: page.pending + unwrittenCount }),
  };
  return [emit({ name: 'change', info })];
}

function emitCheckpoint(info: CheckpointInfo): Effect {
  return emit({ name: 'checkpoint', listInfos: () => [info] });
}

function emitForEachChange(page: ChangesPage, toInfo: (change: Change) => CheckpointInfo): Effect {
  return emit({ name: 'checkpoint', listInfos: () => page.changes.map(toInfo) });
}

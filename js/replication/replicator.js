// Carries out what the machine asks for, and tells the caller what it says. Here are the
// promises, the clock and the databases that machine.js does without.
import { asRows } from '../protocol/changes.js';
import { remoteIdentity } from '../util/url.js';
import { deletionError } from '../pouchdb/idb-identity.js';
import { storageError } from '../pouchdb/idb-recovery.js';
import { readsOf } from '../fetcher/pouch-fetcher.js';
import { toError, WentBack } from '../errors.js';
import { pause } from '../util/async.js';
import { RetryQueue } from '../pipeline/retry-queue.js';
import { Target } from '../pipeline/writer.js';
import { leavesOf } from '../protocol/revisions.js';
import { backOff } from './backoff.js';
import { RollbackError } from './checkpoint-log.js';
import { create, step } from './state-machine.js';
import { open } from './attempt-startup.js';
import { Task } from '../status/active-task.js';

/** Restarts that do not reach the end of the feed, before the attempt counts as failed. */
const MAX_CONSECUTIVE_RESTARTS = 6;
/** The delay before the second restart in a row. It doubles with each further one. */
const RESTART_DELAY_MS = 100;

/**
 * @typedef {object} Hooks connect a direction with the other one, and with the status
 * @property {() => Promise<void>} onRemoteBehind the server's checkpoint is older than expected, so it may have been restored
 * @property {() => void} onSkipped changes were passed without an event
 * @property {() => Promise<void>} beforeComplete
 */

export class Run {
  #restarts = 0;
  /** The error that is being handled. A failed checkpoint can be reported twice. @type {any} */
  #rollback;
  #abort = new AbortController();

  /** Aborts when the current attempt ends. */
  get signal() {
    return this.#abort.signal;
  }

  /**
   * @param {object} given
   * @param {any} given.replication what the caller holds
   * @param {import('../pipeline/pipeline.js').Place} given.place
   * @param {import('../uploads/remote-state.js').RemoteState | null} given.remoteState
   * @param {Hooks} given.hooks
   * @param {(ends: { id: () => Promise<string> }[]) => Promise<string>} given.id of the replication between two databases
   * @param {Promise<void>} given.after before it asks for anything
   * @param {() => void} given.asked called when it has asked for what it begins with
   * @param {() => void} given.closed called when nothing is asked of the databases any more
   */
  constructor({ replication, place, remoteState, hooks, id, after, asked, closed }) {
    this.replication = replication;
    this.place = place;
    this.remoteState = remoteState;
    this.hooks = hooks;
    this.isPush = Boolean(place.target.handle._remote);
    this.id = id;
    this.after = after;
    this.asked = asked;
    this.closed = closed;
    const { source, options } = place;
    const live = Boolean(options.live || options.continuous);
    const retry = Boolean(options.retry);
    /** What outlives an attempt. */
    this.parts = {
      target: new Target(place),
      retryQueue: new RetryQueue(live && retry),
      rollbacks: new Map(),
      reads: readsOf(source),
    };
    this.task = new Task(source, options);
    this.machine = create({ live, retry });
    /** @type {import('../pipeline/pipeline.js').Pipeline | null} */
    this.pipeline = null;
    /** @type {import('./checkpointer.js').Checkpoints | null} */
    this.checkpoints = null;
    /** Of the latest attempt of a push to a server. @type {import('../uploads/push-tracker.js').PushTracker | undefined} */
    this.tracker = undefined;
    /** Where the caller wants to begin, until that is saved as a checkpoint. */
    this.since = options.since;
    /** Another tab may have written before what was reached. */
    this.isUncertain = false;
    /** Until it is noted what the server has. @type {Promise<void> | undefined} */
    this.noted = undefined;
    /** ms of the last rest. */
    this.rested = 0;
    this.startTime = new Date().toISOString();
    /** Ends a rest. */
    this.wake = () => {};
  }

  /** @param {{ type: string, attempt?: number, [name: string]: any }} input */
  handle(input) {
    const before = this.machine;
    const [machine, outputs] = step(before, input);
    // A late answer ends no rest.
    if (machine === before) return;
    this.machine = machine;
    if (machine.attempt !== before.attempt || isOver(machine) || machine.state === 'resting')
      this.stop();
    for (const output of outputs) {
      // A listener cancelled: what was to follow is void.
      if (this.machine !== machine) return;
      if ('ask' in output) this.carryOut(output.ask, output.value, machine.attempt);
      else this.tell(output.tell, output.value);
    }
  }

  /**
   * It is worth looking at once: a rest ends, and a feed that waits asks again.
   * @param {boolean} isNewNetwork whatever else is under way starts again
   */
  wakeUp(isNewNetwork) {
    const { state, caughtUp, attempt } = this.machine;
    if (state === 'resting') {
      this.rested = 0;
      this.wake();
    } else if (state === 'reading' && caughtUp && !(isNewNetwork && this.checkpoints?.isWriting)) {
      this.pipeline?.hurry();
    } else if (isNewNetwork && !isOver(this.machine)) {
      this.handle({ type: 'restart', attempt });
    }
  }

  /** @param {string} name @param {any} value @param {number} attempt */
  async carryOut(name, value, attempt) {
    try {
      const answer = await asks[name](this, value, attempt);
      if (answer) this.handle({ ...answer, attempt });
    } catch (error) {
      this.fail(error, attempt);
    }
  }

  /** @param {any} thrown @param {number} attempt */
  async fail(thrown, attempt) {
    if (thrown instanceof RollbackError) await this.#onRollback(thrown, attempt).catch(() => {});
    const { source, target } = this.place;
    const ends = [source, target];
    const local = ends.find((end) => !end.isRemote);
    const cause =
      local && typeof thrown?.code !== 'string' ? await storageError(local.handle, thrown) : thrown;
    const error = deletionError(source.handle) ?? deletionError(target.handle) ?? cause;
    for (const end of ends) if (end.isRemote) await end.explain(error);
    // Without its engine, the next attempt goes on by other means.
    if (error instanceof WentBack || error?.name === 'Trap') this.#restartAfter(error, attempt);
    else this.handle({ type: 'failed', error, attempt });
  }

  /** @param {RollbackError} error @param {number} attempt */
  async #onRollback(error, attempt) {
    if (error === this.#rollback || error.database !== this.remoteState?.remote) return;
    this.#rollback = error;
    // Neither direction may record earlier responses after the rewind.
    if (attempt === this.machine.attempt) this.tracker?.markStale();
    await Promise.all([this.isPush && this.remoteState.rewind(), this.hooks.onRemoteBehind()]);
  }

  /** @param {Error} cause @param {number} attempt */
  #restartAfter({ message }, attempt) {
    if (attempt !== this.machine.attempt) return;
    this.#restarts += 1;
    if (this.#restarts <= MAX_CONSECUTIVE_RESTARTS) {
      this.handle({ type: 'restart', attempt });
      return;
    }
    this.#restarts = 0;
    const failure = { code: 'fast_sync_restarts', kind: 'restarts', status: 0, reason: message };
    this.handle({
      type: 'failed',
      error: toError(failure, 'Too many restarts', remoteIdentity(this.place.target.handle)),
      attempt,
    });
  }

  /** Reads the checkpoints again, unless that is about to happen anyway. */
  restart() {
    if (this.machine.state !== 'starting' && !isOver(this.machine))
      this.handle({ type: 'restart' });
  }

  /** @param {number} attempt */
  async startAttempt(attempt) {
    if (this.#restarts > 1)
      await pause(RESTART_DELAY_MS * 2 ** (this.#restarts - 2), (end) => {
        this.wake = end;
      });
    const started = await open(this, attempt);
    if (started) await this.tracker?.loadEarlierEvidence();
    return started;
  }

  /** @param {string} event @param {any} value */
  tell(event, value) {
    const { replication, machine } = this;
    if (event === 'complete' || event === 'error') return this.end(event, value);
    // PouchDB takes `active` for a success, too.
    if (event === 'change' || (event === 'paused' && !value)) this.rested = 0;
    // Three for each row of the feed.
    if (event === 'checkpoint' && replication.listenerCount(event) === 0) return;
    const isFailure = Boolean(value?.result);
    const move = () => {
      if (!replication.cancelled) replication.state = machine.mood;
    };
    if (!isFailure) move();
    const told =
      event === 'change'
        ? { ok: true, start_time: this.startTime, ...value }
        : isFailure
          ? withResult(value.error, value.result)
          : value;
    replication.emit(event, told);
    // As with PouchDB, who hears of a failure still sees the state before it.
    if (isFailure && event === 'paused') move();
  }

  /** @param {'complete' | 'error'} event @param {any} value */
  async end(event, value) {
    const { stats, progress } = this.place;
    stats.ended = performance.now();
    const times = { start_time: this.startTime, end_time: new Date().toISOString() };
    if (event === 'complete') {
      progress(event);
      return this.replication.end(event, { ...value, ...times });
    }
    // A replication that starts right after this one continues where it ended.
    await this.checkpoints?.close();
    this.replication.end(event, withResult(value.error, { ...value.result, ...times }));
  }

  /** An attempt still begins, and nothing else has happened. @param {number} attempt */
  isStarting(attempt) {
    return this.machine.attempt === attempt && this.machine.state === 'starting';
  }

  /** Records the current batch, and checkpoints it. @param {{ seq: any, end: boolean }} position */
  async finishBatch({ seq, end }) {
    const {
      checkpoints,
      tracker,
      machine,
      place: { source, target },
    } = this;
    const { rows = [], docs = [] } = machine.batch ?? {};
    this.task.move(rows.length);
    const present = await pipelineOf(this).finish();
    if (this.machine.attempt !== machine.attempt) return;
    checkpoints?.addSamples(present.flatMap(leavesOf));
    await this.advance(seq, rows, machine.caughtUp && docs.length > 0);
    // An app that has replaced `put` expects to see every checkpoint.
    if (end || !source.isUnmodified('put') || !target.isUnmodified('put'))
      await checkpoints?.flush();
    if (!end) return;
    this.#restarts = 0;
    tracker?.markCaughtUp();
    if (!machine.live && checkpoints?.sourceError) throw checkpoints.sourceError;
  }

  /**
   * Everything up to `seq` is written, denied, or queued for a retry.
   * @param {any} seq @param {any[]} rows since the last call @param {boolean} isUrgent
   */
  async advance(seq, rows, isUrgent) {
    const {
      checkpoints,
      tracker,
      isHeld,
      parts: { retryQueue },
      place: { source },
    } = this;
    const stableSeq = source.isRemote ? seq : await source.final(seq);
    const wasUncertain = this.isUncertain;
    this.isUncertain = stableSeq === undefined;
    if (wasUncertain && !this.isUncertain) {
      retryQueue.clear();
      throw new WentBack('Another tab may have written at earlier sequences');
    }
    if (this.isUncertain) checkpoints?.touch(isUrgent);
    else if (isHeld)
      checkpoints?.touch(isUrgent, (fingerprint) =>
        retryQueue.setResumePoint(stableSeq, fingerprint),
      );
    else checkpoints?.save(stableSeq, isUrgent);
    await tracker?.advance(rows, stableSeq);
  }

  /** A revision is waiting for a retry, so the checkpoint cannot advance. */
  get isHeld() {
    return !this.parts.retryQueue.isEmpty;
  }

  /** Nothing of this attempt is wanted any more, except the checkpoint of what it wrote. */
  stop() {
    this.#abort.abort();
    this.#abort = new AbortController();
    this.wake();
    this.pipeline?.stop();
    this.pipeline = null;
    this.checkpoints?.close();
    if (this.machine.state !== 'starting') this.asked();
    if (isOver(this.machine)) {
      this.task.end();
      this.closed();
    }
  }
}

/**
 * What the machine asks for. The answer is its next input.
 * @type {Record<string, (run: Run, value: any, attempt: number) => any>}
 */
const asks = {
  start: (run, _, attempt) => run.startAttempt(attempt),
  async read(run, { wait }, attempt) {
    const onIdle = (/** @type {any} */ error) => run.handle({ type: 'idle', error, attempt });
    const onSkipped = async (/** @type {any} */ seq, /** @type {any[]} */ echoes) => {
      run.checkpoints?.addSamples(echoes.flatMap(leavesOf));
      await run.advance(seq, [], false);
      run.hooks.onSkipped();
    };
    const page = await pipelineOf(run).read({ onIdle: wait ? onIdle : undefined, onSkipped });
    const { source, stats, progress } = run.place;
    stats.handed(
      page.rows.length,
      page.end ? 0 : (page.pending ?? (await behind(source, page.last_seq))),
    );
    if (!page.end) progress('reading');
    return { type: 'page', page, held: run.isHeld };
  },
  async diff(run, rows) {
    const {
      tracker,
      remoteState,
      place: { source, target },
    } = run;
    for (const end of [source, target]) if (end.isRemote) end.assertOpen();
    const compared = await pipelineOf(run).diff();
    const { missing } = compared;
    run.place.stats.present += rows.length - Object.keys(missing).length;
    await tracker?.compared(rows, compared);
    if (remoteState && !run.isPush) {
      const isMissing = (/** @type {any} */ { id }) => Object.hasOwn(missing, id);
      // The write waits for this, but the fetch need not.
      run.noted = remoteState.recordPulled(rows.filter(isMissing));
      await remoteState.recordShared(rows.filter((/** @type {any} */ row) => !isMissing(row)));
    }
    return { type: 'diffed', missing, held: run.isHeld };
  },
  async fetch(run) {
    const fetched = await pipelineOf(run).fetch();
    return { type: 'fetched', ...fetched, held: run.isHeld };
  },
  async write(run, docs) {
    await run.noted;
    // The source may have sent later revisions than its feed named.
    if (!run.isPush) await run.remoteState?.recordPulled(asRows(docs));
    const began = performance.now();
    const written = await pipelineOf(run)
      .write(docs)
      .catch((failure) => ({ docs: [], results: [], samples: [], failure }));
    run.place.stats.writeMs += performance.now() - began;
    run.checkpoints?.addSamples(written.samples ?? []);
    if (run.machine.batch?.more) run.checkpoints?.touch(false);
    // The state machine waits for the result of a write, so an error has to be part of it.
    const recordError = await run.tracker?.written(written).catch((error) => error);
    return {
      type: 'written',
      ...written,
      failure: written.failure ?? recordError,
      held: run.isHeld,
    };
  },
  async told(run) {
    if (run.machine.state === 'finishing') await run.hooks.beforeComplete();
    return { type: 'told' };
  },
  async save(run, position) {
    await run.finishBatch(position);
    return { type: 'saved' };
  },
  // The batch may have emptied the retry queue, so `finishBatch` decides whether the checkpoint advances.
  hold: (run, position, attempt) => asks.save(run, position, attempt),
  async rest(run) {
    const { back_off_function: own } = run.place.options;
    try {
      run.rested = (typeof own === 'function' ? own : backOff)(run.rested);
    } catch {
      run.rested = backOff(run.rested);
    }
    await pause(run.rested, (end) => {
      run.wake = end;
    });
    return { type: 'begin' };
  },
};

/**
 * How many rows lie behind that one. Servers say so themselves; the sequences of a local
 * database nearly tell.
 * @param {import('../database/database.js').Database} source @param {any} seq
 */
async function behind(source, seq) {
  if (source.handle._remote) return null;
  const left = (await source.info()).update_seq - seq;
  return left >= 0 ? left : null;
}

/** What is still written gets some seconds. @param {import('./state-machine.js').Machine} machine */
function isOver({ state }) {
  return state === 'ending' || state === 'ended';
}

/** @param {Run} run */
function pipelineOf({ pipeline }) {
  if (!pipeline) throw new Error('cancelled');
  return pipeline;
}

/**
 * The error with the result beside it, as PouchDB tells it. A copy: the same may be thrown again.
 * @param {any} error @param {any} result
 */
function withResult(error, result) {
  const told = Object.create(Error.prototype);
  // Those of a browser's exception are not its own.
  if (!Object.hasOwn(error, 'message'))
    Object.assign(told, { name: error.name, message: error.message });
  for (const name of Object.getOwnPropertyNames(error)) told[name] = error[name];
  return Object.assign(told, { result });
}

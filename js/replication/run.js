// Carries out what the machine asks for, and tells the caller what it says. Here are the
// promises, the clock and the databases that machine.js does without.
import { asRows } from '../databases/changes.js';
import { deletionError } from '../databases/lifetime.js';
import { storageError } from '../databases/storage.js';
import { readsOf } from '../documents/methods.js';
import { WentBack } from '../errors.js';
import { pause } from '../pause.js';
import { Owed } from '../pipeline/owed.js';
import { Target } from '../pipeline/target.js';
import { backOff } from './back-off.js';
import { LAZY_MS, LIVE_MS } from './checkpoints.js';
import { create, step } from './machine.js';
import { open } from './opening.js';
import { Task } from './task.js';

export class Run {
  /**
   * @param {object} given
   * @param {any} given.replication what the caller holds
   * @param {import('../pipeline/index.js').Place} given.place
   * @param {import('./uploads.js').Uploads | null} given.uploads
   * @param {(ends: { id: () => Promise<string> }[]) => Promise<string>} given.id of the replication between two databases
   * @param {Promise<void>} given.after before it asks for anything
   * @param {() => void} given.asked called when it has asked for what it begins with
   * @param {() => void} given.closed called when nothing is asked of the databases any more
   */
  constructor({ replication, place, uploads, id, after, asked, closed }) {
    this.replication = replication;
    this.place = place;
    this.uploads = uploads;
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
      owed: new Owed(live && retry),
      reads: readsOf(source),
    };
    this.task = new Task(source, options);
    this.machine = create({ live, retry });
    /** @type {import('../pipeline/index.js').Pipeline | null} */
    this.pipeline = null;
    /** @type {import('./checkpoints.js').Checkpoints | null} */
    this.checkpoints = null;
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
    if (machine.attempt !== before.attempt || isOver(machine) || machine.state === 'resting') this.stop();
    for (const output of outputs) {
      // A listener cancelled, or threw: what was to follow is void.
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
    } else if (state === 'reading' && caughtUp && !(isNewNetwork && this.checkpoints?.writing)) {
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
    const { source, target } = this.place;
    const ends = [source, target];
    const local = ends.find((end) => !end.isRemote);
    const cause = local && typeof thrown?.code !== 'string' ? await storageError(local.handle, thrown) : thrown;
    const error = deletionError(source.handle) ?? deletionError(target.handle) ?? cause;
    for (const end of ends) if (end.isRemote) await end.explain(error);
    // Without its engine, the next attempt goes on by other means.
    const type = error instanceof WentBack || error?.name === 'Trap' ? 'restart' : 'failed';
    this.handle({ type, error, attempt });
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
    const told = event === 'change' ? { ok: true, start_time: this.startTime, ...value }
      : isFailure ? withResult(value.error, value.result) : value;
    try {
      replication.emit(event, told);
    } catch (error) {
      this.handle({ type: 'failed', error, attempt: machine.attempt });
    }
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

  /** @returns {Promise<void> | undefined} until it is noted what a server has now */
  finishBatch() {
    const { batch, counts: { errors } } = this.machine;
    const rows = batch?.rows ?? [];
    this.pipeline?.finish();
    this.task.move(rows.length);
    if (!this.isPush) return undefined;
    const left = new Set([...this.parts.owed.debts.keys(), ...errors.map(({ id }) => id)]);
    return this.uploads?.confirm(rows.filter(({ id }) => !left.has(id)));
  }

  /** Something could not be had, and the checkpoint stays before it. */
  get isHeld() {
    return !this.parts.owed.isEmpty;
  }

  /** Nothing of this attempt is wanted any more, except the checkpoint of what it wrote. */
  stop() {
    this.wake();
    this.pipeline?.stop();
    this.pipeline = null;
    this.checkpoints?.close(this.replication.cancelled);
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
  start: (run, _, attempt) => open(run, attempt),
  async read(run, { wait }, attempt) {
    const idle = (/** @type {any} */ error) => run.handle({ type: 'idle', error, attempt });
    const page = await pipelineOf(run).read(wait ? idle : undefined);
    const { source, stats, progress } = run.place;
    stats.handed(page.rows.length, page.end ? 0 : page.pending ?? (await behind(source, page.last_seq)));
    if (!page.end) progress('reading');
    return { type: 'page', page, held: run.isHeld };
  },
  async diff(run, rows) {
    const missing = await pipelineOf(run).diff();
    run.place.stats.present += rows.length - Object.keys(missing).length;
    // Before they are written, but not before they are fetched.
    if (!run.isPush) run.noted = run.uploads?.confirm(rows.filter((/** @type {any} */ { id }) => id in missing));
    return { type: 'diffed', missing, held: run.isHeld };
  },
  async fetch(run) {
    const fetched = await pipelineOf(run).fetch();
    return { type: 'fetched', ...fetched, held: run.isHeld };
  },
  async write(run, docs) {
    await run.noted;
    // The source may have sent later revisions than its feed named.
    if (!run.isPush) await run.uploads?.confirm(asRows(docs));
    const began = performance.now();
    const written = await pipelineOf(run).write(docs).catch((failure) => ({ docs: [], results: [], failure }));
    run.place.stats.writeMs += performance.now() - began;
    if (run.isPush) await run.uploads?.answered(written);
    return { type: 'written', ...written, held: run.isHeld };
  },
  told: () => ({ type: 'told' }),
  async save(run, { seq: reached, end }) {
    const { checkpoints, machine, parts, place: { source, target } } = run;
    const noted = run.finishBatch();
    const seq = source.isRemote ? reached : await source.final(reached);
    const wasUncertain = run.isUncertain;
    run.isUncertain = seq === undefined;
    if (!checkpoints || run.isUncertain) {
      await noted;
      return { type: 'saved' };
    }
    if (wasUncertain) {
      parts.owed.clear();
      throw new WentBack('another tab was there');
    }
    const hasWritten = (machine.batch?.docs.length ?? 0) > 0;
    checkpoints.skipsDeleted = !end && Boolean(run.pipeline?.comparison.skipsDeleted);
    // Where deletions were put off, it stays before them.
    if (end || seq !== checkpoints.reached) checkpoints.save(seq, machine.caughtUp ? hasWritten ? LIVE_MS : LAZY_MS : undefined);
    // While more is to come, another one follows soon. Somebody who replaced `put` wants to see each.
    const waits = end || !source.isUnmodified('put') || !target.isUnmodified('put');
    if (waits) await checkpoints.settle();
    await noted;
    if (end && !machine.live && checkpoints.lag) throw checkpoints.lag;
    return { type: 'saved' };
  },
  /** Instead of saving it: what lies before it could not all be had. */
  async hold(run, { seq }) {
    const { checkpoints, parts: { owed } } = run;
    const noted = run.finishBatch();
    // The last of it may have been settled just now.
    if (!owed.isEmpty) {
      owed.reached = seq;
      owed.mark ??= await checkpoints?.hold();
    }
    await noted;
    return { type: 'saved' };
  },
  async rest(run) {
    const { back_off_function: own } = run.place.options;
    try {
      run.rested = (typeof own === 'function' ? own : backOff)(run.rested);
    } catch {
      run.rested = backOff(run.rested);
    }
    await pause(run.rested, (end) => { run.wake = end; });
    return { type: 'begin' };
  },
};

/**
 * How many rows lie behind that one. Servers say so themselves; the sequences of a local
 * database nearly tell.
 * @param {import('../databases/index.js').Database} source @param {any} seq
 */
async function behind(source, seq) {
  if (source.handle._remote) return null;
  const left = (await source.info()).update_seq - seq;
  return left >= 0 ? left : null;
}

/** What is still written gets some seconds. @param {import('./machine.js').Machine} machine */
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
  if (!Object.hasOwn(error, 'message')) Object.assign(told, { name: error.name, message: error.message });
  for (const name of Object.getOwnPropertyNames(error)) told[name] = error[name];
  return Object.assign(told, { result });
}

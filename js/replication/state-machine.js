// One direction of a replication, as a pure state machine. `step` takes the machine
// and what happened, and answers the next machine and what is to be done. It knows no
// promise, no clock and no database; run.js carries out what it asks for.
//
// | state    | what happened            | what is done                                | next              |
// |----------|--------------------------|---------------------------------------------|-------------------|
// | resting  | begin                    | read the checkpoints                        | starting          |
// | starting | begun                    | read a page of the feed                     | reading           |
// | reading  | page with rows           | `active`, if it was not; diff               | diffing           |
// |          | page at the feed's end   | save its sequence                           | saving            |
// |          | idle (live, caught up)   | `paused`, with what could not be had        | reading           |
// | diffing  | diffed                   | fetch what is missing; nothing: tell        | fetching, telling |
// | fetching | fetched                  | write; nothing came: tell                   | writing, telling  |
// | writing  | written                  | `denied` for each refusal, `change`         | telling           |
// |          | failed, restart          | nothing before the answer has come          | writing           |
// | telling  | told: all listeners ran  | what waited for the answer; else save       | saving            |
// |          | the same, with `more`    | fetch the rest of the batch                 | fetching          |
// | saving   | saved                    | `checkpoint`; read on                       | reading           |
// |          | saved, one-shot's end    | `paused`                                    | finishing         |
// |          | cancel                   | wait for the write                          | ending            |
// | finishing | told                    | `complete`                                  | ended             |
// | ending   | saved, failed            | `complete`, cancelled                       | ended             |
// | any      | failed, with retry       | `requestError`, `paused` once, rest         | resting           |
// |          | failed, no retry or 401  | `error`                                     | ended             |
// |          | cancel                   | `complete`, cancelled                       | ended             |
// |          | restart                  | read the checkpoints; the counts stay       | starting          |
//
// Every answer names the attempt that asked. One to an earlier attempt is ignored:
// what that attempt took and did not write is read again from the checkpoint. Only the answer
// to a write counts whatever happened meanwhile: the documents are in the database, and somebody
// waits to hear of them.
import { DatabaseDeletedError, isDenial } from '../errors.js';

/**
 * @typedef {object} Counts as PouchDB's results carry them
 * @property {number} docs_read
 * @property {number} docs_written
 * @property {number} doc_write_failures
 * @property {any[]} errors
 * @property {any} last_seq of the last batch
 */

/**
 * @typedef {object} Machine
 * @property {boolean} live
 * @property {boolean} retry
 * @property {keyof typeof states} state
 * @property {number} attempt counts up
 * @property {'pending' | 'active' | 'stopped'} mood what `replication.state` says
 * @property {boolean} caughtUp the feed's end was reached in this attempt
 * @property {Batch | null} batch
 * @property {Counts} counts of this attempt
 * @property {boolean} [held] something before the batch's end could not be had: no position behind it may be told or saved
 * @property {{ type: string, [name: string]: any } | null} after what came while a write had no answer
 */

/** @typedef {{ rows: any[], last_seq: any, pending?: number | null, end?: boolean, docs: any[], more?: boolean }} Batch */

/**
 * @typedef {{ tell: string, value?: any } | { ask: string, value?: any }} Output an event
 *   for the caller, or something whose answer is the next input
 */

/** @typedef {[Machine, Output[]]} Step */

/**
 * @param {{ live?: boolean, retry?: boolean }} options
 * @returns {Machine}
 */
export function create({ live = false, retry = false }) {
  return {
    live,
    retry,
    state: 'resting',
    attempt: 0,
    mood: 'pending',
    caughtUp: false,
    batch: null,
    counts: none(),
    after: null,
  };
}

/** @returns {Counts} */
function none() {
  return { docs_read: 0, docs_written: 0, doc_write_failures: 0, errors: [], last_seq: 0 };
}

/**
 * @param {Machine} machine
 * @param {{ type: string, attempt?: number, [name: string]: any }} input
 * @returns {Step}
 */
export function step(machine, input) {
  const isLate = input.attempt !== undefined && input.attempt !== machine.attempt;
  if (isLate || machine.state === 'ended') return [machine, []];
  /** @type {Record<string, (machine: Machine, input: any) => Step>} */
  const here = states[machine.state];
  const handle = here[input.type] ?? anywhere[input.type];
  return handle ? handle(machine, input) : [machine, []];
}

/** @type {Record<string, (machine: Machine, input: any) => Step>} */
const anywhere = { failed, cancel, restart: start };
const states = {
  resting: { begin, failed: stay, restart: stay },
  starting: { begun },
  reading: { page, idle },
  diffing: { diffed },
  fetching: { fetched },
  writing: { written, failed: wait, restart: wait },
  telling: { told },
  saving: { saved, cancel: endAfterSaving },
  finishing: { told: complete },
  ending: { saved: cancel, failed: cancel, restart: cancel, cancel: stay },
  ended: {},
};

/** @param {Machine} machine @returns {Step} */
function begin(machine) {
  return start({ ...machine, counts: none() });
}

/** @param {Machine} machine @returns {Step} */
function start(machine) {
  const next = {
    ...machine,
    attempt: machine.attempt + 1,
    caughtUp: false,
    batch: null,
    after: null,
    held: false,
  };
  return [{ ...next, state: 'starting' }, [{ ask: 'start' }]];
}

/** @param {Machine} machine @param {{ since: any }} input @returns {Step} */
function begun(machine, { since }) {
  return read({ ...machine, counts: { ...machine.counts, last_seq: since } });
}

/** @param {Machine} machine @returns {Step} */
function read(machine) {
  return [
    { ...machine, state: 'reading', batch: null },
    [{ ask: 'read', value: { wait: machine.caughtUp } }],
  ];
}

/** @param {Machine} before @param {{ page: Batch, held?: boolean }} input @returns {Step} */
function page(before, { page: { rows, last_seq, pending, end }, held }) {
  const machine = { ...before, held };
  const batch = { rows, last_seq, pending, end, docs: [] };
  if (end) {
    const counts = { ...machine.counts, ...(!machine.held && { last_seq }) };
    return save({ ...machine, batch, counts });
  }
  const checkpoint = (/** @type {any} */ value) => ({ tell: 'checkpoint', value });
  return [
    { ...machine, state: 'diffing', mood: 'active', batch },
    [
      ...rows.map((row) => checkpoint({ pending_batch: row.seq })),
      ...(machine.mood === 'active' ? [] : [{ tell: 'active' }]),
      checkpoint({ start_next_batch: last_seq }),
      ...rows.map((row) => checkpoint({ revs_diff: row })),
      { ask: 'diff', value: rows },
    ],
  ];
}

/**
 * Nothing more is there at the moment.
 * @param {Machine} machine @param {{ error?: any }} input `error`: why some of it could not be had @returns {Step}
 */
function idle(machine, { error }) {
  if (!error) return [{ ...machine, mood: 'pending' }, [{ tell: 'paused' }]];
  const value = { error, result: result(machine, 'aborting') };
  return [
    { ...machine, mood: 'stopped' },
    [
      { tell: 'requestError', value },
      { tell: 'paused', value },
    ],
  ];
}

/** @param {Machine} machine @param {{ missing: Record<string, any>, held?: boolean }} input @returns {Step} */
function diffed(machine, { missing, held }) {
  if (Object.keys(missing).length === 0) return tell({ ...machine, held }, []);
  return [{ ...machine, held, state: 'fetching' }, [{ ask: 'fetch', value: missing }]];
}

/**
 * `more`: the batch has others.
 * @param {Machine} machine @param {{ docs: any[], more?: boolean, held?: boolean }} input @returns {Step}
 */
function fetched(machine, { docs, more = false, held }) {
  const counts = { ...machine.counts, docs_read: machine.counts.docs_read + docs.length };
  const next = { ...machine, held, counts, batch: { ...batchOf(machine), docs, more } };
  if (docs.length === 0) return tell(next, []);
  return [{ ...next, state: 'writing' }, [{ ask: 'write', value: docs }]];
}

/** Until the write that is under way has its answer. @param {Machine} machine @param {any} input @returns {Step} */
function wait(machine, input) {
  return [{ ...machine, after: input }, []];
}

/**
 * What the target said of each document that it answered for; with `failure`, those were not
 * all. As PouchDB, a refusal by name counts for all leaves of a document, and only
 * `unauthorized` and `forbidden` are passed over.
 * @param {Machine} machine @param {{ docs: any[], results: any[], failure?: any, held?: boolean }} input @returns {Step}
 */
function written(machine, { docs, results, failure, held }) {
  const refused = new Map(
    results.filter((result) => result.error).map((result) => [result.id, result]),
  );
  const errors = docs.flatMap((doc) => refused.get(doc._id) ?? []);
  const changed = docs.filter((doc) => !refused.has(doc._id));
  const before = machine.counts;
  const unanswered = failure ? batchOf(machine).docs.length - docs.length : 0;
  const counts = {
    ...before,
    docs_written: before.docs_written + docs.length - refused.size,
    doc_write_failures: before.doc_write_failures + refused.size + unanswered,
    errors: [...before.errors, ...errors],
  };
  const after = machine.after ?? (failure ? { type: 'failed', error: failure } : null);
  return tell(
    { ...machine, held, counts, after },
    changed,
    errors.filter(isDenial).map((error) => ({ tell: 'denied', value: error })),
  );
}

/**
 * `docs` were written. Their checkpoint waits until every listener has returned.
 * @param {Machine} machine @param {any[]} docs @param {Output[]} [denied] @returns {Step}
 */
function tell(machine, docs, denied = []) {
  const { last_seq, pending, more } = batchOf(machine);
  // Apps may pass `last_seq` as `since`, so advance it only after all earlier changes are written.
  const isWhole = !more && !machine.held && machine.after?.type !== 'failed';
  const counts = isWhole ? { ...machine.counts, last_seq } : machine.counts;
  const change = {
    ...counts,
    errors: [...counts.errors],
    docs,
    ...(typeof pending === 'number' && { pending }),
  };
  const outputs = [
    ...denied,
    ...(docs.length > 0 ? [{ tell: 'change', value: change }] : []),
    { ask: 'told' },
  ];
  return [{ ...machine, state: 'telling', counts }, outputs];
}

/** @param {Machine} machine @returns {Step} */
function told(machine) {
  const { after } = machine;
  if (after)
    return after.type === 'restart'
      ? start(machine)
      : failed({ ...machine, after: null }, /** @type {any} */ (after));
  if (batchOf(machine).more)
    return [{ ...machine, state: 'fetching' }, [{ ask: 'fetch', value: null }]];
  return save(machine);
}

/** How far the batch reached. @param {Machine} machine @returns {Step} */
function save(machine) {
  const { last_seq: seq, end = false } = batchOf(machine);
  return [
    { ...machine, state: 'saving' },
    [{ ask: machine.held ? 'hold' : 'save', value: { seq, end } }],
  ];
}

/** @param {Machine} machine @returns {Step} */
function saved(machine) {
  const { last_seq, end } = batchOf(machine);
  if (!end) {
    const [next, outputs] = read(machine);
    return [
      next,
      machine.held
        ? outputs
        : [{ tell: 'checkpoint', value: { checkpoint: last_seq } }, ...outputs],
    ];
  }
  if (machine.live) return read({ ...machine, caughtUp: true });
  return [
    { ...machine, state: 'finishing', mood: 'pending' },
    [{ tell: 'paused' }, { ask: 'told' }],
  ];
}

/** @param {Machine} machine @returns {Step} */
function complete(machine) {
  return [
    { ...machine, state: 'ended' },
    [{ tell: 'complete', value: result(machine, 'complete') }],
  ];
}

/** @param {Machine} machine @param {{ error: any }} input @returns {Step} */
function failed(machine, { error }) {
  const value = { error, result: result(machine, 'aborting') };
  if (!machine.retry || isDenial(error) || error instanceof DatabaseDeletedError)
    return [{ ...machine, state: 'ended' }, [{ tell: 'error', value }]];
  const paused = machine.mood === 'stopped' ? [] : [{ tell: 'paused', value }];
  return [
    { ...machine, state: 'resting', mood: 'stopped', counts: none() },
    [{ tell: 'requestError', value }, ...paused, { ask: 'rest', value: error }],
  ];
}

/** @param {Machine} machine @returns {Step} */
function cancel(machine) {
  return [
    { ...machine, state: 'ended' },
    [{ tell: 'complete', value: result(machine, 'cancelled') }],
  ];
}

/** @param {Machine} machine @returns {Step} */
function endAfterSaving(machine) {
  return [{ ...machine, state: 'ending' }, []];
}

/** @param {Machine} machine @returns {Step} */
function stay(machine) {
  return [machine, []];
}

/** @param {Machine} machine @param {'complete' | 'cancelled' | 'aborting'} status */
function result({ counts }, status) {
  return { ok: status !== 'aborting', ...counts, status };
}

/** @param {Machine} machine */
function batchOf({ batch }) {
  return /** @type {Batch} */ (batch);
}

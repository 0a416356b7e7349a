// From a seed to a plan: what is replicated, how, and what goes wrong when. Says nothing of how
// the replication has to cope with it.

import { faults } from '../couch/index.mjs';
import { Dice } from './dice.mjs';

/**
 * @typedef {{ what: string, action: any, path: RegExp, from: number, to: number, every: number, times: number }} Fault
 *   between two times (ms), every so many-th request of that path fails, at most so many
 * @typedef {ReturnType<typeof forecast>} Plan
 */

const PATHS = [/./, /./, /./, /_changes/, /_bulk_get/, /_bulk_docs/, /_revs_diff/, /_local/];

/** @type {Record<string, (dice: Dice) => any>} */
const ACTIONS = {
  500: () => faults.status(500, { error: 'internal_server_error', reason: 'No DB shards could be opened.' }),
  503: () => faults.status(503, { error: 'service_unavailable', reason: 'maintenance' }),
  429: (dice) => faults.status(429, { error: 'too_many_requests', reason: 'slow down' }, dice.chance(0.5) ? { 'Retry-After': '1' } : {}),
  'a page': () => faults.html(200),
  'reset before': () => faults.resetBefore(),
  'reset after': () => faults.resetAfter(),
  truncated: (dice) => faults.truncate(dice.magnitude(1, 100_000)),
  'cut off': (dice) => faults.truncate(dice.magnitude(1, 100_000), { reset: true }),
  silence: () => faults.hang(),
};

/** @param {number} seed */
export function forecast(seed) {
  const dice = new Dice(seed);
  const direction = dice.pick(/** @type {const} */ (['from', 'from', 'to', 'sync']));
  const live = dice.chance(0.6);
  const retry = live || dice.chance(0.5);
  const lasts = dice.between(800, 3500);
  const largest = dice.pick([300, 300, 2_000, 20_000]);
  const docs = dice.magnitude(700, largest > 10_000 ? 1000 : 3000);
  const list = Array.from({ length: dice.between(1, 4) }, () => fault(dice, lasts));
  const hangs = list.some(({ what }) => what === 'silence');
  return {
    seed, direction, live, retry, docs, largest, lasts,
    latency: dice.pick([0, 0, 5, 20, 40]),
    shards: dice.between(1, 4),
    faults: list,
    /** How long (ms) some documents are answered with errors, and one in how many. */
    busy: dice.chance(0.35) ? { until: dice.between(200, lasts), oneIn: dice.magnitude(5, 500) } : null,
    gone: dice.chance(0.35) ? gone(dice, lasts) : null,
    /** The write of replicated documents to the local database that fails. */
    failingWrite: dice.chance(0.25) ? dice.between(1, 4) : null,
    editEvery: dice.between(60, 400),
    options: {
      ...(dice.chance(0.5) && { batch_size: dice.magnitude(Math.ceil(docs / 60), 500) }),
      ...(dice.chance(0.2) && { batches_limit: dice.between(1, 5) }),
      // Silence is noticed by the heartbeats that do not come.
      ...(hangs && { heartbeat: 500 }),
    },
    /** Wait (ms) before a new attempt; null for PouchDB's own. */
    backOff: dice.chance(0.85) ? dice.magnitude(20, 500) : null,
    fastSync: {
      ...((hangs || dice.chance(0.5)) && { stallTimeout: dice.between(1000, 2000) }),
      ...(dice.chance(0.25) && { maxBufferBytes: dice.magnitude(65_536, 4_000_000) }),
      ...(dice.chance(0.25) && { concurrency: dice.between(1, 6) }),
      ...(dice.chance(0.2) && { first: { limit: dice.magnitude(1, 300) } }),
      ...(dice.chance(0.2) && { revsLimit: 20 }),
    },
    /** Both sides were in sync before: the app is opened, as every day. */
    isAgain: dice.chance(0.3),
    /** How long (ms) the app stays open until it is closed and opened again. */
    openFor: live && dice.chance(0.3) ? dice.magnitude(30, 1000) : null,
  };
}

/** @param {Dice} dice @param {number} lasts @returns {Fault} */
function fault(dice, lasts) {
  const what = dice.pick(Object.keys(ACTIONS));
  const common = { what, action: ACTIONS[what](dice), path: dice.pick(PATHS) };
  // One request somewhere, or a bad time.
  if (dice.chance(0.4)) return { ...common, from: 0, to: lasts, every: dice.between(1, 15), times: dice.between(1, 2) };
  const from = dice.chance(0.3) ? 0 : dice.between(0, lasts);
  return { ...common, from, to: from + dice.between(50, 1500), every: dice.between(1, 3), times: Infinity };
}

/** @param {Dice} dice @param {number} lasts */
function gone(dice, lasts) {
  const from = dice.between(0, lasts);
  return { from, to: from + dice.magnitude(200, 2000) };
}

/** A plan on one line. @param {Plan} plan */
export function told({ direction, live, retry, docs, largest, latency, faults: list, busy, gone, failingWrite, options, backOff, fastSync, isAgain, openFor }) {
  const parts = [
    `${live ? 'live' : retry ? 'once, retry' : 'once'} ${direction}`, `${docs} docs to ${largest} bytes`, `${latency} ms`,
    ...list.map(({ what, path, from, to, every, times }) =>
      `${what} at ${path.source} ${times === Infinity ? `${from}-${to} ms, 1 in ${every}` : `after ${every}, ${times} times`}`),
    busy && `errors for 1 in ${busy.oneIn} docs to ${busy.until} ms`,
    gone && `gone ${gone.from}-${gone.to} ms`,
    isAgain && 'in sync before',
    openFor && `opened again each ${openFor} ms`,
    failingWrite && `local write ${failingWrite} fails`,
    JSON.stringify({ ...options, ...fastSync, ...(backOff === null && { backOff: 'default' }) }),
  ];
  return parts.filter(Boolean).join('; ');
}

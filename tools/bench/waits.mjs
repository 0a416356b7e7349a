// `npm run bench -- --waits`: what people wait for when they open an app. Is yesterday's news there? Are my last notes
// there, on a new device?
//
// Decides these scenes. Each run has a process and a LevelDB of its own, and ends as soon as its documents can be read.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { VARIANTS } from '../doctor/runner/variants.js';
import { loadPouchDB } from '../demo/pouch.mjs';
import { median } from './report.mjs';
import { SETS } from './sets.mjs';

const HERE = fileURLToPath(import.meta.url);
const RECENT = 200;
/** The column with the option for a new device. */
export const RECENT_FIRST = 'with `first`';
const COLUMNS = {
  builtin: { runner: 'builtin' },
  tuned: { runner: 'tuned' },
  plugin: { runner: 'plugin' },
  [RECENT_FIRST]: { runner: 'plugin', fastSync: { first: { limit: RECENT } } },
};

/**
 * @typedef {{runner: string, url: string, name: string, plugin?: string, fastSync?: object, ids: string[], enough?: number, all?: boolean, edits?: any[]}} Job
 * @typedef {{name: string, rtt: number, docs: number, columns: string[], deleted?: number, opens?: boolean, ids: (leaves: any[]) => string[], enough?: number, short?: string}} Scene
 * @typedef {{scene: Scene, by: Record<string, {readable: number, all?: number}>}} Wait medians in ms, by column
 */

const ids = (/** @type {any[]} */ leaves) => leaves.map(({ _id }) => _id);
const OPENING = { docs: 1000, columns: ['builtin', 'tuned', 'plugin'], opens: true, ids: () => [] };
/** @type {Scene[]} */
const SCENES = [
  {
    ...OPENING,
    name: 'An app is opened: 10 new notes on the server, 2 on the device',
    rtt: 166,
    short: 'What is new, when the app is opened',
  },
  { ...OPENING, name: 'The same', rtt: 45 },
  // A server mixes the shards of a database: which ones are the very latest, nobody can tell.
  {
    name: 'A new device: 200 recent ones of 10,000 notes',
    rtt: 45,
    docs: 10_000,
    columns: Object.keys(COLUMNS),
    ids: (leaves) => ids(leaves.slice(-5 * RECENT)),
    enough: RECENT,
    short: `[${RECENT} recent notes](docs/usage.md#recent-notes-first) of 10,000, on a new device`,
  },
  {
    name: 'A new device: the 100 notes left of 10,000',
    rtt: 45,
    docs: 10_000,
    deleted: 9_900,
    columns: ['builtin', 'tuned', 'plugin'],
    ids: (leaves) => ids(leaves.filter(({ _deleted }) => !_deleted)),
  },
];

/**
 * @param {import('./place.mjs').Place} place @param {import('./options.mjs').Plan} plan
 * @returns {Promise<Wait[]>}
 */
export async function measureWaits(place, plan) {
  const waits = [];
  for (const scene of SCENES) {
    const leaves = (await SETS.notes.make(scene.docs)).map(
      (/** @type {any} */ doc, /** @type {number} */ at) =>
        at % 100 < (scene.deleted ?? 0) / 100
          ? { _id: doc._id, _rev: doc._rev, _revisions: doc._revisions, _deleted: true }
          : doc,
    );
    place.delay.setRtt(scene.rtt);
    /** @type {Record<string, {readable: number, all?: number}[]>} */
    const times = Object.fromEntries(scene.columns.map((column) => [column, []]));
    for (let round = 0; round < plan.rounds; round++) {
      for (const at of scene.columns.keys()) {
        const column = scene.columns[(at + round) % scene.columns.length];
        times[column].push(
          await run(place, scene, leaves, {
            ...COLUMNS[/** @type {'plugin'} */ (column)],
            plugin: plan.plugin,
          }),
        );
        console.error(
          `  ${scene.name}, ${scene.rtt} ms, ${column}: ${JSON.stringify(times[column].at(-1))}`,
        );
      }
    }
    waits.push({
      scene,
      by: Object.fromEntries(
        Object.entries(times).map(([column, runs]) => [
          column,
          {
            readable: /** @type {number} */ (median(runs.map((run) => run.readable))),
            all: median(runs.flatMap((run) => run.all ?? [])),
          },
        ]),
      ),
    });
  }
  return waits;
}

/** @param {Wait[]} waits @returns {string} a Markdown table */
export function waitsTable(waits) {
  const head = Object.keys(COLUMNS);
  const lines = waits.map(({ scene, by }) => {
    const cells = head.map((column) =>
      by[column]
        ? `${seconds(by[column].readable)}${by[column].all ? ` (${seconds(by[column].all)})` : ''}`
        : '',
    );
    return `| ${scene.name} | ${scene.rtt} ms | ${cells.join(' | ')} |`;
  });
  return [
    `| Until it can be read | Distance | ${head.join(' | ')} |`,
    `|---|---|${'---:|'.repeat(head.length)}`,
    ...lines,
  ].join('\n');
}

/** @param {number | undefined} ms */
const seconds = (ms = NaN) => `${(ms / 1000).toFixed(2)} s`;

/** @param {import('./place.mjs').Place} place @param {Scene} scene @param {any[]} leaves @param {{runner: string, plugin?: string, fastSync?: object}} who */
async function run(place, scene, leaves, who) {
  const folder = await mkdtemp(path.join(os.tmpdir(), 'fast-sync-bench-'));
  // One that is opened again is written to; the others can share theirs.
  const remote = await (scene.opens
    ? place.create()
    : place.filled(scene.name, async () => leaves));
  const job = { ...who, url: place.urlOf(remote, false), name: path.join(folder, 'local') };
  try {
    if (!scene.opens) return await child({ ...job, ids: scene.ids(leaves), enough: scene.enough });
    const write = (/** @type {any[]} */ docs) =>
      place.ask('POST', `/${remote}/_bulk_docs`, JSON.stringify({ docs }));
    const fresh = (/** @type {string} */ prefix, /** @type {number} */ count) =>
      Array.from({ length: count }, (_, n) => ({ _id: `${prefix}-${n}`, text: 'new' }));
    await write(leaves.map(({ _id, _rev, _revisions, ...body }) => ({ _id, ...body })));
    await child({ ...job, ids: [], all: true, edits: fresh('here', 2) });
    await write(fresh('there', 10));
    return await child({ ...job, ids: ids(fresh('there', 10)), all: true });
  } finally {
    if (scene.opens) await place.drop(remote);
    await rm(folder, { recursive: true, force: true });
  }
}

/** @param {Job} job @returns {Promise<{readable: number, all?: number}>} ms */
async function child(job) {
  const forked = fork(HERE, [], { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  forked.send(job);
  const [times] = await Promise.race([
    once(forked, 'message'),
    once(forked, 'exit').then(() => {
      throw new Error(`${job.runner} ended early`);
    }),
  ]);
  forked.kill('SIGKILL');
  return times;
}

if (process.argv[1] === HERE) {
  process.once('disconnect', () => process.exit(0));
  /** @type {[Job]} */
  const [{ runner, url, name, plugin, fastSync, ids: keys, enough = keys.length, all, edits }] =
    /** @type {any} */ (await once(process, 'message'));
  const PouchDB = await loadPouchDB(/** @type {'plugin'} */ (runner), plugin);
  const db = new PouchDB(name);
  await db.info();
  const start = performance.now();
  /** @type {{readable?: number, all?: number}} */
  const times = {};
  const options = {
    ...VARIANTS[/** @type {'plugin'} */ (runner)].options,
    ...(fastSync && { fastSync }),
  };
  const sync = db.sync(url, options);
  const look = async () => {
    const { rows } = await db.allDocs({ keys });
    if (times.readable || rows.filter((/** @type {any} */ row) => !row.error).length < enough)
      return;
    times.readable = performance.now() - start;
    if (!all) process.send?.(times);
  };
  sync.on('first', look);
  sync.on('change', look);
  await sync;
  times.all = performance.now() - start;
  if (edits) await db.bulkDocs(edits);
  await db.close();
  process.send?.(times);
}

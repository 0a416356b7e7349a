// What a command line asks to be measured.
//
// Decides the names of everything that can be chosen, the presets, and what a mistake is answered with. Runs nothing.
import { parseArgs } from 'node:util';
import { SETS } from './sets.mjs';

export const DIRECTIONS = {
  pull: 'from a remote database into an empty local one',
  resync: 'the same again, with nothing new',
  push: 'from a local database into an empty remote one',
  remote: 'from a remote database into an empty remote one',
  sync: 'both ways between a remote database and an empty local one',
};
export const PLATFORMS = ['node-memory', 'node-leveldb', 'chromium-indexeddb', 'chromium-idb'];
/** The floors write the same documents with nothing but bulkDocs: all at once, and by 1,000. */
export const RUNNERS = ['builtin', 'tuned', 'plugin', 'floor', 'floor1000'];

/**
 * @typedef {{dir: keyof typeof DIRECTIONS, set: string, docs: number, rtt: number, cluster: number, on: string}} Row
 * @typedef {{rows: Row[], rounds: number, warm: number, runners: string[], write: boolean, json?: string, plugin?: string, fastOptions?: object, lines: boolean, line?: string, waits: boolean}} Plan
 */

/** The rows of the README, the first of which is its picture, and a cluster. @type {Partial<Row>[]} */
const QUICK = [
  { set: 'notes', on: 'chromium-idb' },
  { set: 'notes' },
  { set: 'attachments', on: 'chromium-indexeddb' },
  { rtt: 0, cluster: 166 },
];

/** The rows of docs/benchmarks.md. @type {Partial<Row>[]} */
const PROMISED = [
  ...QUICK,
  ...[0, 45, 166].map((rtt) => ({ rtt })),
  { set: 'small', docs: 10_000 },
  ...[0, 166].map((rtt) => ({ set: 'notes', rtt })),
  { on: 'node-leveldb' },
  { set: 'notes', on: 'node-leveldb' },
  { on: 'chromium-idb' },
  { on: 'chromium-indexeddb' },
  { set: 'notes', on: 'chromium-indexeddb' },
  { dir: 'resync' },
  { set: 'attachments-1mb' },
  { set: 'attachments-2kb' },
  { set: 'attachments' },
  { dir: 'push' },
  { dir: 'push', set: 'notes' },
  { dir: 'remote' },
  { dir: 'remote', set: 'notes' },
  { dir: 'sync', set: 'notes' },
];

export const USAGE = `npm run bench -- [options]

What to measure:
  (nothing)          everything in docs/benchmarks.md; takes about half an hour
  --quick            only what the README shows; takes a few minutes
  --lines            bad connections: how many documents arrive in a given time;
                     takes about a quarter of an hour
  --waits            what people wait for when they open an app; takes a few
                     minutes
  --line TEXT        only the bad connections with TEXT in their name
or choose yourself; lists are separated by commas:
  --dir LIST         ${Object.keys(DIRECTIONS).join(', ')}
  --set LIST         ${Object.keys(SETS).join(', ')}
  --on LIST          ${PLATFORMS.join(', ')}
  --docs LIST        number of documents; each set has its own default
  --rtt LIST         round trip to the server in ms (45)
  --cluster MS       round trip between the nodes of a simulated cluster in ms

How to measure:
  --rounds N         runs of each; the median is reported (3, with --quick 1)
  --warm N           untimed runs before each measured one (0)
  --only LIST        ${RUNNERS.join(', ')}
  --plugin FILE      another build of the plugin
  --fast-options J   the option fastSync, as JSON
  --json FILE        save every run
  --write            update docs/benchmarks.md, its chart and the README

CouchDB is installed and started with micromamba. To use your own, set
COUCH_URL=http://admin:password@host:5984. Databases named fast-sync-bench-*
are created there, and deleted at the end. If neither is possible, a slower
embedded server is used.`;

export class UsageError extends Error {}

/** @param {string[]} argv @returns {Plan | undefined} nothing when help is asked for */
export function plan(argv) {
  let values;
  try {
    const text = { type: /** @type {'string'} */ ('string') },
      flag = { type: /** @type {'boolean'} */ ('boolean') };
    ({ values } = parseArgs({
      args: argv,
      options: {
        dir: text,
        set: text,
        docs: text,
        rtt: text,
        cluster: text,
        on: text,
        rounds: text,
        warm: text,
        only: text,
        plugin: text,
        'fast-options': text,
        json: text,
        quick: flag,
        write: flag,
        lines: flag,
        line: text,
        waits: flag,
        help: { ...flag, short: 'h' },
      },
    }));
  } catch (error) {
    throw new UsageError(/** @type {Error} */ (error).message);
  }
  if (values.help) return undefined;
  const rows =
    values.dir || values.set || values.docs || values.rtt || values.cluster || values.on
      ? product(values)
      : (values.quick ? QUICK : PROMISED).map(complete);
  return {
    rows,
    rounds: number('rounds', values.rounds ?? (values.quick ? '1' : '3')),
    warm: number('warm', values.warm ?? '0'),
    runners: values.only ? names('only', values.only, RUNNERS) : RUNNERS,
    write: values.write ?? false,
    json: values.json,
    plugin: values.plugin,
    lines: Boolean(values.lines || values.line),
    line: values.line,
    waits: values.waits ?? false,
    fastOptions: values['fast-options'] ? json(values['fast-options']) : undefined,
  };
}

/** @param {Partial<Row>} some @returns {Row} */
function complete(some) {
  const set = some.set ?? 'small';
  return {
    dir: 'pull',
    docs: SETS[set].docs,
    rtt: 45,
    cluster: 0,
    on: 'node-memory',
    ...some,
    set,
  };
}

/** @param {{dir?: string, set?: string, docs?: string, rtt?: string, cluster?: string, on?: string}} values */
function product(values) {
  const dirs = /** @type {Row['dir'][]} */ (
    names('dir', values.dir ?? 'pull', Object.keys(DIRECTIONS))
  );
  const sets = names('set', values.set ?? 'small', Object.keys(SETS));
  const rtts = (values.rtt ?? '45').split(',').map((rtt) => number('rtt', rtt));
  const cluster = number('cluster', values.cluster ?? '0');
  const platforms = names('on', values.on ?? 'node-memory', PLATFORMS);
  const counts = values.docs?.split(',').map((docs) => ({ docs: number('docs', docs) })) ?? [{}];
  return dirs.flatMap((dir) =>
    sets.flatMap((set) =>
      counts.flatMap((count) =>
        rtts.flatMap((rtt) =>
          platforms.map((on) => complete({ dir, set, rtt, cluster, on, ...count })),
        ),
      ),
    ),
  );
}

const PLACES = {
  'node-memory': 'Node, in memory',
  'node-leveldb': 'Node, LevelDB',
  'chromium-indexeddb': 'Chromium, `indexeddb`',
  'chromium-idb': 'Chromium, `idb`',
};
const WAYS = {
  pull: '',
  resync: ', again with nothing new',
  push: ', to the server',
  remote: ', from server to server',
  sync: ', both ways',
};

/** A row in words. @param {Row} row */
export function inWords({ dir, set, docs, rtt, cluster, on }) {
  return {
    what: `${docs.toLocaleString('en-US')} ${SETS[set].words}${WAYS[dir]}`,
    distance:
      [rtt && `${rtt} ms`, cluster && `nodes ${cluster} ms apart`].filter(Boolean).join(', ') ||
      'none',
    local: dir === 'remote' ? '–' : PLACES[/** @type {keyof typeof PLACES} */ (on)],
  };
}

/** @param {Row} row */
export function inALine(row) {
  return Object.values(inWords(row)).join('; ').replaceAll('`', '');
}

/** @param {string} option @param {string} list @param {string[]} allowed */
function names(option, list, allowed) {
  const chosen = list.split(',').map((name) => name.trim());
  const wrong = chosen.find((name) => !allowed.includes(name));
  if (wrong !== undefined)
    throw new UsageError(
      `--${option}: ${JSON.stringify(wrong)} is not one of ${allowed.join(', ')}`,
    );
  return chosen;
}

/** @param {string} option @param {string} text */
function number(option, text) {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 0 || text.trim() === '')
    throw new UsageError(`--${option}: ${JSON.stringify(text)} is not a whole number`);
  return value;
}

/** @param {string} text */
function json(text) {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new UsageError(`--fast-options: ${/** @type {Error} */ (error).message}`);
  }
}

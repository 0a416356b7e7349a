// `--write`: docs/benchmarks.md, docs/race.svg, and the figures between the marks in the README.
//
// Decides what is told to users, and how; every figure comes from report.mjs.
import { readFile, writeFile } from 'node:fs/promises';
import os from 'node:os';
import { formatCount, formatRatio, formatSeconds } from '../doctor/runner/format.js';
import { VARIANT_NAMES } from '../doctor/runner/variants.js';
import { findOrInstallChromium } from '../../scripts/lib/setup.mjs';
import { captureOutput } from '../../scripts/lib/run.mjs';
import { loadedBy } from '../../scripts/lib/sizes.mjs';
import { PLUGIN } from '../demo/pouch.mjs';
import { chart } from './chart.mjs';
import { inWords } from './options.mjs';
import { BOUND_FROM } from './report.mjs';
import { RECENT_FIRST, waitsTable } from './waits.mjs';

const ROOT = new URL('../../', import.meta.url);
/** So many round trips are what a sync needs at least; with fewer than this, they are most of its time. */
const FEW_TRIPS = 12;
const IN_README = 3;
const MARKS = /(<!-- measured:begin -->\n)[^]*(<!-- measured:end -->)/;
/** What `--lines` and `--waits` measure, apart from the rest. */
const LINES = /(<!-- lines:begin -->\n)[^]*(<!-- lines:end -->)/;
const WAITS = /(<!-- waits:begin -->\n)[^]*(<!-- waits:end -->)/;
const BENCHMARKS = new URL('docs/benchmarks.md', ROOT);
const HEADS = ['PouchDB', '`batch_size: 1000`', 'with the plugin'];

/** @typedef {import('./report.mjs').Summary} Summary */
/** @typedef {{server: string, rounds: number, warm: number, args: string[]}} About */

/** @param {Summary[]} summaries without a failed run @param {About} about */
export async function writePages(summaries, about) {
  if (!summaries.every(({ by }) => VARIANT_NAMES.every((who) => by[who]?.ms))) {
    console.log('Nothing was written: --write needs builtin, tuned and plugin.');
    return;
  }
  const [race] = summaries;
  const title = `First sync of ${inWords(race.row).what}, ${where(race)}`;
  const names = ['PouchDB', 'with batch_size 1000', 'with pouchdb-fast-sync'];
  const colours = /** @type {const} */ (['builtin', 'tuned', 'plugin']);
  const bars = colours.map((colour, i) => ({
    name: names[i],
    colour,
    ms: /** @type {number} */ (race.by[colour]?.ms),
  }));
  const spoken =
    `${title}: ${bars.map(({ name, ms }) => `${name} ${seconds(ms)}`).join(', ')}`.replaceAll(
      '`',
      '',
    );
  const readme = await readFile(new URL('README.md', ROOT), 'utf8');
  if (!MARKS.test(readme))
    throw new Error('README.md has lost the marks measured:begin and measured:end');
  const { eager, lazy } = loadedBy(PLUGIN);
  const size = `The plugin adds ${kB(eager)} to your app, and loads another ${kB(lazy)} when the first replication starts (gzipped).`;
  const figures = `![${spoken}](docs/race.svg)\n\n${readmeTable(summaries.slice(0, IN_README))}\n\n${size}\n`;
  await writeFile(new URL('docs/race.svg', ROOT), chart(title.replaceAll('`', ''), bars));
  await writeFile(
    new URL('README.md', ROOT),
    readme.replace(MARKS, (_, begin, end) => begin + figures + end),
  );
  await writeFile(BENCHMARKS, await page(summaries, about, spoken));
  console.log('Written: docs/benchmarks.md, docs/race.svg, README.md');
}

/** The part about bad connections. @param {string} table as `--lines` prints it */
export async function writeLines(table) {
  await writePart(
    LINES,
    `Documents that can be read after a tenth, a quarter, a half and all of the time, on ${today()}. In Node, with \`live\` and \`retry\`, 10,000 notes of 1 kB.`,
    table,
  );
}

/** The part about opening an app, here and in the README. @param {import('./waits.mjs').Wait[]} waits */
export async function writeWaits(waits) {
  await writePart(
    WAITS,
    `In Node with LevelDB, each run in a fresh process, on ${today()}. In brackets: until everything is exchanged, both ways.`,
    waitsTable(waits),
  );
  const rows = waits
    .filter(({ scene }) => scene.short)
    .map(({ scene, by }) => {
      const best = by[RECENT_FIRST] ?? by.plugin;
      return [
        `${scene.short}, ${scene.rtt} ms away`,
        seconds(by.builtin.readable),
        seconds(by.tuned.readable),
        seconds(best.readable),
      ];
    });
  const file = new URL('README.md', ROOT);
  await writeFile(
    file,
    (await readFile(file, 'utf8')).replace(
      WAITS,
      (_, begin, end) => `${begin}${table(['Until you can read', ...HEADS], rows)}\n${end}`,
    ),
  );
}

/** @param {RegExp} marks @param {string} told @param {string} table */
async function writePart(marks, told, table) {
  const named = VARIANT_NAMES.reduce(
    (text, who, i) => text.replace(`| ${who} |`, `| ${HEADS[i]} |`),
    table,
  );
  await writeFile(
    BENCHMARKS,
    (await readFile(BENCHMARKS, 'utf8')).replace(
      marks,
      (_, begin, end) => `${begin}${told}\n\n${named}\n${end}`,
    ),
  );
  console.log('Written: docs/benchmarks.md');
}

const today = () => new Date().toISOString().slice(0, 10);

/** @param {Summary[]} summaries @param {About} about @param {string} spoken */
async function page(summaries, { server, rounds, warm, args }, spoken) {
  const isPull = ({ row }) => row.dir === 'pull';
  const others = summaries.filter((summary) => !isPull(summary));
  const before = await readFile(BENCHMARKS, 'utf8');
  const [[lines], [waits]] = [LINES, WAITS].map((marks) => marks.exec(before) ?? ['']);
  return `<!-- Written by npm run bench -- --write: change tools/bench/write.mjs, not this. -->
# Benchmarks

How long a sync takes with plain PouchDB, with \`batch_size: 1000\` (the best-known way to tune it), and with pouchdb-fast-sync.

![${spoken}](race.svg)

## First syncs

From a server into an empty local database. In browsers, \`idb\` is PouchDB's default adapter; \`indexeddb\` is the newer one.

${times(summaries.filter(isPull))}
${others.length ? `\n## Other syncs\n\n${times(others)}\n` : ''}
"Faster" is how many times as fast the plugin is, compared with PouchDB and with \`batch_size: 1000\`. "Distance" is the round trip to the server. Where it says that nodes are apart, a single CouchDB was made to behave like a cluster: each request waits once for another node, and twice if a majority of the replicas has to answer.

"Bounded by" names what takes most of the plugin's time. For "local writes", the time in brackets is what \`bulkDocs\` alone needs for the same documents. "Distance" means that a few round trips are most of the time. Everything else is "the server".

## Opening an app

${waits}

## Bad connections

${lines}

## First documents, requests, traffic and memory

${costs(summaries)}

Each cell reads PouchDB / \`batch_size: 1000\` / the plugin. "First 100 documents" is the time until they can be read. Requests in browsers include preflights. Memory is the peak of the Node process. Long tasks block the page's main thread for more than 50 ms; the longest is in brackets.

## How it was measured

- ${today()}, on ${os.cpus().length} cores (${os.cpus()[0].model.trim()}), ${Math.round(os.totalmem() / 2 ** 30)} GB of memory, ${os.type()}
- ${(await versions(summaries, server)).join(', ')}
- Server, browser and Node run on the same machine. A proxy between them simulates the distance.
- ${rounds === 1 ? 'One run of each' : `Medians of ${rounds} runs`}. The contestants take turns, ${warm ? `each run after ${warm} more in its process` : "each in a fresh process or browser, so the time includes loading the plugin's engine"}.
- After every run, the databases were compared and found equal.

## Run it yourself

In a clone of the repository:

\`\`\`sh
npm run bench -- ${args.join(' ').replace(/ ?--write| ?--json \S+/g, '')} --write
npm run bench -- --help
\`\`\`

The benchmark installs and starts CouchDB 3.3.1 with \`micromamba\` (Linux on x86-64). For another server or version, set \`COUCH_URL=http://admin:password@localhost:5984\`. Databases named \`fast-sync-bench-*\` are created there, and deleted at the end. If neither is possible, it uses an embedded server, which runs on one thread and is slower than CouchDB.
`;
}

/** @param {Summary[]} summaries */
function readmeTable(summaries) {
  return table(
    ['First sync of', ...HEADS],
    summaries.map((summary) => [
      `${inWords(summary.row).what}, ${where(summary)}`,
      ...VARIANT_NAMES.map((who) => seconds(summary.by[who]?.ms)),
    ]),
  );
}

/** @param {Summary[]} summaries */
function times(summaries) {
  return table(
    ['', 'Distance', 'Local database', ...HEADS, 'Faster', 'Bounded by'],
    summaries.map((summary) => {
      const { what, distance, local } = inWords(summary.row);
      return [
        what,
        distance,
        local,
        ...VARIANT_NAMES.map((who) => seconds(summary.by[who]?.ms)),
        `${factor(summary.vsStock)} / ${factor(summary.vsTuned)}`,
        bound(summary),
      ];
    }),
  );
}

/** @param {Summary[]} summaries */
function costs(summaries) {
  const heads = [
    '',
    'Distance',
    'Local database',
    'First 100 documents',
    'Requests',
    'MB',
    'Memory, MB',
    'Long tasks',
  ];
  return table(
    heads,
    summaries.map(({ row, by }) => {
      const { what, distance, local } = inWords(row);
      const each = (/** @type {(entry: any) => string | undefined} */ cell) => {
        const cells = VARIANT_NAMES.map((who) => cell(by[who]));
        return cells.every((text) => text === undefined) ? '' : cells.join(' / ');
      };
      const whole = (/** @type {number | undefined} */ n) =>
        n === undefined ? undefined : formatCount(n);
      return [
        what,
        distance,
        local,
        each(({ first }) => (first === undefined ? undefined : seconds(first))),
        each(({ requests }) => whole(requests)),
        each(({ bytes }) => (bytes === undefined ? undefined : (bytes / 1e6).toFixed(1))),
        each(({ peak }) => whole(peak && peak / 1e6)),
        each(({ longTasks, longest }) =>
          longTasks === undefined
            ? undefined
            : longTasks
              ? `${whole(longTasks)} (${whole(longest)} ms)`
              : '0',
        ),
      ];
    }),
  );
}

/** What most of the plugin's time goes into. @param {Summary} summary */
function bound({ row, by }) {
  const ms = /** @type {number} */ (by.plugin?.ms);
  const writes = by.floor1000?.ms ?? by.floor?.ms;
  if (writes && writes > ms * BOUND_FROM) return `local writes (${seconds(writes)})`;
  const trip = row.rtt + row.cluster;
  if (trip && ms / trip < FEW_TRIPS) return `distance (${Math.round(ms / trip)} round trips)`;
  return 'the server';
}

/** @param {Summary} summary */
function where({ row }) {
  const { distance, local } = inWords(row);
  return `${distance === 'none' ? 'no distance' : row.cluster ? distance : `${distance} away`} (${local})`;
}

/** @param {Summary[]} summaries @param {string} server */
async function versions(summaries, server) {
  const version = async (/** @type {string} */ file) =>
    JSON.parse(await readFile(new URL(file, ROOT), 'utf8')).version;
  const hasBrowser = summaries.some(({ row }) => row.on.startsWith('chromium'));
  const chromium = hasBrowser
    ? captureOutput((await findOrInstallChromium()) ?? '', ['--version'])
    : null;
  return [
    `pouchdb-fast-sync ${await version('package.json')}`,
    `PouchDB ${await version('node_modules/pouchdb/package.json')}`,
    server,
    `Node ${process.versions.node}`,
    ...(chromium ? [/^Chromium [\d.]+/.exec(chromium)?.[0] ?? chromium] : []),
  ];
}

/** @param {string[]} head @param {string[][]} rows a column that no row fills is left out */
function table(head, rows) {
  const kept = head.map((_, i) => i).filter((i) => rows.some((row) => row[i]));
  const line = (/** @type {string[]} */ cells) => `| ${kept.map((i) => cells[i]).join(' | ')} |`;
  return [
    line(head),
    `|${kept.map((i) => (/^($|Dist|Local|First sync|Until|Bound)/.test(head[i]) ? '---' : '---:')).join('|')}|`,
    ...rows.map(line),
  ].join('\n');
}

/** @param {number | undefined} ms */
const seconds = (ms) => (ms === undefined ? '–' : formatSeconds(ms));
/** @param {number} bytes */
const kB = (bytes) => `${(bytes / 1000).toFixed(bytes < 10_000 ? 1 : 0)} kB`;
/** @param {number | undefined} ratio */
const factor = (ratio) => (ratio === undefined ? '–' : formatRatio(ratio));

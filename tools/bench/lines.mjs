// `npm run bench -- --lines`: how many documents can be read after a while, over lines that are slow, break, or have a proxy
// that cuts or refuses large answers.
//
// Decides the lines, and how a replication is run on them: live and with retry, as an app does that wants to get through.
// Every run has a process of its own, which tells how many documents there are; its line begins when it does.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { VARIANTS } from '../doctor/runner/variants.js';
import { loadPouchDB } from '../demo/pouch.mjs';
import { startFaultProxy } from '../../tests/support/fault-proxy.mjs';
import { SETS } from './sets.mjs';

const HERE = fileURLToPath(import.meta.url);
const DOCS = 10_000;

/** @type {{name: string, seconds: number, conditions: import('../../tests/support/fault-proxy.mjs').NetworkConditions}[]} */
const LINES = [
  {
    name: '250 kB/s, a break every 6 s',
    seconds: 60,
    conditions: { bytesPerSecond: 250_000, resetEveryMs: 6_000 },
  },
  {
    name: '100 kB/s, a break every 8 s',
    seconds: 80,
    conditions: { bytesPerSecond: 100_000, resetEveryMs: 8_000 },
  },
  {
    name: '30 kB/s, a break every 30 s',
    seconds: 90,
    conditions: { bytesPerSecond: 30_000, resetEveryMs: 30_000 },
  },
  { name: '250 kB/s', seconds: 30, conditions: { bytesPerSecond: 250_000 } },
  {
    name: 'answers are cut at 60 kB',
    seconds: 30,
    conditions: { responseFault: () => ({ truncateAfterBytes: 60_000 }) },
  },
  {
    name: '502 for answers above 200 kB',
    seconds: 30,
    conditions: { responseFault: () => ({ rejectAboveBytes: 200_000 }) },
  },
];
/** At these parts of the time it is looked how many there are. */
const LOOKS = [0.1, 0.25, 0.5, 1];

/**
 * @param {import('./place.mjs').Place} place @param {import('./options.mjs').Plan} plan
 * @returns {Promise<string>} a Markdown table
 */
export async function measureLines(place, plan) {
  const source = await place.filled(
    `notes ${DOCS}`,
    () => /** @type {any} */ (SETS.notes.make(DOCS)),
  );
  const runners = plan.runners.filter((name) => name in VARIANTS);
  const lines = [
    `| Connection | ${runners.join(' | ')} |`,
    `|---|${'---:|'.repeat(runners.length)}`,
  ];
  for (const { name, seconds, conditions } of LINES.filter(
    (line) => !plan.line || line.name.includes(plan.line),
  )) {
    const cells = [];
    for (const runner of runners) {
      const line = await startFaultProxy(place.urlOf(source, true), { latency: 20, ...conditions });
      const counts = await run(runner, line.url, seconds, plan.plugin).finally(() => line.stop());
      cells.push(counts.map((count) => count.toLocaleString('en-US')).join(', '));
      console.error(`  ${name}, ${runner}: ${cells.at(-1)}`);
    }
    lines.push(`| ${name}, ${seconds} s | ${cells.join(' | ')} |`);
  }
  return lines.join('\n');
}

/** @param {string} runner @param {string} url @param {number} seconds @param {string} [plugin] */
async function run(runner, url, seconds, plugin) {
  const child = fork(HERE, [], { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  try {
    child.send({ runner, url, plugin });
    await once(child, 'message');
    const began = performance.now();
    const counts = [];
    for (const part of LOOKS) {
      await new Promise((resolve) => {
        setTimeout(resolve, began + part * seconds * 1000 - performance.now());
      });
      child.send('count');
      counts.push((await once(child, 'message'))[0]);
    }
    return counts;
  } finally {
    child.kill('SIGKILL');
  }
}

if (process.argv[1] === HERE) {
  process.once('disconnect', () => process.exit(0));
  // Stock's, where the line breaks while it opens the remote database.
  process.on('unhandledRejection', () => {});
  const [{ runner, url, plugin }] = await once(process, 'message');
  const PouchDB = await loadPouchDB(runner, plugin);
  const db = new PouchDB('local', { adapter: 'memory' });
  await db.info();
  process.on('message', async () => process.send?.((await db.info()).doc_count));
  process.send?.('ready');
  const replication = db.replicate.from(url, {
    ...VARIANTS[/** @type {'builtin'} */ (runner)].options,
    live: true,
    retry: true,
  });
  replication.on('error', (/** @type {any} */ error) =>
    console.error(`  ${runner} ended: ${error.message}`),
  );
  replication.catch(() => {});
}

// `npm run bench -- --network`: counts the documents that have arrived after a fixed time, over
// connections that are slow, get reset, or have a proxy that truncates or rejects large responses.
// The replications use `live` and `retry`, as an app on such a connection would.
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { startFaultProxy } from '../../tests/support/fault-proxy.mjs';
import { loadPouchDB } from '../demo/load-pouchdb.mjs';
import { serveParent, withChild } from '../doctor/runner/child-process.js';
import { formatCount } from '../doctor/runner/format.js';
import { measurePull } from '../doctor/runner/measure.js';
import { runVariants } from '../doctor/runner/variants.js';
import { DATASETS } from './datasets.mjs';
import { formatMarkdownTable } from './markdown.mjs';
import { isBaseline } from './workload.mjs';

const DOC_COUNT = 10_000;

/** The documents are counted at these fractions of a run's duration. */
const SAMPLE_FRACTIONS = [0.1, 0.25, 0.5, 1];

/** @typedef {import('../doctor/runner/variants.js').Variant} Variant */

/**
 * @typedef {object} Connection
 * @property {string} name
 * @property {number} seconds - Duration of a run.
 * @property {import('../../tests/support/fault-proxy.mjs').NetworkConditions} conditions
 */

/** @type {Connection[]} */
const CONNECTIONS = [
  {
    name: '250 kB/s, reset every 6 s',
    seconds: 60,
    conditions: { bytesPerSecond: 250_000, resetEveryMs: 6_000 },
  },
  {
    name: '100 kB/s, reset every 8 s',
    seconds: 80,
    conditions: { bytesPerSecond: 100_000, resetEveryMs: 8_000 },
  },
  {
    name: '30 kB/s, reset every 30 s',
    seconds: 90,
    conditions: { bytesPerSecond: 30_000, resetEveryMs: 30_000 },
  },
  { name: '250 kB/s', seconds: 30, conditions: { bytesPerSecond: 250_000 } },
  {
    name: 'responses truncated at 60 kB',
    seconds: 30,
    conditions: { responseFault: () => ({ truncateAfterBytes: 60_000 }) },
  },
  {
    name: '502 for responses above 200 kB',
    seconds: 30,
    conditions: { responseFault: () => ({ rejectAboveBytes: 200_000 }) },
  },
];

/**
 * @param {import('./environment.mjs').Environment} environment
 * @param {import('./options.mjs').BenchOptions} options
 * @returns {Promise<string>} A Markdown table.
 */
export async function runNetworkSuite(
  environment,
  { methods, connection: nameFilter, pluginPath },
) {
  const leaves = await DATASETS.notes.generate(DOC_COUNT);
  const sourceName = await environment.getSeededDatabase('network', leaves);
  const url = environment.getDatabaseUrl(sourceName, { useProxy: false });
  const variants = /** @type {Variant[]} */ (methods.filter((method) => !isBaseline(method)));
  const rows = [];
  for (const connection of CONNECTIONS) {
    if (nameFilter && !connection.name.includes(nameFilter)) continue;
    const cells = await runVariants(
      async (variant) => {
        const docCounts = await sampleDocCounts(connection, { variant, url, pluginPath });
        const cell = docCounts.map(formatCount).join(', ');
        console.error(`  ${connection.name}, ${variant}: ${cell}`);
        return cell;
      },
      { names: variants },
    );
    rows.push([`${connection.name}, ${connection.seconds} s`, ...Object.values(cells)]);
  }
  return formatMarkdownTable(['Connection', ...variants], rows);
}

/**
 * Replicates in a new process through a new fault proxy, and counts the local documents over time.
 *
 * @param {Connection} connection
 * @param {{ variant: Variant, url: string, pluginPath?: string }} params
 * @returns {Promise<number[]>} One count for each of `SAMPLE_FRACTIONS`.
 */
async function sampleDocCounts({ seconds, conditions }, params) {
  const proxy = await startFaultProxy(params.url, { oneWayDelayMs: 20, ...conditions });
  try {
    return await withChild(new URL(import.meta.url), async (child) => {
      await child.call('startPull', { ...params, url: proxy.url });
      const startedAt = performance.now();
      const docCounts = [];
      for (const fraction of SAMPLE_FRACTIONS) {
        await sleep(startedAt + fraction * seconds * 1000 - performance.now());
        docCounts.push(await child.call('countDocs'));
      }
      return docCounts;
    });
  } finally {
    await proxy.stop();
  }
}

/** The child process's side of {@link sampleDocCounts}. */
function serveChildMethods() {
  // The built-in replicator leaves a rejection unhandled if the connection is reset while it opens
  // the remote database.
  process.on('unhandledRejection', () => {});
  /** @type {PouchDB.Database} */
  let local;
  serveParent({
    async startPull({ variant, url, pluginPath }) {
      const PouchDB = await loadPouchDB(variant, pluginPath);
      local = new PouchDB('local', { adapter: 'memory' });
      await local.info();
      // A live replication never completes, so this is not awaited.
      measurePull(variant, local, url, { options: { live: true, retry: true } }).catch((error) =>
        console.error(`  ${variant} failed: ${error.message}`),
      );
    },
    countDocs: async () => (await local.info()).doc_count,
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) serveChildMethods();

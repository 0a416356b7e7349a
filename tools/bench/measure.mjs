// Measures a scenario, and checks the result of every run against the server.
import { cp } from 'node:fs/promises';
import { CliError } from '../../scripts/lib/run.mjs';
import { startLinkProcess } from '../servers/link-process.mjs';
import { formatSeconds } from '../shared/format.js';
import { assertSameLeaves } from '../shared/snapshot.js';
import { withTempDir } from '../shared/temp-dir.js';
import { runVariants } from '../shared/variants.js';
import { createLeaves } from '../sample-data/datasets.mjs';
import { LIST_LENGTH } from './app/queries.mjs';
import { withPeakMemory } from './memory.mjs';
import { withAppClient, withBrowserClients, withNodeClient } from './runtimes.mjs';
import { VARIANTS } from './scenarios.mjs';
import { withSite } from './site.mjs';

/** The notes that are new when an app is reopened. */
const NEW_NOTES = { onServer: 10, onDevice: 2 };

/** The client's method for each row of the scale scenario. */
const SCALE_METHODS = {
  firstSync: 'sync',
  secondSync: 'sync',
  pendingUploads: 'pendingUploads',
  verify: 'verify',
};

/** @typedef {import('./client.mjs').Timing} Timing */
/** @typedef {import('./results.mjs').Cells} Cells */
/** @typedef {import('./results.mjs').Run} Run */
/** @typedef {import('./runtimes.mjs').Client} Client */
/** @typedef {import('./scenarios.mjs').Scenario} Scenario */
/** @typedef {import('./server.mjs').Server} Server */

/**
 * @typedef {object} RunContext
 * @property {Server} server
 * @property {import('../servers/link-process.mjs').LinkProcess} [proxy] - Unless there is a site.
 * @property {import('../servers/nginx.mjs').Nginx} [site] - Only for the apps in app/.
 * @property {Scenario} scenario
 * @property {string} source - The name of a database that contains the scenario's documents.
 * @property {import('./scenarios.mjs').Row} row
 * @property {string} rowId - Its key in the scenario.
 * @property {import('./scenarios.mjs').Variant} variant
 * @property {string} variantId - Its key in `VARIANTS`.
 */

/** @type {Record<string, (context: RunContext) => Promise<Run>>} */
const TASKS = {
  visit: runVisit,
  pull: runDownload,
  live: runDownload,
  push: runPush,
  reopen: runReopen,
  firstEdit: runFirstEdit,
  localToLocal: runLocalToLocal,
  remoteToRemote: runRemoteToRemote,
};

/**
 * Runs all cells of a scenario in turn, `runs` times unless the scenario has a lower limit. Each
 * round starts with another cell.
 *
 * @param {Server} server
 * @param {Scenario} scenario
 * @param {number} runs
 * @returns {Promise<Cells>}
 * @throws If a run fails or leaves the wrong documents.
 */
export function measureScenario(server, scenario, runs) {
  const rounds = Math.min(runs, scenario.maxRuns ?? runs);
  return server.withDatabase(async (source) => {
    await server.seed(source, scenario);
    if (scenario.group === 'scale') return measureScale({ server, scenario, source });
    if (scenario.group === 'visits' || scenario.group === 'lists') {
      // An admin would upload the design document, and the next run would download it.
      const url =
        scenario.group === 'lists' ? await server.addMember(source) : server.getUrl(source);
      return withSite(scenario, url, (site) =>
        measureRows({ server, site, scenario, source }, rounds),
      );
    }
    const { hostname, port } = new URL(server.getUrl(''));
    return withLink({ host: hostname, port: Number(port || 80) }, (proxy) =>
      measureRows({ server, proxy, scenario, source }, rounds),
    );
  });
}

/**
 * @param {Omit<RunContext, 'row' | 'rowId' | 'variant' | 'variantId'>} context
 * @param {number} runs
 */
async function measureRows(context, runs) {
  const { id, rows } = context.scenario;
  const cells = createCells(context.scenario);
  const names = Object.entries(rows).flatMap(([rowId, { variants }]) =>
    variants.map((variantId) => `${rowId} ${variantId}`),
  );

  /** @param {string} name */
  async function runCell(name) {
    const [rowId, variantId] = name.split(' ');
    const row = rows[rowId];
    const cell = cells[rowId][variantId];
    context.server.prepareRun(context.scenario, row);
    try {
      const run = await TASKS[row.task]({
        ...context,
        row,
        rowId,
        variantId,
        variant: VARIANTS[variantId],
      });
      cell.runs.push(run);
      console.error(`${id} ${name}: ${formatSeconds(run.ms)}`);
    } catch (error) {
      throw new CliError(`${id} ${name} failed: ${error.message}`, { cause: error });
    }
  }

  for (let round = 0; round < runs; round++) await runVariants(runCell, { names, rotateBy: round });
  return cells;
}

/**
 * Runs the rows once, on one local database, each in a new process.
 *
 * @param {Pick<RunContext, 'server' | 'scenario' | 'source'>} context
 */
async function measureScale({ server, scenario, source }) {
  if (process.platform !== 'linux') throw new CliError('Measuring memory needs Linux.');
  const cells = createCells(scenario);

  /**
   * @param {Client} client
   * @param {string} method
   * @returns {Promise<Run>}
   */
  async function runOperation(client, method) {
    const pid = await client.call('getPid');
    const run = await withPeakMemory(pid, async () =>
      toDurations([await client.call(method, server.getUrl(source))]),
    );
    // The list of a million leaves would take minutes. The last row, `verify()`, compares them.
    const counts = await Promise.all([client.call('countDocs'), server.countDocs(source)]);
    if (counts.some((count) => count !== scenario.docCount)) {
      throw new CliError(`${scenario.id}: found ${counts.join(' and ')} documents after ${method}`);
    }
    return run;
  }

  await withTempDir(async (directory) => {
    for (const rowId of Object.keys(scenario.rows)) {
      const runIn = (/** @type {string} */ path) =>
        withNodeClient({ variant: VARIANTS.plugin, directory: path }, (client) =>
          runOperation(client, SCALE_METHODS[rowId]),
        );
      // This call compacts the upload records, which would leave less work for the second sync.
      const run = await (rowId === 'pendingUploads'
        ? withCopy(directory, runIn)
        : runIn(directory));
      cells[rowId].plugin.runs.push(run);
      console.error(`${scenario.id} ${rowId}: ${formatSeconds(run.ms)}`);
    }
  });
  return cells;
}

/**
 * @param {string} directory
 * @param {(copy: string) => Promise<Run>} use
 */
function withCopy(directory, use) {
  return withTempDir(async (copy) => {
    await cp(directory, copy, { recursive: true });
    return use(copy);
  });
}

/**
 * Opens the app on a new device, and waits until it has stored all documents.
 *
 * @param {RunContext} context
 */
function runVisit({ server, site, scenario, source, row, rowId, variant, variantId }) {
  return withLink(site, async (link) => {
    await resetLink(link, scenario);
    const url = `https://127.0.0.1:${link.port}/${rowId}/${variantId}/`;
    const earlierRequests = site.readAccessLog().length;
    return withAppClient({ variant, url }, async (client) => {
      const times = await client.call('waitForDocs');
      const { bytesDown, bytesUp } = await link.getTraffic();
      const requests = site.readAccessLog().length - earlierRequests;
      await checkResult(server, client, source, scenario.docCount);
      if (row.list) await checkList(client, scenario);
      return { ...times, requests, bytesDown, bytesUp };
    });
  });
}

/**
 * Fills an empty local database: with a pull, with a live sync, or with `bulkDocs` alone.
 *
 * @param {RunContext} context
 */
function runDownload(context) {
  const { server, proxy, scenario, source, row, variant } = context;
  return withClients(context, async (clients) => {
    const [method, params] =
      variant === VARIANTS.storage
        ? ['store', await createLeaves(scenario.dataset, 0, scenario.docCount)]
        : [row.task, server.getUrl(source, proxy.port)];
    const run = await timeCall(context, clients, method, params);
    await checkResult(server, clients[0], source, scenario.docCount);
    return run;
  });
}

/** @param {RunContext} context */
function runPush(context) {
  const { server, proxy, scenario } = context;
  return server.withDatabase((target) =>
    withClients(context, async ([client]) => {
      await client.call('store', await createLeaves(scenario.dataset, 0, scenario.docCount));
      const run = await timeCall(context, [client], 'push', server.getUrl(target, proxy.port));
      await checkResult(server, client, target, scenario.docCount);
      return run;
    }),
  );
}

/** @param {RunContext} context */
function runLocalToLocal(context) {
  const { server, scenario, source } = context;
  return withClients(context, async ([client]) => {
    const leaves = await createLeaves(scenario.dataset, 0, scenario.docCount);
    const run = await timeCall(context, [client], 'localToLocal', leaves);
    await checkResult(server, client, source, scenario.docCount);
    return run;
  });
}

/**
 * Replicates between two databases on the server. The client reaches both through the proxy.
 *
 * @param {RunContext} context
 */
function runRemoteToRemote(context) {
  const { server, proxy, scenario, source } = context;
  return server.withDatabase((target) =>
    withClients(context, async ([client]) => {
      const run = await timeCall(context, [client], 'remoteToRemote', {
        source: server.getUrl(source, proxy.port),
        target: server.getUrl(target, proxy.port),
      });
      const copied = await server.readLeafRevs(target);
      assertSameLeaves(copied, await server.readLeafRevs(source), scenario.docCount);
      return run;
    }),
  );
}

/**
 * Pulls at full speed, and times the upload of a note that is saved as a live sync starts.
 *
 * @param {RunContext} context
 */
function runFirstEdit(context) {
  const { server, proxy, scenario } = context;
  return server.withDatabase((name) =>
    withClients(context, async ([client]) => {
      const url = server.getUrl(name, proxy.port);
      await server.seed(name, scenario);
      await proxy.reset({});
      await client.call('pull', url);
      const run = await timeCall(context, [client], 'firstEdit', url);
      await checkResult(server, client, name, scenario.docCount + 1);
      return run;
    }),
  );
}

/**
 * Syncs, adds notes on both sides, and times the next sync in a new process.
 *
 * @param {RunContext} context
 */
function runReopen(context) {
  const { server, proxy, scenario, variant } = context;
  const { dataset, docCount } = scenario;
  const serverCount = docCount + NEW_NOTES.onServer;
  const totalCount = serverCount + NEW_NOTES.onDevice;
  return server.withDatabase((name) =>
    withTempDir(async (directory) => {
      const url = server.getUrl(name, proxy.port);
      await server.seed(name, scenario);
      await proxy.reset({});
      await withNodeClient({ variant, directory }, async (client) => {
        await client.call('sync', url);
        // Only the second sync moves the push's checkpoint past the pulled notes.
        await client.call('sync', url);
        await client.call('store', await createLeaves(dataset, serverCount, totalCount));
      });
      await server.write(name, await createLeaves(dataset, docCount, serverCount));
      return withNodeClient({ variant, directory }, async (client) => {
        const run = await timeCall(context, [client], 'sync', url);
        await checkResult(server, client, name, totalCount);
        return run;
      });
    }),
  );
}

/**
 * @param {RunContext} context
 * @param {(clients: Client[]) => Promise<Run>} use
 */
function withClients({ scenario: { group }, row: { tabs = 1 }, variant }, use) {
  if (group === 'browser') return withBrowserClients({ variant, tabs }, use);
  return withTempDir((directory) =>
    withNodeClient({ variant, directory }, (client) => use([client])),
  );
}

/**
 * Calls a method in all clients at once, and measures the time and the traffic.
 *
 * @param {RunContext} context
 * @param {Client[]} clients
 * @param {string} method
 * @param {unknown} params
 * @returns {Promise<Run>}
 */
async function timeCall(context, clients, method, params) {
  await resetLink(context.proxy, context.scenario);
  const timings = await Promise.all(clients.map((client) => client.call(method, params)));
  const { requests, bytesDown, bytesUp } = await context.proxy.getTraffic();
  return { ...toDurations(timings), requests, bytesDown, bytesUp };
}

/**
 * Returns the time from the start of the first client to the end of the last.
 *
 * @param {Timing[]} timings
 * @returns {Run}
 */
function toDurations(timings) {
  const startedAt = Math.min(...timings.map((timing) => timing.startedAt));
  const endedAt = Math.max(...timings.map((timing) => timing.endedAt));
  return { ms: Math.ceil(endedAt - startedAt) };
}

/**
 * @param {Server} server
 * @param {Client} client
 * @param {string} name - The database on the server.
 * @param {number} docCount
 */
async function checkResult(server, client, name, docCount) {
  const [local, remote] = await Promise.all([
    client.call('readLeafRevs'),
    server.readLeafRevs(name),
  ]);
  assertSameLeaves(local, remote, docCount);
}

/**
 * @param {Client} client
 * @param {Scenario} scenario - Its documents must be in the order of their edits.
 * @throws Unless the app lists the newest notes.
 */
async function checkList(client, { dataset, docCount }) {
  const notes = await createLeaves(dataset, Math.max(0, docCount - LIST_LENGTH), docCount);
  const newestIds = notes.map(({ _id }) => _id).reverse();
  const listedIds = await client.call('readListedIds');
  if (listedIds.join() !== newestIds.join()) throw new Error('the list shows the wrong notes');
}

/**
 * Starts a link to a server, and stops it when `use` settles.
 *
 * @template T
 * @param {{ host?: string, port: number }} target
 * @param {(link: RunContext['proxy']) => Promise<T>} use
 */
async function withLink(target, use) {
  const link = await startLinkProcess(target);
  try {
    return await use(link);
  } finally {
    await link.stop();
  }
}

/**
 * @param {RunContext['proxy']} proxy
 * @param {Scenario} scenario
 */
function resetLink(proxy, { link, rttMs, bytesPerSecond }) {
  return proxy.reset({
    roundTripMs: link?.rttMs ?? rttMs,
    bytesPerSecond: link?.downBytesPerSecond ?? bytesPerSecond,
    upBytesPerSecond: link?.upBytesPerSecond,
  });
}

/**
 * @param {Scenario} scenario
 * @returns {Cells}
 */
function createCells({ rows }) {
  const entries = Object.entries(rows).map(([rowId, { variants }]) => [
    rowId,
    Object.fromEntries(variants.map((variantId) => [variantId, { runs: [] }])),
  ]);
  return Object.fromEntries(entries);
}

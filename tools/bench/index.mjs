// The benchmark's command line. It needs a build, which `npm run bench` makes first.
import { statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { CliError, runScript } from '../../scripts/lib/run.mjs';
import { ExitCode } from '../shared/cli-error.js';
import { measureAppSizes } from './app-size.mjs';
import { withClusterServer } from './cluster-server.mjs';
import { writeDocs } from './docs.mjs';
import { measureScenario } from './measure.mjs';
import { HELP, parseOptions } from './options.mjs';
import { describeEnvironment, readCleanCommit, readResults, saveResults } from './results.mjs';
import { readChromiumVersion } from './runtimes.mjs';
import { Server } from './server.mjs';
import { formatDetails, formatLists, formatScale, formatTargets } from './tables.mjs';

/** The type that statfs(2) reports for a file system in memory. */
const TMPFS_MAGIC = 0x01021994;

/** The groups whose scenarios run in Chromium. */
const BROWSER_GROUPS = ['lists', 'visits', 'browser'];

await runScript(async () => {
  const options = parseOptions(process.argv.slice(2));
  if (options.help) return console.log(HELP);
  if (options.docs) return writeDocs(readResults());
  if (options.write && statfsSync(tmpdir()).type === TMPFS_MAGIC) {
    throw new CliError('The temporary directory is in memory. Set TMPDIR to one on a disk.');
  }
  const commit = options.write ? readCleanCommit() : undefined;

  const server = await Server.start();
  const interruption = new AbortController();
  const interrupt = async () => {
    interruption.abort();
    await server.close();
    process.exit(ExitCode.INTERRUPTED);
  };
  process.once('SIGINT', interrupt).once('SIGTERM', interrupt);
  try {
    await measureAll(server, { ...options, commit }, interruption.signal);
  } finally {
    await server.close();
  }
});

/**
 * Measures the scenarios and prints the results. A scenario that fails does not stop the others.
 *
 * @param {Server} server
 * @param {import('./options.mjs').Options & { commit?: string }} options
 * @param {AbortSignal} signal - Once aborted, the next failure ends the loop.
 */
async function measureAll(server, { scenarios, runs, size, write, commit }, signal) {
  const needsBrowser = scenarios.some(({ group }) => BROWSER_GROUPS.includes(group));
  const browserVersions = needsBrowser ? { Chromium: await readChromiumVersion() } : {};

  /**
   * @param {Server} scenarioServer
   * @param {import('./scenarios.mjs').Scenario} scenario
   */
  async function measureOn(scenarioServer, scenario) {
    const docCount = Math.ceil(scenario.docCount * size);
    const cells = await measureScenario(scenarioServer, { ...scenario, docCount }, runs);
    const versions = { CouchDB: await scenarioServer.readVersion(), ...browserVersions };
    return { commit, ...describeEnvironment(versions), cells };
  }

  const sizes = write ? await measureAppSizes() : undefined;
  /** @type {import('./results.mjs').Results} */
  const results = { sizes, scenarios: {} };
  const failedIds = [];
  for (const scenario of scenarios) {
    try {
      results.scenarios[scenario.id] = await (scenario.cluster
        ? withClusterServer(scenario.cluster.version, (cluster) => measureOn(cluster, scenario))
        : measureOn(server, scenario));
    } catch (error) {
      if (signal.aborted) return;
      console.error(error instanceof CliError ? error.message : error);
      failedIds.push(scenario.id);
      continue;
    }
    if (write) await saveResults(results);
  }

  if (size !== 1) console.log(`The numbers of documents were ${size} times those shown.\n`);
  const tables = [formatDetails, formatLists, formatScale, formatTargets].map((format) =>
    format(results),
  );
  console.log(tables.filter(Boolean).join('\n\n'));
  if (write) writeDocs(readResults());
  if (failedIds.length > 0) throw new CliError(`These scenarios failed: ${failedIds.join(' ')}`);
}

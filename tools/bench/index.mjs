// Entry point of `npm run bench`. Runs one of three suites: the main benchmark (benchmark.mjs),
// bad connections (network.mjs) or app startup (startup.mjs).
import { existsSync } from 'node:fs';
import { cp, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { PLUGIN_PATH } from '../demo/load-pouchdb.mjs';
import { CliError, ExitCode } from '../doctor/lib/errors.js';
import { withTempDir } from '../doctor/lib/temp-dir.js';
import { pluralize } from '../doctor/runner/format.js';
import { Benchmark } from './benchmark.mjs';
import { Environment, EnvironmentError } from './environment.mjs';
import { runNetworkSuite } from './network.mjs';
import { parseOptions, USAGE } from './options.mjs';
import { formatResults, summarizeScenario } from './report.mjs';
import { formatScenario } from './scenarios.mjs';
import { formatStartupResults, runStartupSuite } from './startup.mjs';
import { writeMainResults, writeNetworkResults, writeStartupResults } from './write-docs.mjs';

/** @typedef {import('./options.mjs').BenchOptions} BenchOptions */

const args = process.argv.slice(2);

/**
 * @param {string} tempDir
 * @returns {Promise<number>} The exit code.
 */
async function main(tempDir) {
  // The first Ctrl-C lets the current run finish. A second one exits immediately, which leaves the
  // databases on the server.
  const controller = new AbortController();
  process.once('SIGINT', () => controller.abort());

  const options = parseOptions(args);
  if (!options) {
    console.log(USAGE);
    return ExitCode.SUCCESS;
  }
  if (options.methods.includes('plugin')) {
    options.pluginPath = await resolvePluginPath(options.pluginPath, tempDir);
  }
  const environment = await Environment.start();
  try {
    if (options.suite === 'network') {
      const table = await runNetworkSuite(environment, options);
      console.log(`\nAgainst ${environment.serverName}:\n\n${table}`);
      if (options.writeDocs) await writeNetworkResults(table);
      return ExitCode.SUCCESS;
    }
    if (options.suite === 'startup') {
      const results = await runStartupSuite(environment, options);
      console.log(`\nAgainst ${environment.serverName}:\n\n${formatStartupResults(results)}`);
      if (options.writeDocs) await writeStartupResults(results);
      return ExitCode.SUCCESS;
    }
    return await runMainSuite(environment, options, tempDir, controller.signal);
  } finally {
    await environment.close();
  }
}

/**
 * Returns the build of the plugin to measure. The default build is copied, so that rebuilding
 * during the benchmark cannot change what is measured.
 *
 * @param {string | undefined} customPath - The value of `--plugin`.
 * @param {string} tempDir
 */
async function resolvePluginPath(customPath, tempDir) {
  if (customPath) {
    if (existsSync(customPath)) return customPath;
    throw new CliError(`--plugin: ${customPath} does not exist`, ExitCode.USAGE);
  }
  if (!existsSync(PLUGIN_PATH)) {
    throw new CliError(
      'The plugin is not built. Run `npm run build`, or skip it with --only builtin,tuned',
      ExitCode.USAGE,
    );
  }
  await writeFile(path.join(tempDir, 'package.json'), '{"type":"module"}');
  await cp(path.dirname(PLUGIN_PATH), path.join(tempDir, 'dist'), { recursive: true });
  return path.join(tempDir, 'dist', path.basename(PLUGIN_PATH));
}

/**
 * @param {Environment} environment
 * @param {BenchOptions} options
 * @param {string} tempDir
 * @param {AbortSignal} signal
 * @returns {Promise<number>} The exit code.
 */
async function runMainSuite(environment, options, tempDir, signal) {
  const { serverName } = environment;
  const { scenarios, rounds, warmupRuns } = options;
  const plan = `${pluralize(scenarios.length, 'scenario')}, ${pluralize(rounds, 'round')} each`;
  console.error(`${serverName}, Node ${process.versions.node}, ${plan}`);

  const benchmark = new Benchmark(environment, options, tempDir, signal);
  const results = [];
  const setupFailures = [];
  for (const scenario of scenarios) {
    if (signal.aborted) break;
    console.error(`\n${formatScenario(scenario)}`);
    try {
      results.push(await benchmark.runScenario(scenario));
    } catch (error) {
      if (!(error instanceof EnvironmentError)) throw error;
      setupFailures.push(`${formatScenario(scenario)}: ${error.message}`);
      console.error(`  ${error.message}`);
    }
  }

  const summaries = results.map(summarizeScenario);
  const warmup = warmupRuns ? `, each after ${pluralize(warmupRuns, 'warm-up run')}` : '';
  console.log(`\nAgainst ${serverName}, medians of ${pluralize(rounds, 'run')}${warmup}:\n`);
  console.log(formatResults(summaries));
  for (const failure of setupFailures) console.log(`- not measured: ${failure}`);
  if (options.jsonPath) await saveJson(results, serverName, options);

  const allRunsEqual = results.every(({ runs }) => runs.every(({ equal }) => equal));
  if (setupFailures.length > 0 || !allRunsEqual) {
    if (options.writeDocs) console.log('Nothing was written: a run failed or produced wrong data.');
    return ExitCode.FAILURE;
  }
  if (options.writeDocs)
    await writeMainResults(summaries, { serverName, rounds, warmupRuns, args });
  return ExitCode.SUCCESS;
}

/**
 * @param {import('./benchmark.mjs').ScenarioResult[]} results
 * @param {string} serverName
 * @param {BenchOptions} options
 */
async function saveJson(results, serverName, { jsonPath, rounds, warmupRuns }) {
  const date = new Date().toISOString();
  const report = {
    metadata: { server: serverName, node: process.versions.node, date, rounds, warmupRuns },
    results: results.map((result) => ({ ...summarizeScenario(result), runs: result.runs })),
  };
  await writeFile(jsonPath, JSON.stringify(report, null, 1));
}

try {
  process.exitCode = await withTempDir(main);
} catch (error) {
  if (!(error instanceof CliError)) throw error;
  console.error(error.message);
  process.exitCode = error.exitCode;
}
// Node 20 does not exit on its own if the fault proxy has reset a connection during a write.
process.exit();

// Runs the scenarios of the main benchmark. After each run, it checks that the target has the same
// documents and leaf revisions as the source.
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { formatError } from '../doctor/runner/format.js';
import { runVariants } from '../doctor/runner/variants.js';
import { createChromiumRuntime } from './chromium.mjs';
import { DATASETS } from './datasets.mjs';
import { createNodeRuntime } from './node.mjs';
import { formatRun } from './report.mjs';
import { runsInBrowser } from './scenarios.mjs';
import { isBaseline } from './workload.mjs';

/** A run that takes longer than this many ms fails. */
const RUN_TIMEOUT_MS = 10 * 60_000;

/**
 * @typedef {import('./scenarios.mjs').Scenario} Scenario
 * @typedef {import('./workload.mjs').Job} Job
 * @typedef {import('./workload.mjs').LeafRevs} LeafRevs
 * @typedef {import('./workload.mjs').Method} Method
 */

/**
 * @typedef {object} RuntimeOptions
 * @property {string} adapter - The PouchDB adapter of the local database.
 * @property {string} datasetPath - A JSON file with the scenario's documents.
 * @property {string} [pluginPath]
 * @property {number} timeoutMs
 */

/**
 * Node or Chromium.
 *
 * @typedef {object} Runtime
 * @property {<T>(job: Job, use: (workload: PreparedWorkload) => Promise<T>) => Promise<T>} withWorkload
 *   Prepares the job in a new process or browser, which is closed when `use` settles.
 * @property {() => Promise<void>} close
 */

/** @typedef {Pick<import('./workload.mjs').Workload, 'run' | 'readLeafRevs'>} PreparedWorkload */

/**
 * @typedef {object} RunDetails
 * @property {Method} method
 * @property {number} round - Counts from 1. Round 0 only counts requests, and its time is ignored.
 * @property {string} [error] - If set, the run failed and has no measurements.
 * @property {boolean} [equal] - Whether the target matches the source.
 * @property {import('../demo/latency-proxy.mjs').Counters} [counters] - Only through the proxy.
 * @property {number} [serverCpuMs] - Only with the embedded server.
 * @property {number} [cpuMs] - Only in Node.
 * @property {number} [peakMemoryBytes] - Only in Node.
 * @property {number} [longTasks] - Only in Chromium.
 * @property {number} [longestTaskMs] - Only in Chromium.
 */

/** @typedef {RunDetails & Partial<import('./workload.mjs').WorkloadResult>} Run */
/** @typedef {{ scenario: Scenario, runs: Run[] }} ScenarioResult */

/**
 * What all runs of a scenario have in common.
 *
 * @typedef {object} ScenarioContext
 * @property {Runtime} runtime
 * @property {Scenario['direction']} direction
 * @property {string} sourceName - A server database that contains the dataset.
 * @property {LeafRevs} expectedRevs
 */

export class Benchmark {
  #environment;
  #options;
  #tempDir;
  #signal;
  /** @type {Map<string, { datasetPath: string, leaves: object[] }>} */
  #datasetCache = new Map();

  /**
   * @param {import('./environment.mjs').Environment} environment
   * @param {import('./options.mjs').BenchOptions} options
   * @param {string} tempDir - Where to store the datasets.
   * @param {AbortSignal} signal - Once aborted, the current run finishes and no new one starts.
   */
  constructor(environment, options, tempDir, signal) {
    this.#environment = environment;
    this.#options = options;
    this.#tempDir = tempDir;
    this.#signal = signal;
  }

  /**
   * Runs all rounds of a scenario, and logs each run to stderr.
   *
   * @param {Scenario} scenario
   * @returns {Promise<ScenarioResult>}
   */
  async runScenario(scenario) {
    const environment = this.#environment;
    const { direction, rttMs, clusterRttMs } = scenario;
    const { datasetPath, leaves } = await this.#getDataset(scenario);
    const sourceName = await environment.getSeededDatabase(datasetPath, leaves);
    const expectedRevs = await environment.readLeafRevs(sourceName);
    await environment.proxy.setRtt(rttMs);
    await environment.proxy.setClusterRtt(clusterRttMs);

    // Baselines apply only if the documents go into an empty local database.
    const variants = this.#options.methods.filter((method) => !isBaseline(method));
    const methods = ['pull', 'sync'].includes(direction) ? this.#options.methods : variants;

    const runtime = await this.#createRuntime(scenario, datasetPath);
    const context = { runtime, direction, sourceName, expectedRevs };
    /** @type {Run[]} */
    const runs = [];
    const record = async (method, round, useProxy) => {
      if (this.#signal.aborted) return;
      const run = { method, round, ...(await this.#runOnce(context, method, useProxy)) };
      console.error(formatRun(run));
      runs.push(run);
    };

    try {
      // Without latency, the proxy would only take CPU time away from the timed runs. Bypass it,
      // and count the requests in an extra round.
      const useProxy = rttMs > 0 || clusterRttMs > 0;
      for (let round = 1; round <= this.#options.rounds; round++) {
        const order = { names: methods, rotateBy: round - 1 };
        await runVariants((method) => record(method, round, useProxy), order);
      }
      if (!useProxy) await runVariants((method) => record(method, 0, true), { names: variants });
    } finally {
      await runtime.close();
    }
    return { scenario, runs };
  }

  /**
   * @param {Scenario} scenario
   * @param {string} datasetPath
   */
  async #createRuntime(scenario, datasetPath) {
    const [, adapter] = scenario.platform.split('-');
    const { pluginPath } = this.#options;
    const options = { adapter, datasetPath, pluginPath, timeoutMs: RUN_TIMEOUT_MS };
    if (!runsInBrowser(scenario)) return createNodeRuntime(options);
    await this.#environment.checkCors();
    return createChromiumRuntime(options);
  }

  /**
   * @param {ScenarioContext} context
   * @param {Method} method
   * @param {boolean} useProxy
   * @returns {Promise<Partial<Run>>}
   */
  async #runOnce({ runtime, direction, sourceName, expectedRevs }, method, useProxy) {
    const environment = this.#environment;
    const { warmupRuns, fastSyncOptions } = this.#options;
    const hasRemoteTarget = direction === 'push' || direction === 'remote';
    const createTarget = async () => (hasRemoteTarget ? environment.createDatabase() : undefined);
    const targetName = await createTarget();
    const warmupTargetNames = await Promise.all(Array.from({ length: warmupRuns }, createTarget));

    const toUrl = (name) => name && environment.getDatabaseUrl(name, { useProxy });
    /** @type {Job} */
    const job = {
      method,
      direction,
      sourceUrl: direction === 'push' ? undefined : toUrl(sourceName),
      targetUrl: toUrl(targetName),
      options: method === 'plugin' && fastSyncOptions ? { fastSync: fastSyncOptions } : {},
      warmups: warmupTargetNames.map((name) => ({ targetUrl: toUrl(name) })),
    };
    try {
      return await runtime.withWorkload(job, async (workload) => {
        const result = await this.#measure(workload, useProxy && !isBaseline(method));
        const actualRevs = hasRemoteTarget
          ? await environment.readLeafRevs(targetName)
          : await workload.readLeafRevs();
        return { ...result, equal: isDeepStrictEqual(actualRevs, expectedRevs) };
      });
    } catch (error) {
      return { error: formatError(error) };
    } finally {
      if (hasRemoteTarget) {
        for (const name of [targetName, ...warmupTargetNames])
          await environment.deleteDatabase(name);
      }
    }
  }

  /**
   * Runs a workload, and adds the server-side measurements to its result.
   *
   * @param {PreparedWorkload} workload
   * @param {boolean} countRequests
   */
  async #measure(workload, countRequests) {
    const environment = this.#environment;
    await environment.proxy.resetCounters();
    const cpuMsBefore = await environment.getServerCpuMs();
    const result = await workload.run();
    const cpuMsAfter = await environment.getServerCpuMs();
    return {
      ...result,
      counters: countRequests ? await environment.proxy.getCounters() : undefined,
      serverCpuMs: cpuMsAfter === undefined ? undefined : cpuMsAfter - cpuMsBefore,
    };
  }

  /**
   * Generates a scenario's documents and saves them as JSON, once per dataset and size.
   *
   * @param {Scenario} scenario
   */
  async #getDataset({ dataset, docs }) {
    const key = `${dataset}-${docs}`;
    if (!this.#datasetCache.has(key)) {
      const datasetPath = path.join(this.#tempDir, `${key}.json`);
      const leaves = await DATASETS[dataset].generate(docs);
      await writeFile(datasetPath, JSON.stringify(leaves));
      this.#datasetCache.set(key, { datasetPath, leaves });
    }
    return this.#datasetCache.get(key);
  }
}

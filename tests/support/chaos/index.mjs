// The chaos test runs generated scenarios, and checks that the plugin never does worse than
// PouchDB's built-in replicator. CONTRIBUTING.md has an overview.

import { once } from 'node:events';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { forceRoute } from './scenario.mjs';

const DEFAULT_DIST_PATH = fileURLToPath(new URL('../../../dist', import.meta.url));
/** The real time after which a simulation is aborted, in case it is stuck in a synchronous loop. */
const WATCHDOG_MS = 5 * 60_000;
/** Killed apps are not always garbage collected, so the worker is replaced after this many runs. */
const RUNS_PER_WORKER = 100;

/** @typedef {import('./simulation.mjs').Output} Output */

/** Runs scenarios in a worker thread, one at a time. */
export class Simulator {
  #options;
  #route;
  /** @type {Worker | undefined} */
  #worker;
  #runCount = 0;

  /**
   * @param {object} [options]
   * @param {string} [options.dist] The directory of the build to test.
   * @param {string} [options.replicator] Overrides the replicator of every app.
   * @param {string} [options.route] `planned` or `plain`. Overrides the route of every app.
   */
  constructor({ dist = DEFAULT_DIST_PATH, replicator, route } = {}) {
    this.#route = route;
    this.#options = { pluginPath: resolve(dist, 'index.cjs'), replicator };
  }

  /**
   * Runs a scenario. Most violations always count as failures. If a violation has
   * `dependsOnBuiltin`, the scenario is run again with only the built-in replicator. If that misses
   * the same documents or fails in the same way, the violation is returned in `sharedWithBuiltin`
   * instead of `violations`.
   *
   * @param {any} original A scenario.
   * @returns {Promise<Output & { sharedWithBuiltin: Output['violations'] }>}
   */
  async run(original) {
    const scenario = this.#route ? forceRoute(original, this.#route) : original;
    const { violations, trace } = await this.#simulate(scenario, this.#options);
    const comparable = violations.filter(({ dependsOnBuiltin }) => dependsOnBuiltin);
    if (comparable.length === 0 || this.#options.replicator === 'builtin')
      return { violations, sharedWithBuiltin: [], trace };

    const builtinOutput = await this.#simulate(scenario, {
      ...this.#options,
      replicator: 'builtin',
    });
    const missedByBuiltin = new Set(builtinOutput.violations.flatMap(({ ids = [] }) => ids));
    const sharedWithBuiltin = comparable.filter(({ kind, ids }) => {
      if (ids) return ids.every((id) => missedByBuiltin.has(id));
      return builtinOutput.violations.some((violation) => violation.kind === kind);
    });
    return {
      violations: violations.filter((violation) => !sharedWithBuiltin.includes(violation)),
      sharedWithBuiltin,
      trace,
    };
  }

  /**
   * @param {any} scenario
   * @param {object} options
   * @returns {Promise<Output>}
   */
  async #simulate(scenario, options) {
    this.#worker ??= new Worker(new URL('./worker.mjs', import.meta.url));
    this.#worker.postMessage({ scenario, options });
    let output;
    try {
      [output] = await once(this.#worker, 'message', { signal: AbortSignal.timeout(WATCHDOG_MS) });
    } catch (error) {
      output = { violations: [{ kind: 'crash', detail: error.stack }], trace: [] };
    }
    this.#runCount += 1;
    const hasCrashed = output.violations.some(({ kind }) => kind === 'crash');
    if (hasCrashed || this.#runCount % RUNS_PER_WORKER === 0) await this.close();
    return output;
  }

  async close() {
    await this.#worker?.terminate();
    this.#worker = undefined;
  }
}

/**
 * Formats the first violation of each kind, and the command that replays the scenario.
 *
 * @param {import('./oracle.mjs').Violation[]} violations
 * @param {string[]} args The arguments for `npm run chaos`.
 */
export function describeFailure(violations, args) {
  const firstOfKind = violations.filter(
    ({ kind }, index) => violations.findIndex((other) => other.kind === kind) === index,
  );
  const lines = firstOfKind.map(({ kind, detail }) => `  ${kind}: ${detail}`);
  const quotedArgs = args.map((arg) => (/^[\w./-]+$/.test(arg) ? arg : JSON.stringify(arg)));
  return [...lines, `  Replay: npm run chaos -- ${quotedArgs.join(' ')}`].join('\n');
}

// The chaos test runs generated scenarios, and checks that the plugin never does worse than
// PouchDB's built-in replicator. CONTRIBUTING.md has an overview.

import { once } from 'node:events';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { compare } from './comparison.mjs';
import { configureApps, forceRoute, isSituation, withoutExtensions } from './scenario.mjs';

const DEFAULT_DIST_PATH = fileURLToPath(new URL('../../../dist', import.meta.url));
/** The real time after which a simulation is aborted, in case it is stuck in a synchronous loop. */
const WATCHDOG_MS = 5 * 60_000;
/** Killed apps are not always garbage collected, so the worker is replaced after this many runs. */
const RUNS_PER_WORKER = 400;
/** An identical run would make the control trivial, so its round trips take this much longer. */
const CONTROL_LATENCY_FACTOR = 1.05;

/** @typedef {import('./simulation.mjs').Output} Output */

/** Runs scenarios in a worker thread, one at a time. */
export class Simulator {
  #options;
  #route;
  #isControl;
  /** @type {Worker | undefined} */
  #worker;
  #runCount = 0;

  /**
   * @param {object} [options]
   * @param {string} [options.dist] The directory of the build to test.
   * @param {boolean} [options.core] Whether that build has no extensions.
   * @param {string} [options.replicator] Overrides the replicator of every app.
   * @param {string} [options.route] `planned` or `plain`. Overrides the route of every app.
   * @param {boolean} [options.control] Compares the built-in replicator with itself.
   */
  constructor({ dist = DEFAULT_DIST_PATH, core = false, replicator, route, control = false } = {}) {
    this.#isControl = control;
    this.#route = route;
    this.#options = { pluginPath: resolve(dist, 'index.cjs'), hasExtensions: !core, replicator };
  }

  /**
   * Runs a scenario. A situation is also run with the built-in replicator, and each respect in which
   * that does noticeably better is a violation.
   *
   * So is a soak scenario if a violation has `dependsOnBuiltin`. If the built-in replicator misses
   * the same documents or fails in the same way, such a violation is returned in
   * `sharedWithBuiltin` instead of `violations`.
   *
   * @param {any} original A scenario.
   * @returns {Promise<Output & { sharedWithBuiltin: Output['violations'], builtin?: Output }>}
   */
  async run(original) {
    const routed = this.#route ? forceRoute(original, this.#route) : original;
    const scenario = this.#options.hasExtensions ? routed : withoutExtensions(routed);
    const output = await this.#simulate(
      this.#isControl ? toControl(scenario) : scenario,
      this.#options,
    );
    const comparable = output.violations.filter(({ dependsOnBuiltin }) => dependsOnBuiltin);
    const needsBuiltin = isSituation(scenario) || comparable.length > 0;
    if (!needsBuiltin || this.#options.replicator === 'builtin')
      return { ...output, sharedWithBuiltin: [] };

    const builtin = await this.#simulate(scenario, { ...this.#options, replicator: 'builtin' });
    const sharedWithBuiltin = comparable.filter((violation) => isShared(violation, builtin));
    const violations = output.violations.filter((each) => !sharedWithBuiltin.includes(each));
    if (output.measures && builtin.measures)
      violations.push(...compare(output.measures, builtin.measures, scenario));
    else if (output.measures) violations.push(...builtin.violations);
    return { ...output, violations, sharedWithBuiltin, builtin };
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

/** @param {any} scenario */
function toControl({ deployment, ...rest }) {
  const roundTripMs = deployment.roundTripMs * CONTROL_LATENCY_FACTOR;
  const scenario = { ...rest, deployment: { ...deployment, roundTripMs } };
  return configureApps(scenario, (config) => ({ ...config, replicator: 'builtin' }));
}

/**
 * @param {import('./oracle.mjs').Violation} violation
 * @param {Output} builtin
 */
function isShared({ kind, ids }, { violations, measures }) {
  if (!ids) return violations.some((violation) => violation.kind === kind);
  const missedIds = new Set(measures?.missingIds ?? violations.flatMap((each) => each.ids ?? []));
  return ids.every((id) => missedIds.has(id));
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

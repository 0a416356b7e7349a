// The chaos test: generated scenarios that check "never worse than stock". HACKING.md has an overview.

import { once } from 'node:events';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';

const DIST = fileURLToPath(new URL('../../../dist', import.meta.url));
/** Real time. Ends a loop that never yields. */
const WATCHDOG_MS = 5 * 60_000;
/** Killed apps are not always garbage collected, so a thread is replaced from time to time. */
const RUNS_PER_WORKER = 100;

/** @typedef {import('./simulation.mjs').Output} Output */

/** Runs scenarios in a worker thread, one at a time. */
export class Simulator {
  #options;
  /** @type {Worker | undefined} */
  #worker;
  #runs = 0;

  /** @param {{ dist?: string, replicator?: string }} [options] the build to test, and the replicator of every app */
  constructor({ dist = DIST, replicator } = {}) {
    this.#options = { pluginPath: resolve(dist, 'index.cjs'), replicator };
  }

  /**
   * Most violations fail a scenario whatever stock does. For the others, it is run again with stock alone.
   * @param {any} scenario
   * @returns {Promise<Output & { sharedWithBuiltin: Output['violations'] }>} `sharedWithBuiltin`: not failures,
   *   because stock misses the same documents or fails in the same way
   */
  async run(scenario) {
    const { violations, trace } = await this.#simulate(scenario, this.#options);
    const comparable = violations.filter(({ dependsOnBuiltin }) => dependsOnBuiltin);
    if (comparable.length === 0 || this.#options.replicator === 'builtin')
      return { violations, sharedWithBuiltin: [], trace };

    const builtin = await this.#simulate(scenario, { ...this.#options, replicator: 'builtin' });
    const missedByBuiltin = new Set(builtin.violations.flatMap(({ ids = [] }) => ids));
    const sharedWithBuiltin = comparable.filter(({ kind, ids }) => {
      if (ids) return ids.every((id) => missedByBuiltin.has(id));
      return builtin.violations.some((violation) => violation.kind === kind);
    });
    return {
      violations: violations.filter((violation) => !sharedWithBuiltin.includes(violation)),
      sharedWithBuiltin,
      trace,
    };
  }

  /** @param {any} scenario @param {object} options @returns {Promise<Output>} */
  async #simulate(scenario, options) {
    this.#worker ??= new Worker(new URL('./worker.mjs', import.meta.url));
    this.#worker.postMessage({ scenario, options });
    let output;
    try {
      [output] = await once(this.#worker, 'message', { signal: AbortSignal.timeout(WATCHDOG_MS) });
    } catch (error) {
      output = { violations: [{ kind: 'crash', detail: error.stack }], trace: [] };
    }
    this.#runs += 1;
    const hasCrashed = output.violations.some(({ kind }) => kind === 'crash');
    if (hasCrashed || this.#runs % RUNS_PER_WORKER === 0) await this.close();
    return output;
  }

  async close() {
    await this.#worker?.terminate();
    this.#worker = undefined;
  }
}

/**
 * The first violation of each kind, and the command that replays them.
 * @param {import('./oracle.mjs').Violation[]} violations
 * @param {string[]} args of `npm run chaos`
 */
export function describeFailure(violations, args) {
  const firstOfKind = violations.filter(
    ({ kind }, index) => violations.findIndex((other) => other.kind === kind) === index,
  );
  const lines = firstOfKind.map(({ kind, detail }) => `  ${kind}: ${detail}`);
  const quoted = args.map((arg) => (/^[\w./-]+$/.test(arg) ? arg : JSON.stringify(arg)));
  return [...lines, `  Replay: npm run chaos -- ${quoted.join(' ')}`].join('\n');
}

// The command-line interface of `npm run chaos`.

import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import fc from 'fast-check';
import { describeFailure, Simulator } from './index.mjs';
import { generateScenario, parametersFor, scenarios } from './scenario.mjs';

const USAGE = `npm run chaos -- [options]

Generates a scenario (a server configuration, edits, replications and faults) from
each seed, and checks that the plugin never does worse than PouchDB's built-in
replicator. The same seed always produces the same run.

  --from N, --to M   the first and the last seed (default: 100 seeds from 1)
  --seed N           run only this seed
  --scenario FILE    run a scenario from a JSON file instead of a seed
  --shrink           reduce each failing seed to a minimal scenario, and print it
  --trace            print every step, request and event
  --replicator NAME  withWasm, withoutWasm or builtin for every app (default: generated)
  --route NAME       planned or plain for every app; planned drops wrappers that prevent it
  --dist FOLDER      the build to test (default: dist)
  --parallel K       the number of threads (default: one per core)`;

/** The number of scenarios between progress messages. */
const PROGRESS_INTERVAL = 50;

/** @typedef {{ args: string[], scenario: any, seed?: number }} Case */

function parseOptions() {
  const { values } = parseArgs({
    options: {
      from: { type: 'string' },
      to: { type: 'string' },
      seed: { type: 'string' },
      scenario: { type: 'string' },
      replicator: { type: 'string' },
      route: { type: 'string' },
      dist: { type: 'string' },
      parallel: { type: 'string' },
      shrink: { type: 'boolean' },
      trace: { type: 'boolean' },
      help: { type: 'boolean' },
    },
  });
  for (const name of ['from', 'to', 'seed', 'parallel']) {
    if (!/^[1-9]\d*$/.test(values[name] ?? '1'))
      throw new TypeError(`--${name} must be a positive integer`);
  }
  if (![undefined, 'withWasm', 'withoutWasm', 'builtin'].includes(values.replicator))
    throw new TypeError('--replicator must be withWasm, withoutWasm or builtin');
  if (![undefined, 'planned', 'plain'].includes(values.route))
    throw new TypeError('--route must be planned or plain');
  if (values.route && values.replicator)
    throw new TypeError('--route and --replicator cannot be combined');
  if (values.dist && !existsSync(join(values.dist, 'index.cjs')))
    throw new TypeError('--dist must be a folder with index.cjs');
  const from = Number(values.seed ?? values.from ?? 1);
  const to = Number(values.seed ?? values.to ?? from + 99);
  if (to < from) throw new TypeError('--to must not be less than --from');
  return { ...values, from, to, parallel: Number(values.parallel ?? availableParallelism()) };
}

/**
 * @param {ReturnType<typeof parseOptions>} options
 * @returns {Generator<Case>}
 */
function* generateCases({ scenario, from, to }) {
  if (scenario) {
    yield { args: ['--scenario', scenario], scenario: JSON.parse(readFileSync(scenario, 'utf8')) };
    return;
  }
  for (let seed = from; seed <= to; seed++)
    yield { args: ['--seed', String(seed)], scenario: generateScenario(seed), seed };
}

/**
 * Returns a minimal version of a seed's scenario that still has a violation of the given kind.
 *
 * @param {Simulator} simulator
 * @param {number} seed
 * @param {string} kind
 */
async function shrink(simulator, seed, kind) {
  const property = fc.asyncProperty(scenarios, async (scenario) => {
    const { violations } = await simulator.run(scenario);
    return violations.every((violation) => violation.kind !== kind);
  });
  const { counterexample } = await fc.check(property, parametersFor(seed));
  return counterexample[0];
}

/**
 * @param {ReturnType<typeof parseOptions>} options
 * @returns {Promise<number>} The exit code.
 */
async function main(options) {
  const cases = generateCases(options);
  const sharedArgs = ['replicator', 'route', 'dist'].flatMap((name) =>
    options[name] ? [`--${name}`, options[name]] : [],
  );
  const totals = { passed: 0, failed: 0, sharedWithBuiltin: 0 };
  /** @type {Map<string, number>} */
  const failuresByKind = new Map();

  /**
   * @param {Simulator} simulator
   * @param {Case} testCase
   */
  async function runCase(simulator, { args, scenario, seed }) {
    const { violations, sharedWithBuiltin, trace } = await simulator.run(scenario);
    if (options.trace)
      console.log([JSON.stringify({ ...scenario, steps: undefined }), ...trace].join('\n'));
    if (violations.length === 0) {
      totals.passed += 1;
      if (sharedWithBuiltin.length > 0) totals.sharedWithBuiltin += 1;
      return;
    }
    totals.failed += 1;
    for (const kind of new Set(violations.map((violation) => violation.kind)))
      failuresByKind.set(kind, (failuresByKind.get(kind) ?? 0) + 1);
    console.log(`Failed: ${args[1]}\n${describeFailure(violations, [...args, ...sharedArgs])}`);
    if (options.shrink && seed)
      console.log(
        `Shrunk: ${seed}\n${JSON.stringify(await shrink(simulator, seed, violations[0].kind))}`,
      );
  }

  async function runThread() {
    const simulator = new Simulator(options);
    for (const testCase of cases) {
      await runCase(simulator, testCase);
      const count = totals.passed + totals.failed;
      if (count % PROGRESS_INTERVAL === 0)
        console.log(`${count} of ${options.to - options.from + 1} done`);
    }
    await simulator.close();
  }

  await Promise.all(Array.from({ length: options.parallel }, runThread));
  for (const [kind, count] of failuresByKind) console.log(`${kind}: ${count}`);
  if (totals.sharedWithBuiltin > 0)
    console.log(
      `${totals.sharedWithBuiltin} passed only because the built-in replicator fails too`,
    );
  console.log(`${totals.passed} passed, ${totals.failed} failed`);
  return totals.failed > 0 ? 1 : 0;
}

try {
  const options = parseOptions();
  if (options.help) console.log(USAGE);
  else process.exitCode = await main(options);
} catch (error) {
  console.error(`${error.message}\n\n${USAGE}`);
  process.exit(2);
}

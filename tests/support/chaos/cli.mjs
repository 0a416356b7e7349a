// The command-line interface of `npm run chaos`.

import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { describeFailure, Simulator } from './index.mjs';
import { generateScenario, getKinds, shrink } from './seeds.mjs';

const USAGE = `npm run chaos -- [options]

Each seed draws a situation, and plays it with PouchDB's built-in replicator and
with the plugin. It fails if the plugin does noticeably worse, or breaks an
invariant. Some seeds also run a long soak scenario with random faults. The same
seed always produces the same run.

  --from N, --to M   the first and the last seed (default: 100 seeds from 1)
  --seed N           run only this seed
  --scenario FILE    run a scenario from a JSON file instead of a seed
  --shrink           reduce each failing seed to a minimal scenario, and print it
  --trace            print every step, request and event
  --kind NAME        run only the situation or only the soak scenario of every seed
  --control          compare the built-in replicator with itself, which must find nothing
  --replicator NAME  withWasm, withoutWasm or builtin for every app (default: generated)
  --route NAME       planned or plain for every app; planned drops wrappers that prevent it
  --dist FOLDER      the build to test (default: dist)
  --core             that build has no extensions: skip the status and pendingUploads()
  --parallel K       the number of threads (default: one per core)`;

/** The number of scenarios between progress messages. */
const PROGRESS_INTERVAL = 100;
/** The summary names this many seeds for each kind of violation. */
const MAX_LISTED_SEEDS = 12;

/** @typedef {{ args: string[], scenario: any, seed?: number, kind?: string }} Case */

function parseOptions() {
  const { values } = parseArgs({
    options: {
      from: { type: 'string' },
      to: { type: 'string' },
      seed: { type: 'string' },
      scenario: { type: 'string' },
      kind: { type: 'string' },
      control: { type: 'boolean' },
      replicator: { type: 'string' },
      route: { type: 'string' },
      dist: { type: 'string' },
      core: { type: 'boolean' },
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
  if (![undefined, 'situation', 'soak'].includes(values.kind))
    throw new TypeError('--kind must be situation or soak');
  if (values.control && values.kind === 'soak')
    throw new TypeError('--control only applies to situations');
  if (values.route && values.replicator)
    throw new TypeError('--route and --replicator cannot be combined');
  if (values.dist && !existsSync(join(values.dist, 'index.cjs')))
    throw new TypeError('--dist must be a folder with index.cjs');
  if (values.core && !values.dist) throw new TypeError('--core needs --dist');
  const from = Number(values.seed ?? values.from ?? 1);
  const to = Number(values.seed ?? values.to ?? from + 99);
  if (to < from) throw new TypeError('--to must not be less than --from');
  const kind = values.control ? 'situation' : values.kind;
  return { ...values, from, to, kind, parallel: Number(values.parallel ?? availableParallelism()) };
}

/**
 * @param {ReturnType<typeof parseOptions>} options
 * @returns {AsyncGenerator<Case>}
 */
async function* generateCases({ scenario, from, to, kind: onlyKind }) {
  if (scenario) {
    yield { args: ['--scenario', scenario], scenario: JSON.parse(readFileSync(scenario, 'utf8')) };
    return;
  }
  for (let seed = from; seed <= to; seed++) {
    for (const kind of onlyKind ? [onlyKind] : getKinds(seed)) {
      const args = ['--seed', String(seed), '--kind', kind];
      yield { args, scenario: await generateScenario(seed, kind), seed, kind };
    }
  }
}

/**
 * @param {any} scenario
 * @param {Awaited<ReturnType<Simulator['run']>>} result
 */
function printTrace(scenario, { trace, measures, builtin }) {
  console.log([JSON.stringify({ ...scenario, steps: undefined }), ...trace].join('\n'));
  if (builtin) console.log(['With the built-in replicator:', ...builtin.trace].join('\n'));
  if (!builtin?.measures || !measures) return;
  const names = Object.keys(measures).filter((name) => typeof measures[name] === 'number');
  for (const name of names)
    console.log(`${name}: ${measures[name]}, built-in ${builtin.measures[name]}`);
}

/** @param {Map<string, Set<number | string>>} failuresByKind */
function printSummary(failuresByKind) {
  const rows = [...failuresByKind].sort(([, a], [, b]) => b.size - a.size);
  for (const [kind, seeds] of rows) {
    const listed = [...seeds].slice(0, MAX_LISTED_SEEDS).join(' ');
    const rest = seeds.size > MAX_LISTED_SEEDS ? ' …' : '';
    console.log(`${String(seeds.size).padStart(5)} ${kind}: ${listed}${rest}`);
  }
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
  if (options.control) sharedArgs.push('--control');
  if (options.core) sharedArgs.push('--core');
  const totals = { passed: 0, failed: 0, sharedWithBuiltin: 0 };
  /** @type {Map<string, Set<number | string>>} */
  const failuresByKind = new Map();

  /**
   * @param {Simulator} simulator
   * @param {Case} testCase
   */
  async function runCase(simulator, { args, scenario, seed, kind }) {
    const result = await simulator.run(scenario);
    const { violations, sharedWithBuiltin } = result;
    if (options.trace) printTrace(scenario, result);
    if (violations.length === 0) {
      totals.passed += 1;
      if (sharedWithBuiltin.length > 0) totals.sharedWithBuiltin += 1;
      return;
    }
    totals.failed += 1;
    for (const violation of violations) {
      const seeds = failuresByKind.get(violation.kind) ?? new Set();
      failuresByKind.set(violation.kind, seeds.add(seed ?? options.scenario));
    }
    console.log(`Failed: ${args[1]}\n${describeFailure(violations, [...args, ...sharedArgs])}`);
    if (!options.shrink || !seed) return;
    const minimal = await shrink(seed, kind, async (candidate) => {
      const { violations: remaining } = await simulator.run(candidate);
      return remaining.some((violation) => violation.kind === violations[0].kind);
    });
    console.log(`Shrunk: ${seed}\n${JSON.stringify(minimal)}`);
  }

  async function runThread() {
    const simulator = new Simulator(options);
    for await (const testCase of cases) {
      await runCase(simulator, testCase);
      const count = totals.passed + totals.failed;
      if (count % PROGRESS_INTERVAL === 0) console.log(`At seed ${testCase.seed} of ${options.to}`);
    }
    await simulator.close();
  }

  await Promise.all(Array.from({ length: options.parallel }, runThread));
  printSummary(failuresByKind);
  if (totals.sharedWithBuiltin > 0)
    console.log(
      `${totals.sharedWithBuiltin} passed only because the built-in replicator fails too`,
    );
  console.log(`${totals.passed} scenarios passed, ${totals.failed} failed`);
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

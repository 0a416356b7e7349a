// Parses the benchmark's command line.
import { parseArgs } from 'node:util';
import { CliError, ExitCode } from '../doctor/lib/errors.js';
import { VARIANT_NAMES } from '../doctor/runner/variants.js';
import { DATASETS } from './datasets.mjs';
import {
  ALL_SCENARIOS,
  createScenario,
  DIRECTIONS,
  PLATFORMS,
  QUICK_SCENARIOS,
} from './scenarios.mjs';
import { BASELINE_NAMES } from './workload.mjs';

/** @typedef {import('./scenarios.mjs').Scenario} Scenario */

/**
 * @typedef {object} BenchOptions
 * @property {'main' | 'network' | 'startup'} suite
 * @property {Scenario[]} scenarios - The scenarios of the main suite.
 * @property {string} [connection] - Limits the network suite to connections with this in the name.
 * @property {import('./workload.mjs').Method[]} methods - The variants and baselines to run.
 * @property {number} rounds
 * @property {number} warmupRuns
 * @property {string} [pluginPath]
 * @property {object} [fastSyncOptions]
 * @property {string} [jsonPath]
 * @property {boolean} writeDocs
 */

const METHODS = [...VARIANT_NAMES, ...BASELINE_NAMES];

export const USAGE = `npm run bench -- [options]

What to measure:
  (no options)       all scenarios in docs/benchmarks.md (about half an hour)
  --quick            only the scenarios in the README (a few minutes)
  --startup          time until documents are readable after an app starts
                     (a few minutes)
  --network          documents received over slow or unreliable connections
                     (about 15 minutes)
  --connection TEXT  like --network, for connections with TEXT in their name

Or define your own scenarios. Lists are comma-separated:
  --direction LIST   ${Object.keys(DIRECTIONS).join(', ')}
  --dataset LIST     ${Object.keys(DATASETS).join(', ')}
  --platform LIST    ${Object.keys(PLATFORMS).join(', ')}
  --docs LIST        number of documents (default: depends on the dataset)
  --rtt LIST         round-trip time to the server in ms (default: 45)
  --cluster MS       round-trip time between the nodes of a simulated cluster

How to measure:
  --rounds N         runs per variant; the median is reported
                     (default: 3, or 1 with --quick)
  --warm N           untimed warm-up runs before each timed run (default: 0)
  --only LIST        ${METHODS.join(', ')}
                     (the baselines time local writes alone, without replication)
  --plugin FILE      use another build of the plugin
  --fast-options J   the fastSync option, as JSON
  --json FILE        save the results of every run
  --write            update docs/benchmarks.md, its chart and the README

CouchDB is installed and started with micromamba. To use your own server, set
COUCH_URL=http://admin:password@host:5984. Databases named fast-sync-bench-*
are created there, and deleted at the end. If no CouchDB is available, a slower
embedded server is used.`;

const FLAGS = /** @type {const} */ ({
  quick: { type: 'boolean' },
  startup: { type: 'boolean' },
  network: { type: 'boolean' },
  connection: { type: 'string' },
  direction: { type: 'string' },
  dataset: { type: 'string' },
  platform: { type: 'string' },
  docs: { type: 'string' },
  rtt: { type: 'string' },
  cluster: { type: 'string' },
  rounds: { type: 'string' },
  warm: { type: 'string' },
  only: { type: 'string' },
  plugin: { type: 'string' },
  'fast-options': { type: 'string' },
  json: { type: 'string' },
  write: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
});

/**
 * @typedef {{
 *   [Name in keyof typeof FLAGS]?: (typeof FLAGS)[Name]['type'] extends 'string' ? string : boolean
 * }} FlagValues
 */

/**
 * @param {string[]} args
 * @returns {BenchOptions | undefined} `undefined` for `--help`.
 * @throws {CliError} If an argument is invalid.
 */
export function parseOptions(args) {
  const flags = parseFlags(args);
  if (flags.help) return undefined;
  return {
    suite: getSuite(flags),
    scenarios: getScenarios(flags),
    connection: flags.connection,
    methods: parseNames('only', flags.only, METHODS) ?? METHODS,
    rounds: parseInteger('rounds', flags.rounds ?? (flags.quick ? '1' : '3')),
    warmupRuns: parseInteger('warm', flags.warm ?? '0'),
    pluginPath: flags.plugin,
    fastSyncOptions: parseJson('fast-options', flags['fast-options']),
    jsonPath: flags.json,
    writeDocs: flags.write ?? false,
  };
}

/** @param {string[]} args */
function parseFlags(args) {
  try {
    // Node's typings infer the exact value types only with `strictNullChecks`.
    return /** @type {FlagValues} */ (parseArgs({ args, options: FLAGS }).values);
  } catch (error) {
    throw new CliError(error.message, ExitCode.USAGE);
  }
}

/**
 * @param {FlagValues} flags
 * @returns {BenchOptions['suite']}
 */
function getSuite({ startup, network, connection }) {
  if (startup) return 'startup';
  return network || connection ? 'network' : 'main';
}

/**
 * Returns every combination of the listed values, or a preset if none are listed.
 *
 * @param {FlagValues} flags
 * @returns {Scenario[]}
 */
function getScenarios(flags) {
  const valuesByField = {
    direction: parseNames('direction', flags.direction, Object.keys(DIRECTIONS)),
    dataset: parseNames('dataset', flags.dataset, Object.keys(DATASETS)),
    docs: flags.docs?.split(',').map((docs) => parseInteger('docs', docs)),
    rttMs: flags.rtt?.split(',').map((rtt) => parseInteger('rtt', rtt)),
    clusterRttMs: flags.cluster ? [parseInteger('cluster', flags.cluster)] : undefined,
    platform: parseNames('platform', flags.platform, Object.keys(PLATFORMS)),
  };
  const specifiedFields = Object.entries(valuesByField).filter(([, values]) => values);
  if (specifiedFields.length === 0) return flags.quick ? QUICK_SCENARIOS : ALL_SCENARIOS;

  let combinations = [{}];
  for (const [field, values] of specifiedFields) {
    combinations = combinations.flatMap((fields) =>
      values.map((value) => ({ ...fields, [field]: value })),
    );
  }
  return combinations.map(createScenario);
}

/**
 * @template {string} Name
 * @param {string} flag
 * @param {string | undefined} list - Comma-separated.
 * @param {Name[]} allowed
 * @returns {Name[] | undefined}
 */
function parseNames(flag, list, allowed) {
  return list?.split(',').map((item) => {
    const name = allowed.find((candidate) => candidate === item.trim());
    if (name) return name;
    throw createFlagError(flag, `${JSON.stringify(item)} is not one of ${allowed.join(', ')}`);
  });
}

/**
 * @param {string} flag
 * @param {string} text
 */
function parseInteger(flag, text) {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 0 || text.trim() === '') {
    throw createFlagError(flag, `${JSON.stringify(text)} is not a whole number`);
  }
  return value;
}

/**
 * @param {string} flag
 * @param {string | undefined} text
 */
function parseJson(flag, text) {
  try {
    return text ? JSON.parse(text) : undefined;
  } catch (error) {
    throw createFlagError(flag, error.message);
  }
}

/**
 * @param {string} flag
 * @param {string} message
 */
function createFlagError(flag, message) {
  return new CliError(`--${flag}: ${message}`, ExitCode.USAGE);
}

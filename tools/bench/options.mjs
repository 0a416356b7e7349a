// Parses the benchmark's arguments.
import { parseArgs } from 'node:util';
import { CliError } from '../../scripts/lib/run.mjs';
import { DEFAULT_RUNS, SCENARIOS } from './scenarios.mjs';

const GROUPS = [...new Set(SCENARIOS.map(({ group }) => group))];

export const HELP = `Usage: npm run bench -- [OPTIONS] [GROUP | SCENARIO ...]

Measures the given groups and scenarios, or all of them, against the CouchDB at
COUCH_URL. Without that variable, it installs and starts one. The scenarios named
cluster-* always start their own servers.

${GROUPS.map((group) => `  ${group.padEnd(9)} ${listIds(group)}`).join('\n')}

Options:
  --write        Save each scenario in tools/bench/results.json, and update the docs.
                 The results name their commit, so all other changes must be committed
  --docs         Only update the docs from tools/bench/results.json
  --runs N       Runs per variant (default: ${DEFAULT_RUNS}; the slowest scenarios have fewer)
  --size FACTOR  Multiply the numbers of documents, for example by 0.01 for a quick check
  --help         Show this text`;

/**
 * @typedef {object} Options
 * @property {import('./scenarios.mjs').Scenario[]} scenarios
 * @property {number} runs
 * @property {number} size
 * @property {boolean} write
 * @property {boolean} docs
 * @property {boolean} help
 */

/**
 * @param {string[]} args
 * @returns {Options}
 * @throws If an argument is invalid.
 */
export function parseOptions(args) {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      write: { type: 'boolean', default: false },
      docs: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
      runs: { type: 'string', default: String(DEFAULT_RUNS) },
      size: { type: 'string', default: '1' },
    },
  });
  const { write, docs, help } = values;
  const runs = Number(values.runs);
  const size = Number(values.size);
  if (!Number.isInteger(runs) || runs < 1) throw new CliError('--runs must be a positive integer.');
  if (!Number.isFinite(size) || size <= 0) throw new CliError('--size must be a positive number.');
  if (write && size !== 1) throw new CliError('--size cannot be used with --write.');
  if (write && runs < DEFAULT_RUNS) {
    throw new CliError(`--write needs at least ${DEFAULT_RUNS} runs.`);
  }
  if (docs && args.length > 1) throw new CliError('--docs takes no other arguments.');
  return { scenarios: selectScenarios(positionals), runs, size, write, docs, help };
}

/** @param {string[]} names - Groups and IDs. */
function selectScenarios(names) {
  if (names.length === 0) return SCENARIOS;
  const selected = names.flatMap((name) => {
    const matches = SCENARIOS.filter(({ id, group }) => id === name || group === name);
    if (matches.length === 0) throw new CliError(`Unknown scenario "${name}". See --help.`);
    return matches;
  });
  return [...new Set(selected)];
}

/** @param {string} group */
function listIds(group) {
  const scenarios = SCENARIOS.filter((scenario) => scenario.group === group);
  return scenarios.map(({ id }) => id).join(', ');
}

// Checks the accuracy of pouchdb-doctor's predictions against the times that `pouchdb-doctor
// compare` measures. Without a URL, it uses fake servers that have one problem each. It requires a
// build and an otherwise idle machine.
//
// Usage: node tests/tools/doctor-accuracy.mjs [SCENARIO | URL [DOCTOR_OPTIONS]]
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startLink } from '../../tools/servers/link.mjs';
import {
  addSlowFilter,
  disableKeepAlive,
  makeEditedDocs,
  makeTombstones,
  simulateCluster,
} from '../support/degraded-servers.mjs';
import { startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs } from '../support/fixtures.mjs';
import { formatTable } from '../../tools/demo/terminal.mjs';
import { formatSeconds } from '../../tools/shared/format.js';
import { median } from '../../tools/shared/statistics.js';
import { VARIANT_NAMES } from '../../tools/shared/variants.js';

/** Predictions and measurements per scenario. The table shows their medians. */
const ROUNDS = 3;

const DOCTOR_BIN = fileURLToPath(new URL('../../tools/doctor/bin.js', import.meta.url));

/**
 * @typedef {object} Scenario
 * @property {any[]} docs
 * @property {number} [roundTripMs]
 * @property {(couch: any) => void} [degrade] - Adds the problem to the fake server.
 * @property {string[]} [doctorArgs]
 */

/** @type {Record<string, Scenario>} */
const SCENARIOS = {
  healthy: { docs: makeDocs(5000) },
  latency: { docs: makeDocs(3000), roundTripMs: 60 },
  nodes: { docs: makeDocs(2000), roundTripMs: 20, degrade: (couch) => simulateCluster(couch, 80) },
  tombstones: { docs: [...makeTombstones(3000), ...makeEditedDocs(100, 1)], roundTripMs: 20 },
  histories: { docs: makeEditedDocs(400, 700), roundTripMs: 20 },
  connections: { docs: makeDocs(3000), roundTripMs: 15, degrade: disableKeepAlive },
  filter: {
    docs: makeDocs(2000),
    degrade: (couch) => addSlowFilter(couch, 2),
    doctorArgs: ['--filter', 'app/all'],
  },
};

/**
 * Runs the doctor and returns its JSON output.
 *
 * @param {string[]} args
 */
async function runDoctor(args) {
  const { stdout } = await promisify(execFile)(process.execPath, [DOCTOR_BIN, ...args, '--json'], {
    maxBuffer: 1e8,
  });
  return JSON.parse(stdout);
}

/**
 * @param {string} name
 * @param {string[]} args - The database's URL and any options for the doctor.
 * @returns {Promise<string[][]>} One table row per variant.
 */
async function checkPredictions(name, args) {
  const diagnoses = [];
  const results = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    diagnoses.push(await runDoctor(args));
    const comparison = await runDoctor(['compare', ...args]);
    results.push(...comparison.results);
  }
  const topFinding = diagnoses.at(-1).findings[0]?.id ?? 'none';
  return VARIANT_NAMES.map((variant) => {
    const predictedSeconds = median(diagnoses.map(({ prediction }) => prediction[variant]));
    const variantResults = results.filter((result) => result.variant === variant);
    const measuredSeconds = median(variantResults.map(({ seconds }) => seconds));
    return [
      name,
      topFinding,
      variant,
      formatSeconds(predictedSeconds * 1000, 1),
      formatSeconds(measuredSeconds * 1000, 1),
      (predictedSeconds / measuredSeconds).toFixed(2),
    ];
  });
}

/** @param {string | undefined} selectedName - Default: all scenarios. */
async function checkScenarios(selectedName) {
  const rows = [];
  for (const [name, { docs, roundTripMs, degrade, doctorArgs = [] }] of Object.entries(SCENARIOS)) {
    if (selectedName && name !== selectedName) continue;
    const couch = await startFakeCouchDB();
    const link = await startLink(couch, { roundTripMs }, { hasHandshake: true });
    const url = `http://127.0.0.1:${link.port}/db`;
    couch.db('db').bulkDocs(docs, { new_edits: !docs[0]._rev });
    degrade?.(couch);
    rows.push(...(await checkPredictions(name, [url, ...doctorArgs])));
    link.close();
    await couch.stop();
  }
  return rows;
}

const args = process.argv.slice(2);
const rows = args[0]?.includes('://')
  ? await checkPredictions('your database', args)
  : await checkScenarios(args[0]);
console.log(formatTable(['', 'top finding', 'variant', 'predicted', 'measured', 'ratio'], rows));

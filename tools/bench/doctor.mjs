// node tools/bench/doctor.mjs [SCENE | URL]: how good are the predictions of pouchdb-doctor? It predicts and then measures, by
// `compare`, three times in turn; medians are shown. Without a URL, on scripted servers with one thing wrong each. Needs a
// build, and a machine that does nothing else.
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { table } from '../demo/terminal.mjs';
import {
  simulateCluster,
  makeEditedDocs,
  disableKeepAlive,
  addSlowFilter,
  makeTombstones,
} from '../../tests/support/degraded-servers.mjs';
import { startFakeCouchDB } from '../../tests/support/fake-couchdb/index.mjs';
import { makeDocs } from '../../tests/support/fixtures.mjs';

const ROUNDS = 3;
const bin = fileURLToPath(new URL('../doctor/bin.js', import.meta.url));

/** @type {Record<string, { docs: any[], latency?: number, ail?: (couch: any) => void, args?: string[] }>} */
const scenes = {
  healthy: { docs: makeDocs(5000) },
  distance: { docs: makeDocs(3000), latency: 60 },
  nodes: { docs: makeDocs(2000), latency: 20, ail: (couch) => simulateCluster(couch, 80) },
  tombstones: { docs: [...makeTombstones(3000), ...makeEditedDocs(100, 1)], latency: 20 },
  histories: { docs: makeEditedDocs(400, 700), latency: 20 },
  connections: { docs: makeDocs(3000), latency: 15, ail: disableKeepAlive },
  filter: {
    docs: makeDocs(2000),
    ail: (couch) => addSlowFilter(couch, 2),
    args: ['--filter', 'app/all'],
  },
};

/** @param {string[]} args */
async function doctor(...args) {
  const { stdout } = await promisify(execFile)(process.execPath, [bin, ...args, '--json'], {
    maxBuffer: 1e8,
  });
  return JSON.parse(stdout);
}

/** @param {string} name @param {string} url @param {string[]} [args] */
async function rows(name, url, args = []) {
  /** @type {Record<string, { predicted: number[], took: number[] }>} */
  const seen = {};
  let finding = '';
  for (let round = 0; round < ROUNDS; round += 1) {
    const { prediction, findings } = await doctor(url, ...args);
    finding = findings[0]?.id ?? 'nothing';
    for (const { who, seconds } of (await doctor('compare', url, ...args)).results) {
      const { predicted, took } = (seen[who] ??= { predicted: [], took: [] });
      predicted.push(prediction[who]);
      took.push(seconds);
    }
  }
  const median = (/** @type {number[]} */ values) =>
    values.sort((a, b) => a - b)[values.length >> 1];
  return Object.entries(seen).map(([who, { predicted, took }]) => {
    const [one, other] = [median(predicted), median(took)];
    return [
      name,
      finding,
      who,
      `${one.toFixed(1)} s`,
      `${other.toFixed(1)} s`,
      (one / other).toFixed(2),
    ];
  });
}

const [only, ...args] = process.argv.slice(2);
const all = [];
if (only?.includes('://')) all.push(...(await rows('yours', only, args)));
else {
  for (const [name, { docs, latency, ail, args: filter }] of Object.entries(scenes)) {
    if (only && name !== only) continue;
    const couch = await startFakeCouchDB({ latency, connectionLatency: true });
    couch.db('db').bulkDocs(docs, { new_edits: !docs[0]._rev });
    ail?.(couch);
    all.push(...(await rows(name, couch.dbUrl('db'), filter)));
    await couch.stop();
  }
}
console.log(table(['', 'first finding', 'who', 'predicted', 'took', 'ratio'], all));

// `pouchdb-doctor compare URL`: the same first sync three times, each in a process
// of its own, since a plugin changes PouchDB for good; then the three databases.
import { join } from 'node:path';
import PouchDB from 'pouchdb';
import { formatApproximateDuration, pluralize } from '../runner/format.js';
import { withChild } from '../runner/child-process.js';
import { diffSnapshots, takeSnapshot } from '../runner/snapshot.js';
import { runVariants } from '../runner/variants.js';
import { inTemporaryFolder } from './folder.js';
import { replicationOptions } from './options.js';
import { reach } from './remote.js';
import { bar, onInterrupt, status, table } from './terminal.js';
import { Told } from './told.js';

/**
 * @typedef {'builtin' | 'tuned' | 'plugin'} Who
 * @typedef {{ who: Who, seconds: number, differ: number }} Result `differ`: documents that builtin has otherwise
 */

/** @type {Record<Who, string>} */
const titles = {
  builtin: 'plain PouchDB',
  tuned: 'with batch_size: 1000',
  plugin: 'with pouchdb-fast-sync',
};
const contestant = new URL('./contestant.js', import.meta.url);

/** @param {string[]} positionals @param {import('./options.js').Options} options */
export async function compare([url], { json, ...rest }) {
  const options = replicationOptions(rest);
  const { address, documents } = await reach(url);
  const stop = new AbortController();
  onInterrupt(() => stop.abort(new Told('Stopped.', 130)));
  /** @type {Result[]} */
  const results = [];
  await inTemporaryFolder(async (folder) => {
    /** @type {import('../runner/snapshot.js').Snapshot | undefined} */
    let expected;
    await runVariants(async (who) => {
      const seconds = await run(
        { who, address, options, folder: join(folder, who) },
        documents,
        stop.signal,
      );
      status(`${titles[who]}: reading what it wrote …`);
      const found = await digestsIn(join(folder, who), stop.signal);
      expected ??= found;
      results.push({ who, seconds, differ: differences(expected, found) });
      status();
      if (!json)
        console.log(
          table([[titles[who].padEnd(titles.plugin.length), formatApproximateDuration(seconds)]]),
        );
    });
    if (!json) console.log(`\n${verdict(results, Object.keys(expected).length)}`);
  }).catch((error) => {
    status();
    if (!json || !stop.signal.aborted) throw error;
  });
  const equal = results.every(({ differ }) => differ === 0);
  if (json)
    console.log(JSON.stringify({ complete: !stop.signal.aborted, results, equal }, null, 2));
  return stop.signal.aborted ? 130 : equal ? 0 : 3;
}

/** @param {Result[]} results @param {number} documents */
function verdict(results, documents) {
  const lines = results
    .filter(({ differ }) => differ > 0)
    .map(
      ({ who, differ }) =>
        `${pluralize(differ, 'document')} differ between ${titles.builtin} and the sync ${titles[who]}.`,
    );
  if (lines.length === 0)
    return `The three databases are equal: ${pluralize(documents, 'document')}.`;
  return `${lines.join('\n')}\nDid the database change in the meantime?`;
}

/**
 * @param {{ who: Who, address: import('./remote.js').Address, options: object, folder: string }} job
 * @param {number} total @param {AbortSignal} signal
 * @returns {Promise<number>} seconds
 */
async function run(job, total, signal) {
  const { who, address, options, folder } = job;
  const onEvent = ({ docsWritten }) => status(`${titles[who]}: ${bar(docsWritten, total)}`);
  try {
    const params = { variant: who, address, options, directory: folder };
    return (
      (await withChild(contestant, (child) => child.call('pull', params), { onEvent, signal })) /
      1000
    );
  } catch (error) {
    signal.throwIfAborted();
    throw new Told(`${titles[who]} failed: ${error.message}`);
  }
}

/** @param {string} folder @param {AbortSignal} signal */
async function digestsIn(folder, signal) {
  const db = new PouchDB(folder);
  try {
    return await takeSnapshot(db, () => signal.throwIfAborted());
  } finally {
    await db.close();
  }
}

function differences(expected, found) {
  return new Set(diffSnapshots(expected, found).map(({ id }) => id)).size;
}

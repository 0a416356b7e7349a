// `pouchdb-doctor compare URL`: the same first sync three times, each in a process
// of its own, since a plugin changes PouchDB for good; then the three databases.
import { fork } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import PouchDB from 'pouchdb';
import { digests } from './digests.js';
import { inTemporaryFolder } from './folder.js';
import { replicationOptions } from './options.js';
import { reach } from './remote.js';
import { bar, counted, duration, onInterrupt, status, table } from './terminal.js';
import { Told } from './told.js';

/**
 * @typedef {'stock' | 'tuned' | 'plugin'} Who
 * @typedef {{ who: Who, seconds: number, differ: number }} Result `differ`: documents that stock has otherwise
 */

/** @type {Record<Who, string>} */
const titles = {
  stock: 'plain PouchDB',
  tuned: 'with batch_size: 1000',
  plugin: 'with pouchdb-fast-sync',
};
const contestant = fileURLToPath(new URL('./contestant.js', import.meta.url));

/** @param {string[]} positionals @param {import('./options.js').Options} options */
export async function compare([url], { json, ...rest }) {
  const options = replicationOptions(rest);
  const { address, documents } = await reach(url);
  const stop = new AbortController();
  onInterrupt(() => stop.abort(new Told('Stopped.', 130)));
  /** @type {Result[]} */
  const results = [];
  await inTemporaryFolder(async (folder) => {
    /** @type {Map<string, string> | undefined} */
    let expected;
    for (const who of /** @type {Who[]} */ (Object.keys(titles))) {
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
        console.log(table([[titles[who].padEnd(titles.plugin.length), duration(seconds)]]));
    }
    if (!json) console.log(`\n${verdict(results, expected?.size ?? 0)}`);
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
        `${counted(differ, 'document')} differ between ${titles.stock} and the sync ${titles[who]}.`,
    );
  if (lines.length === 0)
    return `The three databases are equal: ${counted(documents, 'document')}.`;
  return `${lines.join('\n')}\nDid the database change in the meantime?`;
}

/**
 * @param {{ who: Who, address: import('./remote.js').Address, options: object, folder: string }} job
 * @param {number} total @param {AbortSignal} signal
 * @returns {Promise<number>} seconds
 */
async function run(job, total, signal) {
  signal.throwIfAborted();
  const child = fork(contestant);
  signal.addEventListener('abort', () => child.kill());
  child.send(job); // not as an argument: those are public
  const answer = await new Promise((resolve) => {
    child.on('message', (/** @type {any} */ message) => {
      if ('written' in message) status(`${titles[job.who]}: ${bar(message.written, total)}`);
      else resolve(message);
    });
    child.once('exit', () => resolve({ failed: 'its process ended' }));
  });
  signal.throwIfAborted();
  if (answer.failed) throw new Told(`${titles[job.who]} failed: ${answer.failed}`);
  return answer.seconds;
}

/** @param {string} folder @param {AbortSignal} signal */
async function digestsIn(folder, signal) {
  const db = new PouchDB(folder);
  try {
    return await digests(db, signal);
  } finally {
    await db.close();
  }
}

/** @param {Map<string, string>} expected @param {Map<string, string>} found */
function differences(expected, found) {
  const ids = new Set([...expected.keys(), ...found.keys()]);
  return [...ids].filter((id) => expected.get(id) !== found.get(id)).length;
}

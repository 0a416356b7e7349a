// The app with an index. Once its database is open, it opens its list and starts to sync.
// `APP_CONFIG` is replaced when site.mjs builds it.
import PouchDB from 'pouchdb';
import { getLeafRevs } from '../../shared/snapshot.js';
import { assertEngineUse } from '../checks.mjs';
import { NoteList } from './note-list.mjs';
import { QUERIES } from './queries.mjs';

/** @type {import('../site.mjs').AppConfig} */
const { variant, list: listConfig, docCount, databasePath, auth } = globalThis.APP_CONFIG;

const db = new PouchDB('notes', listConfig.databaseOptions);
const list = new NoteList(db, QUERIES[listConfig.query]);
const times = timeFirstSync();

globalThis.client = {
  waitForDocs: () => times,
  readListedIds: async () => list.history.at(-1).ids,
  async readLeafRevs() {
    const { results } = await db.changes({ style: 'all_docs' });
    // The server denies the index's design document.
    return getLeafRevs({ results: results.filter(({ id }) => !id.startsWith('_design/')) });
  },
};

/** @returns {Promise<import('../results.mjs').Run>} */
async function timeFirstSync() {
  await db.info();
  const startedAt = performance.now();
  const getElapsedMs = (time = performance.now()) => Math.ceil(time - startedAt);
  const readLongestTaskMs = observeLongTasks();

  await list.open();
  const [indexedMs, ms] = await Promise.all([
    list.followChanges(docCount).then(() => getElapsedMs()),
    syncUntilStored().then(() => getElapsedMs()),
  ]);
  return {
    ms,
    rowsMs: getElapsedMs(list.history[0].shownAt),
    // The caller checks that the last content is the right one.
    rightListMs: getElapsedMs(list.history.at(-1).shownAt),
    indexedMs,
    longestTaskMs: await readLongestTaskMs(),
    loadMs: Math.ceil(startedAt),
  };
}

/** Starts a live sync, and waits until it has stored all notes. The sync keeps running. */
async function syncUntilStored() {
  const remote = new PouchDB(location.origin + databasePath, { auth });
  /** @type {any} */
  const sync = db.sync(remote, { ...variant.options, live: true, retry: true });
  const storedIds = new Set();
  await new Promise((resolve, reject) => {
    function onStored(/** @type {string[]} */ ids) {
      for (const id of ids) storedIds.add(id);
      if (storedIds.size === docCount) resolve(undefined);
    }
    sync.on('error', reject);
    // The documents of the `first` option are not part of any `change` event.
    sync.on('first', ({ ids }) => onStored(ids));
    sync.on('change', ({ direction, change }) => {
      if (direction === 'pull') onStored(change.docs.map(({ _id }) => _id));
    });
  });
  if (variant.usesPlugin) assertEngineUse(sync.fastSync.stats.pull, variant);
}

/** @returns {() => Promise<number>} Reads the longest task so far in ms, or 0 if none was long. */
function observeLongTasks() {
  const tasks = [];
  const observer = new PerformanceObserver((entries) => tasks.push(...entries.getEntries()));
  observer.observe({ type: 'longtask' });
  return async () => {
    // The current task is only reported after its end.
    await new Promise((resolve) => setTimeout(resolve));
    tasks.push(...observer.takeRecords());
    return Math.max(0, ...tasks.map(({ duration }) => Math.ceil(duration)));
  };
}

// The app of a first visit. It starts to sync as soon as it has loaded. The globals in capitals are
// replaced when site.mjs builds it.
import PouchDB from 'pouchdb';
import { getLeafRevs } from '../../shared/snapshot.js';
import { assertEngineUse } from '../checks.mjs';
import { pullMinimally } from './minimal-pull.mjs';

/** @type {import('../site.mjs').AppConfig} */
const { variant, docCount, databasePath, auth } = globalThis.APP_CONFIG;

const db = new PouchDB('notes');
const times = timeDownload();

globalThis.client = {
  waitForDocs: () => times,
  readLeafRevs: async () => getLeafRevs(await db.changes({ style: 'all_docs' })),
};

/**
 * @returns {Promise<{ ms: number, firstMs: number, notesMs?: number }>} The times from the start of
 *   the navigation until all documents, the first ones and, if there are files, all notes were stored.
 */
async function timeDownload() {
  const writeTimesMs = [];
  /** @type {Record<string, number>} */
  const lastMsByType = {};
  const onWrite = (docs = []) => {
    const ms = Math.ceil(performance.now());
    writeTimesMs.push(ms);
    for (const { type } of docs) lastMsByType[type] = ms;
  };
  const url = location.origin + databasePath;
  if (globalThis.USES_MINIMAL_PULL) await pullMinimally(db, { url, auth }, onWrite);
  else await syncUntilStored(url, onWrite);
  const result = { ms: writeTimesMs.at(-1), firstMs: writeTimesMs[0] };
  return lastMsByType.file ? { ...result, notesMs: lastMsByType.note } : result;
}

/**
 * Runs a live sync until it has stored all documents.
 *
 * @param {string} url
 * @param {(docs: object[]) => void} onWrite - Called after each batch of documents has been stored.
 */
async function syncUntilStored(url, onWrite) {
  const remote = new PouchDB(url, { auth });
  /** @type {any} */
  const sync = db.sync(remote, { ...variant.options, live: true, retry: true });
  await new Promise((resolve, reject) => {
    sync.on('error', reject);
    sync.on('change', ({ direction, change }) => {
      if (direction !== 'pull') return;
      onWrite(change.docs);
      if (change.docs_written >= docCount) resolve(undefined);
    });
  });
  if (variant.usesPlugin) assertEngineUse(sync.fastSync.stats.pull, variant);
  sync.cancel();
}

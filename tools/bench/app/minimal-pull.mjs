// The least work that fills an empty database, as a reference for the replicators' times. It has no
// checkpoints, retries, attachments or memory limit.
import pLimit from 'p-limit';

/** Documents in the first request. They are few, so that the app soon has something to show. */
const FIRST_BATCH_DOCS = 50;

/** Documents in each later request: enough to make the cost of a transaction small. */
const BATCH_DOCS = 200;

/** Requests in flight, so that uploads, the server's work and downloads overlap. */
const CONCURRENCY = 4;

/** @typedef {{ url: string, auth: { username: string, password: string } }} Remote */
/** @typedef {{ id: string, changes: { rev: string }[] }} Change */

/**
 * Downloads all leaves, and stores them in the order of the changes feed.
 *
 * @param {PouchDB.Database} db
 * @param {Remote} remote
 * @param {() => void} onWrite - Called after each batch of documents has been stored.
 * @throws If a request or a write fails.
 */
export async function pullMinimally(db, remote, onWrite) {
  const limitDownloads = pLimit(CONCURRENCY);
  const limitWrites = pLimit(1);

  async function store(/** @type {Promise<object[]>} */ download) {
    const leaves = await download;
    await db.bulkDocs(leaves, { new_edits: false });
    onWrite();
  }

  const writes = [];
  for await (const batch of readChangeBatches(remote)) {
    const download = limitDownloads(fetchLeaves, remote, batch);
    writes.push(limitWrites(store, download));
  }
  await Promise.all(writes);
}

/**
 * Yields each batch as soon as it has arrived. CouchDB writes every change on a line of its own.
 *
 * @param {Remote} remote
 * @returns {AsyncGenerator<Change[]>}
 */
async function* readChangeBatches(remote) {
  const response = await request(remote, '_changes?style=all_docs&seq_interval=1000');
  let batch = [];
  let batchSize = FIRST_BATCH_DOCS;
  for await (const line of readLines(response)) {
    if (!line.startsWith('{"seq"')) continue;
    const json = line.slice(0, line.lastIndexOf('}') + 1);
    batch.push(JSON.parse(json));
    if (batch.length < batchSize) continue;
    yield batch;
    batch = [];
    batchSize = BATCH_DOCS;
  }
  if (batch.length > 0) yield batch;
}

/** @param {Response} response - Its body must end with a line break. */
async function* readLines(response) {
  let incompleteLine = '';
  for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
    const lines = `${incompleteLine}${text}`.split('\n');
    incompleteLine = lines.pop();
    yield* lines;
  }
}

/**
 * @param {Remote} remote
 * @param {Change[]} batch
 * @returns {Promise<object[]>} The leaves, with their histories.
 */
async function fetchLeaves(remote, batch) {
  const docs = [];
  for (const { id, changes } of batch) {
    for (const { rev } of changes) docs.push({ id, rev });
  }
  const body = JSON.stringify({ docs });
  const response = await request(remote, '_bulk_get?revs=true&r=1', { method: 'POST', body });
  const { results } = await response.json();
  return results.map((result) => result.docs[0].ok);
}

/**
 * @param {Remote} remote
 * @param {string} path - Relative to the database.
 * @param {RequestInit} [init]
 */
async function request({ url, auth }, path, init) {
  const credentials = btoa(`${auth.username}:${auth.password}`);
  const headers = {
    accept: 'application/json',
    authorization: `Basic ${credentials}`,
    'content-type': 'application/json',
  };
  const response = await fetch(`${url}/${path}`, { ...init, headers });
  if (!response.ok) throw new Error(`${path} failed with status ${response.status}`);
  return response;
}

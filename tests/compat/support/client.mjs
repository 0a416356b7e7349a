// The client side of the compatibility tests: a round trip of documents from one local database
// through the server to another. This file has no imports, so that it runs in any runtime.

/**
 * @typedef {object} Job
 * @property {string} url - URL of an empty remote database.
 * @property {Revision[]} docs - The revisions to replicate, with their histories.
 * @property {boolean} useWasm - If `false`, the WebAssembly engine is made to fail to load.
 */

/**
 * @typedef {object} RoundTripResult
 * @property {Revision[]} leaves - The revisions as the second database stored them.
 * @property {string | null} withoutEngine - Why the pull did not use WebAssembly; `null` if it did.
 */

/** @typedef {{ _id: string, _rev: string, [field: string]: any }} Revision */

/**
 * Pushes documents from one local database and pulls them into another. Then sends one edit in the
 * opposite direction, using live replications.
 *
 * @param {any} PouchDB - The PouchDB constructor, without the plugin.
 * @param {typeof import('../../../dist/index.js').default} fastSync
 * @param {Job} job
 * @param {(step: string) => void} [onStep] - Is called at the start of each step.
 * @returns {Promise<RoundTripResult>}
 */
export async function runRoundTrip(PouchDB, fastSync, { url, docs, useWasm }, onStep) {
  const invalidWasm = new Uint8Array(8);
  PouchDB.plugin(useWasm ? fastSync : fastSync.with({ wasm: invalidWasm }));
  const sender = new PouchDB('sender');
  const receiver = new PouchDB('receiver');
  const revisions = docs.map(({ _id, _rev }) => ({ id: _id, rev: _rev }));

  onStep?.('storing the documents');
  await sender.bulkDocs(docs, { new_edits: false });
  onStep?.('pushing');
  await sender.replicate.to(url);
  onStep?.('pulling');
  const pull = receiver.replicate.from(url);
  await pull;
  onStep?.('reading the documents');
  const { results } = await receiver.bulkGet({ docs: revisions, revs: true, attachments: true });

  onStep?.('starting the live replications');
  const livePull = sender.replicate.from(url, { live: true });
  const livePush = receiver.replicate.to(url, { live: true });
  const ended = Promise.all([livePull, livePush]);
  // Racing against `ended` turns a failed replication into an error instead of a hang.
  const waitForPullEvent = (name) =>
    Promise.race([ended, new Promise((resolve) => livePull.once(name, resolve))]);
  await waitForPullEvent('paused');
  onStep?.('replicating a live edit');
  await Promise.all([waitForPullEvent('change'), receiver.put({ _id: 'live-edit' })]);
  await sender.get('live-edit');
  onStep?.('cancelling');
  livePull.cancel();
  livePush.cancel();
  await ended;

  return {
    leaves: results.flatMap((result) => result.docs.map(({ ok }) => ok)),
    withoutEngine: pull.fastSync.stats.withoutEngine,
  };
}

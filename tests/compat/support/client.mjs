// The client's part of a round trip. It imports nothing, so that it runs in any runtime.

/**
 * @typedef {object} Job
 * @property {string} url of an empty remote database
 * @property {any[]} docs with their revisions
 * @property {boolean} useWasm
 */

/**
 * Pushes from one local database, pulls into another, and then sends an edit back with live replications.
 * @param {any} PouchDB
 * @param {any} fastSync
 * @param {Job} job
 * @returns {Promise<{ leaves: any[], withoutEngine: string | null }>} what the pull stored, and how
 */
export async function roundTrip(PouchDB, fastSync, { url, docs, useWasm }) {
  const invalidWasm = new Uint8Array(8);
  PouchDB.plugin(useWasm ? fastSync : fastSync.with({ wasm: invalidWasm }));
  const sender = new PouchDB('sender');
  const receiver = new PouchDB('receiver');
  const revisions = docs.map(({ _id, _rev }) => ({ id: _id, rev: _rev }));

  await sender.bulkDocs(docs, { new_edits: false });
  await sender.replicate.to(url);
  const pull = receiver.replicate.from(url);
  await pull;
  const { results } = await receiver.bulkGet({ docs: revisions, revs: true, attachments: true });

  const livePull = sender.replicate.from(url, { live: true });
  const livePush = receiver.replicate.to(url, { live: true });
  const ended = Promise.all([livePull, livePush]);
  const nextPullEvent = (name) =>
    Promise.race([ended, new Promise((resolve) => livePull.once(name, resolve))]);
  await nextPullEvent('paused');
  await Promise.all([nextPullEvent('change'), receiver.put({ _id: 'live-edit' })]);
  await sender.get('live-edit');
  livePull.cancel();
  livePush.cancel();
  await ended;

  return {
    leaves: results.flatMap((result) => result.docs.map(({ ok }) => ok)),
    withoutEngine: pull.fastSync.stats.withoutEngine,
  };
}

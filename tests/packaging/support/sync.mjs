// The one small sync that every environment does, and the server for it. `syncOnce` is
// handed over as source text: it must not use anything outside itself.
import assert from 'node:assert/strict';
import { startFakeCouchDB } from '../../support/fake-couchdb/index.mjs';

const notes = 40;

/**
 * A server with a small database, edits, a tombstone and an attachment in it.
 * @param {import('node:test').TestContext} t
 */
export async function startSeededServer(t) {
  const couch = await startFakeCouchDB();
  t.after(() => couch.stop());
  const db = couch.db('notes');
  for (let n = 0; n < notes; n++) {
    const { rev } = db.put({ _id: `note-${n}`, text: `Zürich ${n} 🙂` });
    if (n % 4 === 0) db.put({ _id: `note-${n}`, _rev: rev, text: `edited ${n}` });
  }
  const gone = db.put({ _id: 'gone' });
  db.put({ _id: 'gone', _rev: gone.rev, _deleted: true });
  const data = Buffer.from('attached').toString('base64');
  db.put({ _id: 'attached', _attachments: { 'a.txt': { content_type: 'text/plain', data } } });
  return couch;
}

/**
 * @param {any} PouchDB with the plugin
 * @param {string} url
 * @param {object} [options] of the local database
 */
export async function syncOnce(PouchDB, url, options) {
  const db = new PouchDB(`local-${Math.random().toString(36).slice(2)}`, options);
  const replication = db.replicate.from(url);
  const result = await replication;
  const { rows } = await db.allDocs({ include_docs: true });
  const attachment = await db.getAttachment('attached', 'a.txt');
  const attached =
    typeof attachment.text === 'function' ? await attachment.text() : attachment.toString();
  await db.destroy();
  return {
    ok: result.ok,
    written: result.docs_written,
    docs: rows.length,
    text: rows[1].doc.text,
    attached,
    withoutEngine: replication.fastSync?.stats.withoutEngine,
  };
}

/**
 * @param {Awaited<ReturnType<typeof syncOnce>>} outcome
 * @param {string | null} [withoutEngine] why the engine did not do it
 */
export function assertSynced(outcome, withoutEngine = null) {
  const expected = {
    ok: true,
    written: notes + 2,
    docs: notes + 1,
    text: 'edited 0',
    attached: 'attached',
    withoutEngine,
  };
  assert.deepEqual(outcome, expected);
}

// Tests the helpers that the doctor, the benchmark and the demos share.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withChild } from '../../tools/shared/child-process.js';
import { diffSnapshots, takeSnapshot } from '../../tools/shared/snapshot.js';
import { runVariants } from '../../tools/shared/variants.js';
import { makeDocs } from '../support/fixtures.mjs';
import { createLocalDb, loadFreshPouchDB } from '../support/pouchdb.mjs';

const PouchDB = loadFreshPouchDB();
const CHILD_SCRIPT = new URL('./support/rpc-child.mjs', import.meta.url);

/**
 * Creates a leaf revision whose history depends only on its generation.
 *
 * @param {string} id
 * @param {number} generation
 * @param {object} [fields]
 */
function makeLeaf(id, generation, fields = {}) {
  const ids = Array.from({ length: generation }, (_, i) => `${generation - i}`.padStart(32, 'a'));
  return {
    _id: id,
    _rev: `${generation}-${ids[0]}`,
    _revisions: { start: generation, ids },
    ...fields,
  };
}

/** @param {string} data - In base64. */
function withAttachment(data) {
  return { _attachments: { file: { content_type: 'text/plain', data } } };
}

test('detects every kind of difference between two databases', async (t) => {
  const expectedDb = createLocalDb(t, PouchDB);
  await expectedDb.bulkDocs(
    [
      makeLeaf('constructor', 1),
      makeLeaf('body', 1, { x: 1 }),
      makeLeaf('leaves', 2),
      makeLeaf('file', 1, withAttachment('YQ==')),
      makeLeaf('same', 3, withAttachment('YQ==')),
    ],
    { new_edits: false },
  );
  const actualDb = createLocalDb(t, PouchDB);
  await actualDb.bulkDocs(
    [
      makeLeaf('extra', 1),
      makeLeaf('body', 1, { x: 2 }),
      makeLeaf('leaves', 3),
      makeLeaf('file', 1, withAttachment('Yg==')),
      makeLeaf('same', 3, withAttachment('YQ==')),
    ],
    { new_edits: false },
  );

  const expected = await takeSnapshot(expectedDb);
  // A snapshot that comes from another process has a prototype, and so inherits `constructor`.
  const actual = JSON.parse(JSON.stringify(await takeSnapshot(actualDb)));
  const differences = diffSnapshots(expected, actual).map(({ id, kind }) => `${id} ${kind}`);
  assert.deepEqual(differences.sort(), [
    'body body',
    'constructor missing',
    'extra extra',
    'file attachments',
    'leaves leaves',
    'leaves winner',
  ]);
});

test('takes a snapshot of a database that spans several batches', async (t) => {
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(makeDocs(120));
  const progress = [];
  const snapshot = await takeSnapshot(db, (docsRead) => progress.push(docsRead));
  assert.equal(Object.keys(snapshot).length, 120);
  assert.deepEqual(progress, [50, 100, 120]);
});

test('rotates the order of the variants', async () => {
  let position = 0;
  const positions = await runVariants(async () => position++, { rotateBy: 1 });
  assert.deepEqual(positions, { tuned: 0, plugin: 1, builtin: 2 });
});

test('forwards the events, results and errors of a child process', async () => {
  const events = [];
  const callMethods = async (child) => {
    assert.equal(await child.call('echo', 'hello'), 'hello');
    await assert.rejects(child.call('fail'), {
      name: 'not_found',
      status: 404,
      message: 'missing',
    });
  };
  await withChild(CHILD_SCRIPT, callMethods, { onEvent: (event) => events.push(event) });
  assert.deepEqual(events, ['hello']);
});

test('rejects a pending call if the child process exits or the signal is aborted', async () => {
  await assert.rejects(
    withChild(CHILD_SCRIPT, (child) => child.call('exit')),
    /exited \(7\)/,
  );
  await assert.rejects(
    withChild(CHILD_SCRIPT, (child) => child.call('hang'), { signal: AbortSignal.timeout(10) }),
    { name: 'TimeoutError' },
  );
});

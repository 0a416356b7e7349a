// Tests that an interrupted attachment continues with `Range`, and arrives intact whatever a server
// or a proxy makes of that header, and whichever response headers it hides.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm: PouchDB } = getPouchVariants(9);

const FILE = randomBytes(2_000_000);
const BREAK = faults.truncate(150_000, { reset: true });

const isDownload = ({ path }) => path.startsWith('/db/file/');
const hasRange = ({ headers }) => Boolean(headers.range);

async function setupPull(t, { contentType = 'image/png', files = [FILE], name = 'scan' } = {}) {
  const entries = files.map((file, index) => [
    `${name}-${index}`,
    { content_type: contentType, data: file.toString('base64') },
  ]);
  const docs = [{ _id: 'file', _attachments: Object.fromEntries(entries) }];
  const { couch, database, url } = await setupServer(t, { docs });
  const db = createLocalDb(t, PouchDB);
  async function pullAndCompare(options = {}) {
    await db.replicate.from(url, options);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  }
  const countStarts = () =>
    couch.log.filter((entry) => isDownload(entry) && !hasRange(entry)).length;
  return { couch, pullAndCompare, countStarts };
}

function alter(getFields) {
  return { name: 'altered', after: (response) => ({ ...response, ...getFields(response) }) };
}

test('files that exceed the buffer arrive although every response breaks', async (t) => {
  const files = [FILE, randomBytes(FILE.length), randomBytes(FILE.length)];
  const { couch, pullAndCompare, countStarts } = await setupPull(t, { files });
  couch.faults.add({ when: isDownload, times: Infinity, action: BREAK });

  await pullAndCompare({ fastSync: { maxBufferBytes: 65_536 } });

  assert.equal(countStarts(), files.length);
});

test('the next attempt continues the download after an outage', async (t) => {
  const { couch, pullAndCompare, countStarts } = await setupPull(t);
  const interruption = couch.faults.add({ when: isDownload, action: BREAK });
  const when = () => interruption.hits > 0;
  const outage = couch.faults.add({ when, times: Infinity, action: faults.resetBeforeHandling() });
  function endOutage() {
    outage.remove();
    return 100;
  }

  await pullAndCompare({ retry: true, back_off_function: endOutage });

  assert.equal(countStarts(), 1);
});

for (const status of [429, 502]) {
  test(`one ${status} does not discard what has arrived`, async (t) => {
    const { couch, pullAndCompare, countStarts } = await setupPull(t);
    couch.faults.add({ when: isDownload, action: BREAK });
    couch.faults.add({ when: hasRange, action: faults.status(status) });

    await pullAndCompare();

    assert.equal(countStarts(), 1);
  });
}

const RANGE_FAULTS = {
  'the whole file with 200': alter(() => ({ status: 200, body: FILE })),
  'the whole file with 206': alter(() => ({ body: FILE })),
  'the rest with 200': alter(() => ({ status: 200 })),
  'another range': alter(({ body }) => ({ body: FILE.subarray(0, body.length) })),
  'too few bytes': faults.truncate(1000),
  'a closed connection': faults.resetBeforeHandling(),
  'no response': faults.hang(),
  ...Object.fromEntries([400, 401, 403, 416, 501, 503].map((code) => [code, faults.status(code)])),
};

for (const [name, action] of Object.entries(RANGE_FAULTS)) {
  test(`the file arrives intact if a range gets ${name}`, async (t) => {
    const { couch, pullAndCompare } = await setupPull(t);
    couch.faults.add({ when: isDownload, action: BREAK });
    const fault = couch.faults.add({ when: hasRange, times: Infinity, action });

    await pullAndCompare();

    assert.ok(fault.hits > 0);
  });
}

test('gives up if the server ignores Range and every response breaks', async (t) => {
  const { couch, pullAndCompare } = await setupPull(t);
  const fields = { status: 200, body: FILE, truncateAfterBytes: 150_000, resetAfterBody: true };
  const fault = couch.faults.add({
    when: isDownload,
    times: Infinity,
    action: alter(() => fields),
  });

  await assert.rejects(pullAndCompare(), { code: 'fast_sync_attachment' });

  assert.ok(fault.hits < 20, `${fault.hits} requests`);
});

test('a file that is stored compressed starts over', async (t) => {
  const { couch, pullAndCompare } = await setupPull(t, { contentType: 'text/plain' });
  couch.faults.add({ when: isDownload, action: BREAK });

  await pullAndCompare();

  assert.ok(!couch.log.some(hasRange));
});

for (const transparentFetch of [false, true]) {
  test(`a custom fetch gets Range only if it is transparent: ${transparentFetch}`, async (t) => {
    const { couch, pullAndCompare } = await setupPull(t);
    couch.faults.add({ when: isDownload, action: BREAK });

    await pullAndCompare({ fetch: PouchDB.fetch, fastSync: { transparentFetch } });

    assert.equal(couch.log.some(hasRange), transparentFetch);
  });
}

/** Leaves only the headers that `fetch` and PouchDB need. */
const HIDE_HEADERS = alter(({ headers }) => {
  const needed = Object.entries(headers).filter(([name]) =>
    /^content-(type|encoding)$/i.test(name),
  );
  return { headers: Object.fromEntries(needed) };
});

const HIDE_HEADERS_AND_BREAK = alter((response) => ({
  ...HIDE_HEADERS.after(response),
  truncateAfterBytes: 150_000,
  resetAfterBody: true,
}));

for (const [contentType, ranges] of Object.entries({
  'text/csv': [false, false],
  'image/png': [false, true],
})) {
  test(`without optional headers, ${contentType} takes one more request after a break`, async (t) => {
    const { couch, pullAndCompare } = await setupPull(t, { contentType });
    couch.faults.add({ when: isDownload, action: HIDE_HEADERS_AND_BREAK });
    couch.faults.add({ when: isDownload, times: Infinity, action: HIDE_HEADERS });

    await pullAndCompare();

    assert.deepEqual(couch.log.filter(isDownload).map(hasRange), ranges);
  });
}

test('a compressed file with an unsafe name needs no ETag if its JSON is too large', async (t) => {
  const { couch, pullAndCompare, countStarts } = await setupPull(t, {
    contentType: 'text/csv',
    name: 'a+b',
  });
  couch.faults.add({ when: { path: /attachments=true/ }, times: Infinity, action: BREAK });
  couch.faults.add({ when: isDownload, times: Infinity, action: HIDE_HEADERS });

  await pullAndCompare();

  assert.equal(countStarts(), 1);
});

test('a complete download is kept if the one that has to confirm it breaks', async (t) => {
  const { couch, pullAndCompare, countStarts } = await setupPull(t, { contentType: 'text/csv' });
  couch.faults.add({
    when: { path: /att_encoding_info/ },
    times: Infinity,
    action: faults.status(400),
  });
  couch.faults.add({ when: { path: /&_=/ }, action: BREAK });
  couch.faults.add({ when: isDownload, times: Infinity, action: HIDE_HEADERS });

  await pullAndCompare();

  assert.equal(countStarts(), 3);
});

test("a proxy's `Accept-Ranges: none` does not excuse a damaged photo", async (t) => {
  const { couch, pullAndCompare } = await setupPull(t);
  const action = alter(({ headers }) => ({
    headers: { ...headers, 'Accept-Ranges': 'none' },
    body: Buffer.alloc(FILE.length),
  }));
  couch.faults.add({ when: isDownload, action });

  await pullAndCompare();
});

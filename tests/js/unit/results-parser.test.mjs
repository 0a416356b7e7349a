// A feed page whose rows are handed over as they come: every row once, in order, however
// the page is laid out and wherever its chunks end.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPage, readText } from '../../../js/http/body.js';

/** @param {number} count @param {(at: number) => any} [seq] */
const rowsOf = (count, seq = (at) => `${at}-abc`) =>
  Array.from({ length: count }, (_, at) => ({
    seq: seq(at),
    id: `note ,\n ü ${at}`,
    changes: [{ rev: `1-${'0'.repeat(200)}` }],
  }));

/** As CouchDB lays it out. @param {any[]} rows @param {string} [before] @param {string} [between] */
const couch = (rows, before = '', between = ',\r\n') =>
  `${before}{"results":[\n${rows.map((row) => JSON.stringify(row)).join(between)}\n],\n"last_seq":"9-z","pending":0}\n`;

/** @param {string} text @param {number} size of a chunk */
function response(text, size) {
  const bytes = new TextEncoder().encode(text);
  let at = 0;
  const pull = (/** @type {any} */ to) => {
    if (at >= bytes.length) to.close();
    else to.enqueue(bytes.slice(at, (at += size)));
  };
  return { body: new ReadableStream({ pull }) };
}

/**
 * Each piece comes late: an answer that is there at once is read in one go.
 * @template T @param {() => Promise<T>} reading
 */
async function slowly(reading) {
  const { now } = performance;
  let pieces = 0;
  performance.now = () => (pieces += 1_000);
  return reading().finally(() => {
    performance.now = now;
  });
}

/** @param {any} given */
async function read(given) {
  /** @type {any[]} */
  const early = [];
  let ticks = 0;
  const text = await slowly(() =>
    readPage(
      given,
      () => {
        ticks += 1;
      },
      (rows) => early.push(...rows),
    ),
  );
  return { early, text, ticks };
}

for (const size of [1_000, 7_777, 60_000, 1e9]) {
  test(`every row comes once, in order, in chunks of ${size}`, async () => {
    const rows = rowsOf(1_000);
    const { early, text, ticks } = await read(response(couch(rows), size));
    const { results, last_seq, pending } = JSON.parse(text);
    assert.deepEqual([...early, ...results], rows);
    assert.deepEqual([last_seq, pending], ['9-z', 0]);
    assert.ok(ticks > 0);
    assert.ok(early.length > 0);
  });
}

test('line breaks of a heartbeat come before and between', async () => {
  const rows = rowsOf(400);
  const text = couch(rows, '\n\n', ',\n').replaceAll(',\n{', ',\n\n\n{');
  const got = await read(response(text, 10_000));
  assert.ok(got.early.length > 0);
  assert.deepEqual([...got.early, ...JSON.parse(got.text).results], rows);
});

test('only up to a row that has a sequence', async () => {
  const rows = rowsOf(900, (at) => (at % 200 === 199 ? `${at}-abc` : null));
  const got = await read(response(couch(rows), 5_000));
  assert.equal(got.early.length % 200, 0);
  assert.ok(got.early.length >= 400);
  assert.deepEqual([...got.early, ...JSON.parse(got.text).results], rows);
});

test('the layout does not matter, as long as the rows come first', async () => {
  const rows = rowsOf(500);
  const page = { results: rows, last_seq: 500, pending: 0 };
  for (const text of [JSON.stringify(page), JSON.stringify(page, null, 1)]) {
    const got = await read(response(text, 4_000));
    assert.ok(got.early.length > 0);
    assert.deepEqual([...got.early, ...JSON.parse(got.text).results], rows);
  }
  for (const text of [JSON.stringify({ last_seq: 1, ...page }), '<html>\n,\n']) {
    assert.deepEqual(
      await read(response(text, 4_000)).then(({ early, text: whole }) => [early, whole]),
      [[], text],
    );
  }
});

test('rows that are refused are left to the rest', async () => {
  const rows = rowsOf(500);
  let calls = 0;
  const text = await slowly(() =>
    readPage(
      response(couch(rows), 4_000),
      () => {},
      () => {
        calls += 1;
        throw new TypeError('a feed row without id');
      },
    ),
  );
  assert.equal(calls, 1);
  assert.deepEqual(JSON.parse(text).results, rows);
});

test('a response without a stream comes whole', async () => {
  const text = couch(rowsOf(500));
  assert.deepEqual(await read({ text: async () => text }), { early: [], text, ticks: 1 });
});

/** As CouchDB lays an answer of `_bulk_get` out: on one line, or before 3.3 each result on its own. */
const answers = {
  'on one line': (/** @type {any[]} */ results) => `${JSON.stringify({ results })}\n`,
  'each on its own': (/** @type {any[]} */ results) =>
    `{"results": [\n${results.map((each) => JSON.stringify(each)).join(',\n')}\n]}\n`,
};
const results = Array.from({ length: 200 }, (_, at) => ({
  id: `"]},{"id":${at}\\`,
  docs: [
    {
      ok: {
        _id: `"]},{"id":${at}\\`,
        list: [{ docs: [{}] }, { id: '}\\"' }],
        text: 'ü'.repeat(at),
      },
    },
  ],
}));

/** A body that breaks off after so many bytes, or ends there as if that was all. @param {string} text @param {number} end @param {boolean} breaks */
function cut(text, end, breaks) {
  const whole = response(text.slice(0, end), 777);
  if (!breaks) return whole;
  const reader = whole.body.getReader();
  const read = async () => {
    const next = await reader.read();
    if (next.done) throw new Error('reset');
    return next;
  };
  return { body: { getReader: () => ({ read }) } };
}

for (const [layout, write] of Object.entries(answers)) {
  test(`results that came before an answer breaks off are handed over, ${layout}`, async () => {
    const text = write(results);
    for (const end of [5, 30, 500, 9_999, text.length - 9]) {
      for (const breaks of [true, false]) {
        /** @type {any[]} */
        const came = [];
        const take = (/** @type {any} */ some) => {
          if (some) came.push(...some);
          return true;
        };
        const rest = await readText(cut(text, end, breaks), take, true).catch(() => 'broke off');
        assert.deepEqual(came, results.slice(0, came.length));
        const missed = text.slice(0, end).split('"docs":[{"ok"').length - 1 - came.length;
        assert.ok(missed <= 1, `${missed} of what came before ${end}`);
        if (breaks) assert.equal(rest, 'broke off');
        else assert.throws(() => JSON.parse(rest));
      }
    }
  });
}

test('results that are not taken stay in the text, as do all of a good line', async () => {
  const text = answers['on one line'](results);
  const calls = [];
  const refuse = (/** @type {any} */ some) => {
    if (some) calls.push(some);
    return !some;
  };
  assert.equal(await readText(cut(text, 9_999, false), refuse, true), text.slice(0, 9_999));
  assert.equal(calls.length, 1);
  assert.equal(await readText(response(text, 777), refuse, true), text);
  assert.equal(calls.length, 1);
});

test('under Bun, the Node stream of a node-fetch response is not created', async (t) => {
  process.versions.bun = '1.3.5';
  t.after(() => {
    delete process.versions.bun;
  });
  const wrapped = Object.defineProperty(new Response('{}'), 'body', {
    get: () => assert.fail('aborting this stream rejects unhandled'),
  });
  assert.equal(await readText(wrapped, () => {}), '{}');
});

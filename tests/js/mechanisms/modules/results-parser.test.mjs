// Tests that the elements of a `{"results": [...]}` body are delivered while the body is arriving.
// Each element must appear exactly once and in order, either early or in the remaining text,
// regardless of whitespace and chunk boundaries.

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { streamText } from '../../../../js/http/body.ts';

/** @import { EarlyResults } from '../../../../js/http/results-parser.ts' */
/** @import { HttpResponse } from '../../../../js/http/types.ts' */

/** An arbitrary size, so that chunks end at many different positions within a result. */
const BULK_GET_CHUNK_BYTES = 777;

/** `_bulk_get` results whose strings contain quotes, brackets, backslashes and non-ASCII text. */
const BULK_GET_RESULTS = Array.from({ length: 200 }, (_, index) => {
  const id = `"]},{"id":${index}\\`;
  const doc = { _id: id, list: [{ docs: [{}] }, { id: '}\\"' }], text: 'ü'.repeat(index) };
  return { id, docs: [{ ok: doc }] };
});

/** CouchDB sends all results on one line. Before version 3.3, it sent one result per line. */
const BULK_GET_BODIES = {
  'all results on one line': `${JSON.stringify({ results: BULK_GET_RESULTS })}\n`,
  'one result per line': `{"results": [\n${joinAsJson(BULK_GET_RESULTS, ',\n')}\n]}\n`,
};

/**
 * @param {object[]} elements
 * @param {string} separator
 */
function joinAsJson(elements, separator) {
  return elements.map((element) => JSON.stringify(element)).join(separator);
}

/**
 * Returns rows of a changes feed.
 *
 * @param {number} count
 * @param {(index: number) => boolean} [hasSeq] Selects the rows with a sequence. Default: all.
 */
function makeRows(count, hasSeq = () => true) {
  return Array.from({ length: count }, (_, index) => ({
    seq: hasSeq(index) ? `${index}-abc` : null,
    id: `note ,\n ü ${index}`,
    changes: [{ rev: `1-${'0'.repeat(200)}` }],
  }));
}

/**
 * Formats the body of a `_changes` response. The default separator is the one that CouchDB uses.
 *
 * @param {object[]} rows
 * @param {string} [separator]
 */
function formatChanges(rows, separator = ',\r\n') {
  return `{"results":[\n${joinAsJson(rows, separator)}\n],\n"last_seq":"9-z","pending":0}\n`;
}

/**
 * Returns a response whose body arrives in chunks.
 *
 * @param {string} text
 * @param {number} chunkBytes
 * @param {Error} [finalError] If set, the stream fails with this error after the last chunk.
 */
function createChunkedResponse(text, chunkBytes, finalError) {
  const bytes = new TextEncoder().encode(text);
  let offset = 0;
  /** @param {ReadableStreamDefaultController} controller */
  function pull(controller) {
    if (offset < bytes.length) controller.enqueue(bytes.slice(offset, offset + chunkBytes));
    else if (finalError) controller.error(finalError);
    else controller.close();
    offset += chunkBytes;
  }
  return new Response(new ReadableStream({ pull }));
}

/**
 * Calls `streamText` with a clock that advances by one second whenever it is read. This simulates a
 * slow connection, without which no elements are delivered early.
 *
 * @param {HttpResponse} response
 * @param {() => void} onProgress
 * @param {EarlyResults} earlyResults
 */
async function streamSlowly(response, onProgress, earlyResults) {
  let nowMs = 0;
  const fakeNow = mock.method(performance, 'now', () => {
    nowMs += 1_000;
    return nowMs;
  });
  try {
    return await streamText(response, onProgress, earlyResults);
  } finally {
    fakeNow.mock.restore();
  }
}

/**
 * Reads a slow `_changes` response. As in the plugin's feed reader, an early delivery must end with
 * a row that has a sequence.
 *
 * @param {HttpResponse} response
 */
async function readChanges(response) {
  const earlyRows = [];
  const onProgress = mock.fn();
  const remainingText = await streamSlowly(response, onProgress, {
    onResults: (rows) => earlyRows.push(...rows),
    canEndWith: (/** @type {{ seq: string | null }} */ row) => row.seq !== null,
  });
  return { earlyRows, remainingText, progressCount: onProgress.mock.callCount() };
}

/**
 * Asserts that some rows were delivered early, and that the remaining text holds all others.
 *
 * @param {{ earlyRows: object[], remainingText: string }} outcome
 * @param {object[]} expectedRows
 */
function assertRowsStreamed({ earlyRows, remainingText }, expectedRows) {
  assert.ok(earlyRows.length > 0, 'some rows are delivered early');
  assert.deepEqual([...earlyRows, ...JSON.parse(remainingText).results], expectedRows);
}

for (const chunkBytes of [1_000, 7_777, 60_000, 1e9]) {
  test(`delivers each row once and in order with chunks of ${chunkBytes} bytes`, async () => {
    const rows = makeRows(1_000);

    const outcome = await readChanges(createChunkedResponse(formatChanges(rows), chunkBytes));

    assertRowsStreamed(outcome, rows);
    const { last_seq, pending } = JSON.parse(outcome.remainingText);
    assert.deepEqual([last_seq, pending], ['9-z', 0]);
    assert.ok(outcome.progressCount > 0);
  });
}

test('ignores heartbeat newlines before the body and between rows', async () => {
  const rows = makeRows(400);
  const text = `\n\n${formatChanges(rows, ',\n\n\n')}`;

  assertRowsStreamed(await readChanges(createChunkedResponse(text, 10_000)), rows);
});

test('ends each early delivery with a row that canEndWith() accepts', async () => {
  const rows = makeRows(900, (index) => index % 200 === 199);

  const outcome = await readChanges(createChunkedResponse(formatChanges(rows), 5_000));

  assert.equal(outcome.earlyRows.length % 200, 0);
  assert.ok(outcome.earlyRows.length >= 400);
  assertRowsStreamed(outcome, rows);
});

test('delivers rows early from compact and from indented JSON', async () => {
  const rows = makeRows(500);
  const page = { results: rows, last_seq: 500, pending: 0 };

  for (const text of [JSON.stringify(page), JSON.stringify(page, null, 1)]) {
    assertRowsStreamed(await readChanges(createChunkedResponse(text, 4_000)), rows);
  }
});

test('returns a body unchanged if it does not start with `results`', async () => {
  const page = { last_seq: 500, results: makeRows(500), pending: 0 };

  for (const text of [JSON.stringify(page), '<html>\n,\n']) {
    const { earlyRows, remainingText } = await readChanges(createChunkedResponse(text, 4_000));
    assert.deepEqual([earlyRows, remainingText], [[], text]);
  }
});

test('leaves all rows in the text if onResults() throws', async () => {
  const rows = makeRows(500);
  const response = createChunkedResponse(formatChanges(rows), 4_000);
  const onResults = mock.fn(() => {
    throw new TypeError('invalid row');
  });

  const remainingText = await streamSlowly(response, () => {}, { onResults });

  assert.equal(onResults.mock.callCount(), 1);
  assert.deepEqual(JSON.parse(remainingText).results, rows);
});

test('reads a response without a body stream in one piece', async () => {
  const text = formatChanges(makeRows(500));
  const response = /** @type {HttpResponse} */ ({ text: async () => text });

  const outcome = await readChanges(response);

  assert.deepEqual(outcome, { earlyRows: [], remainingText: text, progressCount: 1 });
});

for (const [layout, body] of Object.entries(BULK_GET_BODIES)) {
  test(`delivers the complete results of a truncated body with ${layout}`, async () => {
    for (const length of [5, 30, 500, 9_999, body.length - 9]) {
      // A proxy may also truncate a body without causing an error.
      for (const streamError of [new Error('connection reset'), undefined]) {
        const truncatedBody = body.slice(0, length);
        const response = createChunkedResponse(truncatedBody, BULK_GET_CHUNK_BYTES, streamError);
        const earlyResults = [];
        const onResults = (results) => earlyResults.push(...results);

        const reading = streamText(response, () => {}, { onResults });

        if (streamError) {
          await assert.rejects(reading, streamError);
        } else {
          const remainingText = await reading;
          assert.throws(() => JSON.parse(remainingText));
        }
        assert.deepEqual(earlyResults, BULK_GET_RESULTS.slice(0, earlyResults.length));
        // Only the last result that has started to arrive can be incomplete.
        const startedCount = truncatedBody.split('"docs":[{"ok"').length - 1;
        assert.ok(
          earlyResults.length >= startedCount - 1,
          `${earlyResults.length} of ${startedCount} results in ${length} characters were delivered`,
        );
      }
    }
  });
}

test('returns a truncated body unchanged if onResults() throws', async () => {
  const truncatedBody = BULK_GET_BODIES['all results on one line'].slice(0, 9_999);
  const response = createChunkedResponse(truncatedBody, BULK_GET_CHUNK_BYTES);
  const onResults = mock.fn(() => {
    throw new TypeError('invalid result');
  });

  assert.equal(await streamText(response, () => {}, { onResults }), truncatedBody);
  assert.equal(onResults.mock.callCount(), 1);
});

test('delivers no results early if the complete body arrives quickly', async (t) => {
  t.mock.method(performance, 'now', () => 0);
  const body = BULK_GET_BODIES['all results on one line'];
  const response = createChunkedResponse(body, BULK_GET_CHUNK_BYTES);
  const onResults = mock.fn();

  assert.equal(await streamText(response, () => {}, { onResults }), body);
  assert.equal(onResults.mock.callCount(), 0);
});

test('finds the elements if chunks end inside escapes and characters', async () => {
  const results = BULK_GET_RESULTS.slice(0, 20);
  const response = createChunkedResponse(JSON.stringify({ results }), 1);
  const earlyResults = [];

  await streamSlowly(response, () => {}, { onResults: (part) => earlyResults.push(...part) });

  assert.deepEqual(earlyResults, results);
});

test('checks each row once while it waits for one that canEndWith() accepts', async () => {
  const rows = makeRows(500, (index) => index === 499);
  const response = createChunkedResponse(formatChanges(rows), 100);
  const canEndWith = mock.fn((row) => row.seq !== null);

  await streamSlowly(response, () => {}, { onResults() {}, canEndWith });

  assert.equal(canEndWith.mock.callCount(), rows.length);
});

test('does not count delivered elements toward the size limit', async () => {
  const body = BULK_GET_BODIES['all results on one line'];
  const read = (earlyResults) =>
    streamText(createChunkedResponse(body, BULK_GET_CHUNK_BYTES), () => {}, earlyResults, 5_000);
  const delivered = [];

  const remainingText = await read({ onResults: (results) => delivered.push(...results) });

  assert.deepEqual([...delivered, ...JSON.parse(remainingText).results], BULK_GET_RESULTS);
  await assert.rejects(read(undefined), { code: 'fast_sync_response_too_large' });
});

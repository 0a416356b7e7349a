// From figures to sentences, without a server: each cause alone, none below its threshold, the weightiest first; and the
// time of a first sync, held to what was measured with a real CouchDB (the table in the README).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findings } from '../../tools/doctor/diagnose/findings.js';
import { conclude } from '../../tools/doctor/diagnose/index.js';

const all = (/** @type {number} */ ms) => ({ median: ms, low: ms, high: ms });

/** An ordinary CouchDB at that distance, with 10,000 notes in it. @param {number} trip @param {any} [changed] */
function figures(trip, changed = {}) {
  const { network, feed, documents, sample, ...rest } = changed;
  return {
    database: { living: 10_000, deleted: 0, bytes: 5e6 },
    network: {
      version: '3.5.0',
      roundTrip: all(trip + 1),
      newConnection: all(2 * trip + 2),
      keepAlive: true,
      tls: null,
      http2: false,
      checkpoint: all(trip + 2),
      ...network,
    },
    feed: {
      rows: 1000,
      page: all(trip + 25),
      withInterval: all(trip + 8),
      leaves: 1,
      conflicts: 0,
      filter: null,
      ...feed,
    },
    documents: {
      asked: 100,
      bytesPerSecond: null,
      ms: {
        plain: all(trip + 8),
        oneReplica: all(trip + 8),
        latest: all(trip + 8),
        withoutHistory: all(trip + 8),
      },
      atOnce: [{ requests: 8, documents: 800, ms: trip + 45 }],
      sample: {
        documents: 300,
        bytes: 500,
        revisions: 2,
        attachments: 0,
        attachmentBytes: 0,
        ...sample,
      },
      ...documents,
    },
    writes: { whole: all(0.07), withoutHistory: all(0.07) },
    refused: null,
    compressed: false,
    ...rest,
  };
}

/** @param {any} figure */
const ids = (figure) => findings(figure).map(({ id }) => id);

test('an ordinary server, near or not far: nothing stands out', () => {
  assert.deepEqual(ids(figures(0)), []);
  assert.deepEqual(ids(figures(20)), []);
});

test('each cause alone is the one that is named', () => {
  const [trip, apart] = [5, 166];
  const slow = (/** @type {number} */ more) => ({
    plain: all(trip + 8 + more),
    latest: all(trip + 8 + more),
    oneReplica: all(trip + 8 + more),
    withoutHistory: all(trip + 8 + more),
  });
  /** @type {Record<string, any>} */
  const causes = {
    nodes: {
      network: { checkpoint: all(trip + apart) },
      documents: { ms: { ...slow(apart), oneReplica: all(trip + 8) } },
    },
    tombstones: { database: { living: 23, deleted: 1249, bytes: 0 } },
    histories: {
      sample: { revisions: 900, bytes: 30_000 },
      writes: { whole: all(9), withoutHistory: all(0.08) },
    },
    conflicts: { feed: { conflicts: 0.9, leaves: 3 } },
    filter: { feed: { filter: { ms: 30_000, looked: 10_000, passed: 90 } } },
    feed: { feed: { page: all(trip + 2000) } },
    limit: { refused: { count: 3, perSecond: 5 } },
    single: { noBulkGet: 405, documents: undefined },
    connections: { network: { keepAlive: false, roundTrip: all(40), newConnection: all(40) } },
    distance: { network: { roundTrip: all(180), newConnection: all(360) } },
    bandwidth: { documents: { bytesPerSecond: 100_000, ms: slow(500), atOnce: [] } },
    server: { documents: { ms: slow(400), atOnce: [] } },
    local: { writes: { whole: all(3), withoutHistory: all(3) } },
    attachments: { sample: { attachments: 1, attachmentBytes: 400_000 } },
  };
  for (const [id, changed] of Object.entries(causes))
    assert.deepEqual(ids(figures(trip, changed)), [id], id);
});

test('large documents take longer, and nothing is wrong with that', () => {
  const ms = { plain: all(80), latest: all(80), oneReplica: all(80), withoutHistory: all(80) };
  assert.deepEqual(
    ids(
      figures(0, {
        database: { living: 100, deleted: 0, bytes: 7e8 },
        documents: { asked: 1, ms, atOnce: [] },
        sample: { bytes: 7e6 },
        writes: { whole: all(200), withoutHistory: all(200) },
      }),
    ),
    [],
  );
});

test('the advice fits: no selector in place of a selector, no living documents where there are none', () => {
  const [slow] = findings(
    figures(5, { feed: { filter: { ms: 30_000, looked: 10_000, passed: 90, isSelector: true } } }),
  );
  assert.equal(slow.advice, 'With one database per user, you need none.');
  const [tombstones] = findings(figures(5, { database: { living: 0, deleted: 1249, bytes: 0 } }));
  assert.doesNotMatch(tombstones.advice, /living/);
});

test('the figure is in the sentence, and the weightiest comes first', () => {
  const [first, second] = findings(
    figures(180, {
      network: { checkpoint: all(181 + 166) },
      documents: {
        ms: { plain: all(360), latest: all(360), oneReplica: all(194), withoutHistory: all(360) },
      },
    }),
  );
  assert.equal(second.id, 'nodes');
  assert.equal(first.id, 'distance');
  assert.equal(
    second.text,
    'Reads wait for other nodes: 166 of 360 ms per request. The nodes are about 166 ms apart.',
  );
  const [tombstones] = findings(figures(5, { database: { living: 23, deleted: 1249, bytes: 0 } }));
  assert.equal(
    tombstones.text,
    '1,249 of 1,272 documents are deleted, and every new device fetches them all.',
  );
  assert.ok(tombstones.share > 0.8 && tombstones.share <= 1);
});

test('the time of a first sync is within a factor of 1.5 of what was measured', () => {
  /** @type {[trip: number, docs: number, builtin: number, tuned: number, plugin: number][]} seconds, from the README */
  const measured = [
    [0, 10_000, 2.84, 1.77, 1.41],
    [45, 10_000, 30.42, 4.86, 1.75],
    [0, 1000, 0.36, 0.22, 0.24],
    [45, 1000, 3.43, 0.87, 0.38],
    [166, 1000, 11.65, 2.55, 0.91],
  ];
  for (const [trip, living, ...seconds] of measured) {
    const { prediction } = conclude(
      '',
      figures(trip, { database: { living, deleted: 0, bytes: 0 } }),
      { skipped: [], requests: 50 },
    );
    const ratios = Object.values(prediction ?? {}).map((predicted, at) => predicted / seconds[at]);
    assert.ok(
      ratios.every((ratio) => ratio > 1 / 1.5 && ratio < 1.5),
      `${living} documents, ${trip} ms: ${ratios.map((ratio) => ratio.toFixed(2))}`,
    );
  }
});

test('the plugin reads the feed with `seq_interval`, as no filtered one can be read', () => {
  const seconds = (/** @type {any} */ feed) =>
    conclude('', figures(0, { feed: { page: all(2000), ...feed } }), { skipped: [], requests: 50 })
      .prediction;
  const [plain, filtered] = [
    seconds({}),
    seconds({ filter: { ms: 20_000, looked: 10_000, passed: 10_000 } }),
  ];
  assert.ok(plain && plain.builtin > 10 && plain.plugin < 3);
  assert.ok(filtered && filtered.plugin > 10);
});

test('what was not reached is not guessed about', () => {
  const { database, network } = figures(300);
  const { prediction, findings: found } = conclude(
    '',
    { database, network },
    { skipped: [], requests: 12 },
  );
  assert.equal(prediction, null);
  assert.deepEqual(
    found.map(({ id }) => id),
    ['distance'],
  );
});

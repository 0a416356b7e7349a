// Tests the doctor's findings and predictions with synthetic measurements, without a server.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getFindings } from '../../tools/doctor/diagnose/findings.js';
import { createDiagnosis } from '../../tools/doctor/diagnose/index.js';

/** @typedef {import('../../tools/doctor/diagnose/index.js').Measurements} Measurements */

/**
 * Creates a timing with no variation.
 *
 * @param {number} ms
 */
function timing(ms) {
  return { median: ms, min: ms, max: ms };
}

/**
 * Creates `_bulk_get` timings that are the same for every query.
 *
 * @param {number} ms
 */
function bulkGetTimings(ms) {
  return {
    plain: timing(ms),
    oneReplica: timing(ms),
    latest: timing(ms),
    withoutHistory: timing(ms),
  };
}

/**
 * Creates the measurements of a healthy CouchDB with 10,000 notes.
 *
 * @param {number} rttMs
 * @param {any} [overrides] - `network`, `feed`, `documents` and `sample` are merged with the
 *   defaults. Other fields replace them.
 * @returns {Measurements}
 */
function makeMeasurements(rttMs, { network, feed, documents, sample, ...otherOverrides } = {}) {
  return {
    database: { docCount: 10_000, deletedCount: 0, bytes: 5e6, replicas: 1 },
    network: {
      version: '3.5.0',
      roundTrip: timing(rttMs + 1),
      newConnection: timing(2 * rttMs + 2),
      keepAlive: true,
      tls: null,
      http2: false,
      checkpoint: timing(rttMs + 2),
      ...network,
    },
    feed: {
      rowsPerPage: 1000,
      page: timing(rttMs + 25),
      pageWithSeqInterval: timing(rttMs + 8),
      laterPage: null,
      leavesPerDoc: 1,
      conflictRate: 0,
      filter: null,
      ...feed,
    },
    documents: {
      docsPerRequest: 100,
      bytesPerSecond: null,
      timings: bulkGetTimings(rttMs + 8),
      concurrent: [{ requests: 8, docs: 800, ms: rttMs + 45 }],
      sample: {
        docCount: 300,
        bytes: 500,
        revisions: 2,
        attachments: 0,
        attachmentBytes: 0,
        largeAttachmentBytes: 0,
        ...sample,
      },
      ...documents,
    },
    writes: { withHistory: timing(0.07), withoutHistory: timing(0.07) },
    rateLimit: null,
    compressed: false,
    ...otherOverrides,
  };
}

/**
 * Creates the measurements of a later page, for two rounds of a load balancer over three nodes.
 *
 * @param {number[]} pageMs - For each node.
 * @param {number[]} oneRowMs - For each node.
 */
function makeLaterPage(pageMs, oneRowMs) {
  return { rows: 100, pageMs: [...pageMs, ...pageMs], oneRowMs: [...oneRowMs, ...oneRowMs] };
}

/** @param {Measurements} measurements */
function getFindingIds(measurements) {
  return getFindings(measurements).map(({ id }) => id);
}

/** @param {Measurements} measurements */
function getPrediction(measurements) {
  return createDiagnosis('', measurements, { skipped: [], requests: 50 }).prediction;
}

test('finds nothing on a healthy server with low latency', () => {
  assert.deepEqual(getFindingIds(makeMeasurements(0)), []);
  assert.deepEqual(getFindingIds(makeMeasurements(20)), []);
});

test('reports exactly one finding for each problem in isolation', () => {
  const rttMs = 5;
  const nodeRttMs = 166;
  const healthyBulkGetMs = rttMs + 8;
  const overridesById = {
    nodes: {
      network: { checkpoint: timing(rttMs + nodeRttMs) },
      documents: {
        timings: {
          ...bulkGetTimings(healthyBulkGetMs + nodeRttMs),
          oneReplica: timing(healthyBulkGetMs),
        },
      },
    },
    balancer: { feed: { laterPage: makeLaterPage([20, 2000, 2000], [10, 500, 500]) } },
    tombstones: { database: { docCount: 23, deletedCount: 1249, bytes: 0 } },
    histories: {
      sample: { revisions: 900, bytes: 30_000 },
      writes: { withHistory: timing(9), withoutHistory: timing(0.08) },
    },
    conflicts: { feed: { conflictRate: 0.9, leavesPerDoc: 3 } },
    filter: { feed: { filter: { ms: 30_000, scanned: 10_000, matched: 90 } } },
    feed: { feed: { page: timing(rttMs + 2000) } },
    limit: { rateLimit: { rejectedRequests: 3, requestsPerSecond: 5 } },
    single: { bulkGetErrorStatus: 405, documents: undefined },
    connections: {
      network: { keepAlive: false, roundTrip: timing(40), newConnection: timing(40) },
    },
    distance: { network: { roundTrip: timing(180), newConnection: timing(360) } },
    bandwidth: {
      documents: {
        bytesPerSecond: 100_000,
        timings: bulkGetTimings(healthyBulkGetMs + 500),
        concurrent: [],
      },
    },
    server: { documents: { timings: bulkGetTimings(healthyBulkGetMs + 400), concurrent: [] } },
    local: { writes: { withHistory: timing(3), withoutHistory: timing(3) } },
    attachments: {
      sample: { attachments: 1, attachmentBytes: 400_000, largeAttachmentBytes: 400_000 },
    },
  };
  for (const [id, overrides] of Object.entries(overridesById)) {
    assert.deepEqual(getFindingIds(makeMeasurements(rttMs, overrides)), [id], id);
  }
});

test('does not blame the load balancer unless the rows of later pages are slow', () => {
  const stickyPage = makeLaterPage([20, 20, 20], [10, 10, 10]);
  const feedsByCause = {
    'sticky sessions': { laterPage: stickyPage },
    'a high stream limit': { laterPage: makeLaterPage([20, 520, 520], [10, 500, 500]) },
    'one outlier': { laterPage: { ...stickyPage, pageMs: [20, 20, 5000, 20, 20, 20] } },
    'a feed that is slow from its start': {
      page: timing(5000),
      laterPage: makeLaterPage([500, 500, 500], [10, 10, 10]),
    },
  };
  for (const [cause, feed] of Object.entries(feedsByCause)) {
    assert.ok(!getFindingIds(makeMeasurements(5, { feed })).includes('balancer'), cause);
  }
});

test('predicts that slow later pages only delay the plugin in a large database', () => {
  const feed = { laterPage: makeLaterPage([20, 2000, 2000], [10, 500, 500]) };
  const database = { docCount: 100_000, deletedCount: 0, bytes: 5e7, replicas: 3 };
  const healthy = getPrediction(makeMeasurements(5));
  const slow = getPrediction(makeMeasurements(5, { feed }));
  assert.equal(slow.plugin, healthy.plugin);
  assert.ok(slow.tuned > 10 * healthy.tuned);
  assert.ok(getPrediction(makeMeasurements(5, { feed, database })).plugin > 100 * slow.plugin);
});

test('allows more time per document if the documents are large', () => {
  const measurements = makeMeasurements(0, {
    database: { docCount: 100, deletedCount: 0, bytes: 7e8 },
    documents: { docsPerRequest: 1, timings: bulkGetTimings(80), concurrent: [] },
    sample: { bytes: 7e6 },
    writes: { withHistory: timing(200), withoutHistory: timing(200) },
  });
  assert.deepEqual(getFindingIds(measurements), []);
});

test('does not recommend a selector if the slow filter already is one', () => {
  const filter = { ms: 30_000, scanned: 10_000, matched: 90, isSelector: true };
  const [finding] = getFindings(makeMeasurements(5, { feed: { filter } }));
  assert.equal(finding.advice, 'With one database per user, you do not need a selector.');
});

test('does not mention remaining documents if all documents are deleted', () => {
  const database = { docCount: 0, deletedCount: 1249, bytes: 0 };
  const [finding] = getFindings(makeMeasurements(5, { database }));
  assert.doesNotMatch(finding.advice, /remaining/);
});

test('sorts findings by impact and includes the measured values in their text', () => {
  const [first, second] = getFindings(
    makeMeasurements(180, {
      network: { checkpoint: timing(181 + 166) },
      documents: { timings: { ...bulkGetTimings(360), oneReplica: timing(194) } },
    }),
  );
  assert.equal(first.id, 'distance');
  assert.equal(second.id, 'nodes');
  assert.equal(
    second.text,
    'Reads wait for other nodes: 166 of 360 ms per request. The nodes are about 166 ms apart.',
  );

  const database = { docCount: 23, deletedCount: 1249, bytes: 0 };
  const [tombstones] = getFindings(makeMeasurements(5, { database }));
  assert.equal(
    tombstones.text,
    '1,249 of 1,272 documents are deleted, and every new device fetches them all.',
  );
  assert.ok(tombstones.share > 0.8 && tombstones.share <= 1);
  assert.match(tombstones.advice, /purge.*may upload the tombstones again/);
});

test('predicts the time of a first sync within a factor of 1.5', () => {
  // Benchmark results with a real CouchDB.
  const benchmarks = [
    { rttMs: 0, docCount: 10_000, seconds: { builtin: 2.84, tuned: 1.77, plugin: 1.41 } },
    { rttMs: 45, docCount: 10_000, seconds: { builtin: 30.42, tuned: 4.86, plugin: 1.75 } },
    { rttMs: 0, docCount: 1000, seconds: { builtin: 0.36, tuned: 0.22, plugin: 0.24 } },
    { rttMs: 45, docCount: 1000, seconds: { builtin: 3.43, tuned: 0.87, plugin: 0.38 } },
    { rttMs: 166, docCount: 1000, seconds: { builtin: 11.65, tuned: 2.55, plugin: 0.91 } },
  ];
  for (const { rttMs, docCount, seconds } of benchmarks) {
    const database = { docCount, deletedCount: 0, bytes: 0 };
    const prediction = getPrediction(makeMeasurements(rttMs, { database }));
    for (const [variant, measuredSeconds] of Object.entries(seconds)) {
      const ratio = prediction[variant] / measuredSeconds;
      assert.ok(
        ratio > 1 / 1.5 && ratio < 1.5,
        `${variant}, ${docCount} documents, ${rttMs} ms: ratio ${ratio.toFixed(2)}`,
      );
    }
  }
});

test('predicts that seq_interval helps the plugin only if the feed is unfiltered', () => {
  const page = timing(2000);
  const unfiltered = getPrediction(makeMeasurements(0, { feed: { page } }));
  assert.ok(unfiltered.builtin > 10 && unfiltered.plugin < 3);

  const filter = { ms: 20_000, scanned: 10_000, matched: 10_000 };
  const filtered = getPrediction(makeMeasurements(0, { feed: { page, filter } }));
  assert.ok(filtered.plugin > 10);
});

test('makes no prediction if only the network was measured', () => {
  const { database, network } = makeMeasurements(300);
  const diagnosis = createDiagnosis('', { database, network }, { skipped: [], requests: 12 });
  assert.equal(diagnosis.prediction, null);
  assert.deepEqual(
    diagnosis.findings.map(({ id }) => id),
    ['distance'],
  );
});

// Generates the scenarios of the chaos test. A scenario is plain JSON: a deployment, two devices and a
// list of steps. Times are simulated milliseconds, sizes are bytes. In every choice the first value
// is the simplest, because fast-check shrinks towards it.

import fc from 'fast-check';
import { REQUEST_FAULTS } from './gateway.mjs';

/** One name is a prefix of the other, to catch records that are keyed carelessly. */
export const DATABASE_NAMES = ['notes', 'notes-1'];

const IDS = [
  'note',
  'visit',
  'visit/17',
  'a+b',
  'a b',
  '50%25',
  'what?x=1#top',
  'ü😀',
  'quote"\\',
  'a//b/../c',
  '_design/app',
];
const ATTACHMENT_NAMES = ['photo.jpg', 'scans/1.png', 'a+b c%.txt', '2'];

/** Sizes at which the plugin, or a body limit below, treats an attachment differently. */
const SMALL_THRESHOLDS = [
  1, // Empty or not.
  32 * 1024, // Concurrency of single downloads; also half of the smallest `maxBufferBytes`.
  64 * 1024, // The smallest `maxBufferBytes`.
  256 * 1024, // Multipart upload.
  1_000_000, // Target size of a request.
];
/** These cost far more CPU time, so they are drawn less often. */
const LARGE_THRESHOLDS = [
  4_000_000, // Size of a multipart download.
  5_000_000, // Attachments of a batch without the engine.
  8 * 1024 * 1024, // Half of the default `maxBufferBytes`.
  16 * 1024 * 1024, // The default `maxBufferBytes`.
];

const oneOf = fc.constantFrom;

/** @param {...[weight: number, arbitrary: fc.Arbitrary<any>]} choices */
function weighted(...choices) {
  return fc.oneof(
    { withCrossShrink: true },
    ...choices.map(([weight, arbitrary]) => ({ weight, arbitrary })),
  );
}

/** Undefined, or one of the values with the given probability. @param {number} percent @param {...any} values */
function sometimes(percent, ...values) {
  return weighted([100 - percent, fc.constant(undefined)], [percent, oneOf(...values)]);
}

/** @param {string} type @param {Record<string, fc.Arbitrary<any>>} [fields] */
function step(type, fields) {
  return fc.record({
    type: fc.constant(type),
    delayMs: oneOf(5000, 1, 1, 10, 40, 150, 600, 2000, 20_000),
    ...fields,
  });
}

const deployment = fc.record({
  version: sometimes(20, '3.2.2'),
  shards: oneOf(1, 2, 4),
  roundTripMs: oneOf(2, 20, 80, 300),
  bytesPerMs: oneOf(100_000, 5000, 1000),
  decodesUrls: sometimes(30, true),
  maxBodyBytes: sometimes(25, 1024 * 1024, 256 * 1024, 64 * 1024),
  rootStatus: sometimes(20, 401, 403, 404),
  secondDatabaseStatus: sometimes(10, 401, 403),
  readOnly: sometimes(15, 'validation', 'gateway', 'database'),
  validates: sometimes(40, true),
  rateLimit: sometimes(
    15,
    { perSecond: 20, status: 429 },
    { perSecond: 5, status: 429 },
    { perSecond: 5, status: 503 },
  ),
  redirectStatus: sometimes(15, 307, 308),
});

const app = fc.record({
  replicator: weighted(
    [5, fc.constant('wasm')],
    [3, fc.constant('no-wasm')],
    [2, fc.constant('builtin')],
  ),
  fetch: sometimes(30, 'buffering', 'throwing'),
  writeMs: oneOf(1, 5, 40),
  fastSync: fc.record({
    concurrency: sometimes(25, 1, 2, 6),
    maxBufferBytes: sometimes(25, 4_000_000, 500_000, 65_536),
    stallTimeout: sometimes(25, 5000, 2000),
    first: sometimes(
      20,
      { limit: 3 },
      { limit: 200 },
      { doc_ids: IDS.slice(0, 4) },
      { selector: { text: 'original' } },
    ),
    revsLimit: sometimes(15, 20),
  }),
});

const device = oneOf(0, 0, 1);
const writer = oneOf(0, 0, 1, 'server');
const database = weighted([6, fc.constant(DATABASE_NAMES[0])], [1, fc.constant(DATABASE_NAMES[1])]);
// Most edits go to a few documents, so that they conflict.
const id = weighted([1, oneOf(...IDS.slice(0, 4))], [1, oneOf(...IDS)]);
const durationMs = oneOf(100, 1500, 8000, 45_000);
const threshold = weighted([40, oneOf(...SMALL_THRESHOLDS)], [1, oneOf(...LARGE_THRESHOLDS)]);

const edit = step('edit', {
  writer,
  id,
  operation: oneOf(
    'update',
    'update',
    'delete',
    'recreate',
    'conflict',
    'deletedConflict',
    'longHistory',
    'detach',
    'invalid',
    'oversize',
  ),
});

const attach = step('attach', {
  writer,
  id,
  name: oneOf(...ATTACHMENT_NAMES),
  contentType: oneOf('image/jpeg', 'image/jpeg', 'text/plain'),
  bytes: fc.tuple(threshold, oneOf(0, -1, 1)).map(([bytes, offset]) => bytes + offset),
});

const importDocs = step('import', {
  writer,
  // Beyond one batch of stock, one `_bulk_get`, one batch of the plugin, and one `_revs_diff`.
  count: weighted([24, oneOf(3, 20, 120)], [3, oneOf(520, 1100)], [1, fc.constant(2300)]),
  textBytes: oneOf(10, 10, 300, 3000),
});

const replicate = step('replicate', {
  device,
  database,
  direction: oneOf('sync', 'sync', 'sync', 'push', 'pull'),
  mode: oneOf('once', 'retry', 'live', 'live'),
  observesStatus: sometimes(60, true),
  backoffMs: sometimes(50, 3000, 500),
  options: fc.record({
    batch_size: sometimes(30, 1000, 100, 20),
    batches_limit: sometimes(10, 1, 3),
    heartbeat: sometimes(10, 2000),
    doc_ids: sometimes(7, IDS.slice(0, 4)),
    since: sometimes(4, 'now'),
    checkpoint: sometimes(4, false),
  }),
});

const fault = weighted(
  [
    6,
    step('failRequests', {
      fault: oneOf(...Object.keys(REQUEST_FAULTS)),
      endpoint: sometimes(65, '_changes', '_bulk_get', '_bulk_docs', '_revs_diff', '_local'),
      every: oneOf(1, 2, 3, 7),
      durationMs,
    }),
  ],
  [2, step('outage', { durationMs })],
  [1, step('busyShard', { durationMs })],
  [1, step('failWrites', { device, durationMs })],
  [1, step('failFetch', { device, durationMs })],
  [1, step('damage', { id, failsAllRows: sometimes(50, true) })],
);

const write = weighted([5, edit], [3, attach], [2, importDocs]);

const anyStep = weighted(
  [36, write],
  [24, replicate],
  [18, fault],
  [3, step('cancel', { device })],
  [7, step('restart', { device, app })],
  [4, step('checkPending', { device, database })],
  [2, step('verify', { device, database, repair: sometimes(50, true) })],
  [4, step('backUp')],
  [2, step('restore', { isEmpty: sometimes(20, true) })],
  [1, step('compact')],
);

/** @type {fc.Arbitrary<any>} */
export const scenarios = fc
  .record({
    deployment,
    apps: fc.tuple(app, app),
    steps: fc
      .tuple(
        fc.array(write, { maxLength: 8 }),
        fc.array(anyStep, { maxLength: 20, size: 'max' }),
        fc.array(anyStep, { maxLength: 20, size: 'max' }),
      )
      .map((parts) => parts.flat()),
  })
  .map((scenario) => JSON.parse(JSON.stringify(scenario)));

/** fast-check's parameters for the one scenario of a seed. @param {number} seed */
export function parametersFor(seed) {
  return { seed, numRuns: 1, unbiased: true };
}

/** @param {number} seed */
export function generateScenario(seed) {
  return fc.sample(scenarios, parametersFor(seed))[0];
}

// Generates soak scenarios: long, random sequences of edits, replications, restarts and faults on
// two devices. Two replicators soon diverge in them, so only the oracle judges the result.

import * as fc from 'fast-check';
import { STALENESS_KINDS } from '../../../tools/servers/fake-couchdb/index.mjs';
import { FILTERS } from './filters.mjs';
import { ERROR_ROWS, GZIP_FAULTS, REQUEST_FAULTS } from './gateway.mjs';
import { REFUSED_PREFIX } from './refused-documents.mjs';
import { configureApps, DATABASE_NAMES, optional, PHOTO_BYTES, weighted } from './scenario.mjs';
import { WRAPPER_KINDS } from './wrappers.mjs';

const DOC_IDS = [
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

/** Attachment sizes at which the plugin's behavior changes, or `maxBodyBytes` takes effect. */
const SMALL_THRESHOLDS = [
  1, // The smallest attachment that is not empty.
  32 * 1024, // Affects download concurrency, and is half of the smallest `maxBufferBytes`.
  64 * 1024, // The smallest `maxBufferBytes`, and the threshold for uploading stubs.
  256 * 1024, // The threshold for large attachments.
  1_000_000, // The target size of a request.
];
/** Larger thresholds cost far more CPU time, so they are generated less often. */
const LARGE_THRESHOLDS = [
  4_000_000, // The size of a multipart download.
  5_000_000, // The attachment bytes per batch without WebAssembly.
  8 * 1024 * 1024, // Half of the default `maxBufferBytes`.
  16 * 1024 * 1024, // The default `maxBufferBytes`.
];

/**
 * Generates a step that runs `delayMs` after the previous one.
 *
 * @param {string} type
 * @param {Record<string, fc.Arbitrary<any>>} [fields]
 */
function step(type, fields) {
  return fc.record({
    type: fc.constant(type),
    // Shrinking prefers the first value. With a long delay, steps rarely overlap.
    delayMs: fc.constantFrom(5000, 1, 1, 10, 40, 150, 600, 2000, 20_000),
    ...fields,
  });
}

const deployment = fc.record({
  version: optional(20, '3.2.2'),
  shards: fc.constantFrom(1, 2, 4),
  roundTripMs: fc.constantFrom(2, 20, 80, 300),
  bytesPerMs: fc.constantFrom(100_000, 5000, 1000),
  // The gateway decodes and normalizes paths, as nginx can.
  decodesUrls: optional(30, true),
  maxBodyBytes: optional(25, 1024 * 1024, 256 * 1024, 64 * 1024),
  // The status with which the gateway rejects `GET /`.
  rootStatus: optional(20, 401, 403, 404),
  // The status with which the gateway rejects all requests to the second database.
  secondDatabaseStatus: optional(10, 401, 403),
  // The layer that rejects writes from the second device.
  readOnly: optional(15, 'validation', 'gateway', 'database'),
  // A validation function rejects documents that have `invalid: true`.
  hasValidationFunction: optional(40, true),
  rateLimit: optional(
    15,
    { perSecond: 20, status: 429 },
    { perSecond: 5, status: 429 },
    { perSecond: 5, status: 503 },
  ),
  // The status with which the gateway redirects every request.
  redirectStatus: optional(15, 307, 308),
});

const app = fc.record({
  replicator: weighted(
    [5, fc.constant('withWasm')],
    [3, fc.constant('withoutWasm')],
    [2, fc.constant('builtin')],
  ),
  // A custom `fetch` function. See app.mjs.
  fetch: optional(30, 'buffering', 'throwing'),
  // The duration of each local write.
  writeMs: fc.constantFrom(1, 5, 40),
  fastSync: fc.record({
    concurrency: optional(25, 1, 2, 6),
    maxBufferBytes: optional(25, 4_000_000, 500_000, 65_536),
    stallTimeout: optional(25, 5000, 2000),
    first: optional(
      20,
      { limit: 3 },
      { limit: 200 },
      { doc_ids: DOC_IDS.slice(0, 4) },
      { selector: { text: 'original' } },
    ),
  }),
});

const device = fc.constantFrom(0, 0, 1);
const writer = fc.constantFrom(0, 0, 1, 'server');
const database = weighted([6, fc.constant(DATABASE_NAMES[0])], [1, fc.constant(DATABASE_NAMES[1])]);
// Most edits go to a few documents, so that they conflict.
const id = weighted([1, fc.constantFrom(...DOC_IDS.slice(0, 4))], [1, fc.constantFrom(...DOC_IDS)]);
const durationMs = fc.constantFrom(100, 1500, 8000, 45_000);
const threshold = weighted(
  [40, fc.constantFrom(...SMALL_THRESHOLDS)],
  [1, fc.constantFrom(...LARGE_THRESHOLDS)],
);

const edit = step('edit', {
  writer,
  id,
  operation: fc.constantFrom(
    'update',
    'update',
    'delete',
    'recreate',
    'conflict',
    'deletedConflict',
    'longHistory',
    'removeAttachments',
    'makeInvalid',
    'makeOversized',
  ),
});

const attach = step('attach', {
  writer,
  id,
  names: fc.constantFrom(...ATTACHMENT_NAMES).map((name) => [name]),
  contentType: fc.constantFrom('image/jpeg', 'image/jpeg', 'text/plain'),
  bytes: fc.tuple(threshold, fc.constantFrom(0, -1, 1)).map(([bytes, offset]) => bytes + offset),
});

const importDocs = step('import', {
  writer,
  // The counts from 120 up exceed, in turn, one batch of the built-in replicator, one `_bulk_get`
  // request, one batch of the plugin, and one `_revs_diff` request.
  count: weighted(
    [24, fc.constantFrom(3, 20, 120)],
    [3, fc.constantFrom(520, 1100)],
    [1, fc.constant(2300)],
  ),
  textBytes: fc.constantFrom(10, 10, 300, 3000),
});

const replicate = step('replicate', {
  device,
  database,
  direction: fc.constantFrom('sync', 'sync', 'sync', 'push', 'pull'),
  mode: fc.constantFrom('once', 'retry', 'live', 'live'),
  // The app listens for `status` events.
  observesStatus: optional(60, true),
  backoffMs: optional(50, 3000, 500),
  options: fc.record({
    batch_size: optional(30, 1000, 100, 20),
    batches_limit: optional(10, 1, 3),
    heartbeat: optional(10, 2000),
    doc_ids: optional(7, DOC_IDS.slice(0, 4)),
    since: optional(4, 'now'),
    checkpoint: optional(4, false),
  }),
});

const fault = weighted(
  [
    6,
    step('failRequests', {
      fault: fc.constantFrom(...Object.keys(REQUEST_FAULTS)),
      endpoint: optional(65, '_changes', '_bulk_get', '_bulk_docs', '_revs_diff', '_local'),
      // The fault affects every nth matching request.
      every: fc.constantFrom(1, 2, 3, 7),
      durationMs,
    }),
  ],
  [2, step('outage', { durationMs })],
  [1, step('busyShard', { durationMs })],
  [1, step('failWrites', { device, durationMs })],
  [1, step('failFetch', { device, durationMs })],
  [1, step('corruptDocument', { id, failsAllResults: optional(50, true) })],
);

const write = weighted([5, edit], [3, attach], [2, importDocs]);

const anyStep = weighted(
  [36, write],
  [24, replicate],
  [18, fault],
  [3, step('cancel', { device })],
  [7, step('restart', { device, app })],
  [4, step('checkPending', { device, database })],
  [2, step('verify', { device, database, repair: optional(50, true) })],
  [4, step('backUp')],
  [2, step('restore', { isEmpty: optional(20, true) })],
  [1, step('compact')],
);

const compression = fc.record({
  // The `compressUploads` option of all apps on each device.
  byDevice: fc.tuple(optional(60, true), optional(60, true)),
  gzipFault: optional(55, ...Object.keys(GZIP_FAULTS)),
});

/**
 * Moves the generated `compression` settings into the deployment and the apps.
 *
 * @param {any} generated
 */
function applyCompression({ deployment, compression, ...rest }) {
  const { byDevice, gzipFault } = compression;
  const scenario = { ...rest, deployment: { ...deployment, gzipFault } };
  return configureApps(scenario, (config, index) => ({
    ...config,
    fastSync: { ...config.fastSync, compressUploads: byDevice[index] },
  }));
}

const filter = fc.record({
  kind: fc.constantFrom(...Object.keys(FILTERS)),
  // A few of the edited documents, or those and half of each import.
  pattern: fc.constantFrom('^(note|visit)', '^visit|[02468]$'),
});

/** The filters of the first `replicate` steps. Later ones start again with the first. */
const filters = fc.array(weighted([3, fc.constant(undefined)], [1, filter]), {
  minLength: 6,
  maxLength: 6,
});

/**
 * Moves the generated `filters` into the `replicate` steps that have no `doc_ids`.
 *
 * @param {any} generated
 */
function applyFilters({ deployment, steps, filters, ...rest }) {
  const unfiltered = steps.filter(({ type, options }) => type === 'replicate' && !options.doc_ids);
  const filteredSteps = steps.map((each) => {
    const index = unfiltered.indexOf(each);
    return index < 0 ? each : { ...each, filter: filters[index % filters.length] };
  });
  const hasServerFilter = filteredSteps.some((each) => each.filter?.kind === 'server');
  return { ...rest, deployment: { ...deployment, hasServerFilter }, steps: filteredSteps };
}

const staleNode = fc.record({
  // The share of the steps, in percent, that come before it.
  position: fc.integer({ min: 0, max: 100 }),
  step: step('staleNode', {
    staleness: fc.constantFrom(...STALENESS_KINDS),
    endpoint: optional(40, '_revs_diff', '_bulk_get', '_local'),
    // The node gets every nth matching request.
    every: fc.constantFrom(1, 1, 2, 3),
    durationMs: fc.constantFrom(1500, 8000, 45_000, 120_000),
  }),
});

/**
 * Inserts the generated `staleNodes` into the steps.
 *
 * @param {any} generated
 */
function applyStaleNodes({ deployment, steps, staleNodes, ...rest }) {
  const allSteps = [...steps];
  for (const { position, step: added } of staleNodes)
    allSteps.splice(Math.floor((allSteps.length * position) / 100), 0, added);
  return {
    ...rest,
    deployment: { ...deployment, isCluster: staleNodes.length > 0 },
    steps: allSteps,
  };
}

const wrapper = optional(30, ...WRAPPER_KINDS);

/**
 * Moves the generated `isBrowser` into the apps. Those with a custom `fetch` stay in Node, because
 * they use the same transport on every platform.
 *
 * @param {any} generated
 */
function applyBrowser({ isBrowser, ...scenario }) {
  return configureApps(scenario, (config) => (config.fetch ? config : { ...config, isBrowser }));
}

const albumId = fc.constant('album');
const albumPhotos = {
  writer,
  id: albumId,
  contentType: fc.constantFrom('image/jpeg', 'image/jpeg', 'image/jpeg', 'text/plain'),
  // Large enough for stubs.
  bytes: fc.constantFrom(70_000, 70_000, 270_000),
};
const albumChange = weighted(
  [4, step('edit', { writer, id: albumId, operation: fc.constant('update') })],
  [2, step('edit', { writer, id: albumId, operation: fc.constant('renameAttachments') })],
  [1, step('edit', { writer, id: albumId, operation: fc.constant('attachmentConflict') })],
  [2, step('attach', { ...albumPhotos, names: fc.constantFrom(['front'], ['back'], ['side']) })],
  [2, step('compact', { writer })],
  [3, replicate],
);

/** The steps of one document whose attachments are kept, replaced, renamed and in conflict. */
const albumSteps = fc
  .tuple(
    step('attach', { ...albumPhotos, names: fc.constant(['front', 'back']) }),
    replicate,
    fc.array(albumChange, { maxLength: 16, size: 'max' }),
  )
  .map((parts) => parts.flat());

/**
 * Spreads the generated `album` evenly over the steps.
 *
 * @param {any} generated
 */
function applyAlbum({ steps, album, ...rest }) {
  const allSteps = [...steps];
  for (const [index, added] of album.entries())
    allSteps.splice(index + Math.floor((steps.length * index) / album.length), 0, added);
  return { ...rest, steps: allSteps };
}

/**
 * Generates a step that runs when the next request of a device to one of the endpoints arrives, or
 * after `delayMs` if there is none.
 *
 * @param {string} type
 * @param {string[]} endpoints `/` matches every request.
 * @param {Record<string, fc.Arbitrary<any>>} fields They must include `device`.
 */
function stepAtRequest(type, endpoints, fields) {
  const atRequest = fc.constantFrom(...endpoints);
  return step(type, { ...fields, atRequest, delayMs: fc.constant(3000) });
}

/**
 * Generates an import, and a replication that has to transfer it.
 *
 * @param {number} deviceIndex
 * @param {'push' | 'pull'} direction
 */
function backlog(deviceIndex, direction) {
  return [
    step('import', {
      writer: fc.constant(direction === 'push' ? deviceIndex : 'server'),
      count: fc.constantFrom(3, 20, 60),
      textBytes: fc.constantFrom(10, 300, 3000),
    }),
    step('replicate', {
      device: fc.constant(deviceIndex),
      delayMs: fc.constant(1),
      database: fc.constant(DATABASE_NAMES[0]),
      direction: fc.constantFrom(direction, 'sync'),
      mode: fc.constantFrom('once', 'once', 'retry', 'live'),
      observesStatus: optional(50, true),
      options: fc.record({ batch_size: optional(40, 1000, 10) }),
    }),
  ];
}

/**
 * Generates a push during which documents before and after an import are edited or deleted.
 *
 * @param {number} deviceIndex
 */
function editedPush(deviceIndex) {
  const ids = DOC_IDS.slice(0, 2);
  const editor = fc.constant(deviceIndex);
  const [saveFirst, saveLast] = ids.map((each) =>
    step('edit', { writer: editor, id: fc.constant(each), operation: fc.constant('update') }),
  );
  const [importStep, push] = backlog(deviceIndex, 'push');
  const change = stepAtRequest('edit', ['_revs_diff', '_revs_diff', '_bulk_docs', '/'], {
    device: editor,
    writer: editor,
    id: fc.constantFrom(...ids),
    operation: fc.constantFrom('update', 'update', 'delete', 'recreate', 'longHistory'),
  });
  const changes = fc.array(change, { minLength: 1, maxLength: 4 });
  return fc.tuple(saveFirst, importStep, saveLast, push, changes).map((parts) => parts.flat());
}

/** @param {number} deviceIndex */
function pullWithErrorRows(deviceIndex) {
  const failRows = stepAtRequest('failRows', ['_changes'], {
    device: fc.constant(deviceIndex),
    row: fc.constantFrom(...Object.keys(ERROR_ROWS)),
    durationMs,
  });
  return fc.tuple(...backlog(deviceIndex, 'pull'), failRows);
}

/**
 * Generates a replication during which the gateway starts to refuse every request.
 *
 * @param {number} deviceIndex
 * @param {'push' | 'pull'} direction
 */
function refusedTransfer(deviceIndex, direction) {
  const endpoints = direction === 'push' ? ['_revs_diff', '_bulk_docs'] : ['_changes', '_bulk_get'];
  const refuse = stepAtRequest('refuse', [...endpoints, '_local'], {
    device: fc.constant(deviceIndex),
    status: weighted(
      // A server also uses these to reject a single document.
      [2, fc.constantFrom(400, 403, 413)],
      [2, fc.constantFrom(401, 404, 405, 408, 409, 412, 414, 415, 429)],
      [1, fc.integer({ min: 400, max: 499 })],
    ),
    error: optional(60, 'expired_token'),
    durationMs: fc.constantFrom(1500, 8000, 45_000),
  });
  return fc.tuple(...backlog(deviceIndex, direction), refuse);
}

/** Consecutive steps that disturb a running transfer, which independent steps rarely do. */
const disturbance = fc.record({
  // The share of the steps, in percent, that come before it.
  position: fc.integer({ min: 0, max: 100 }),
  steps: device.chain((index) =>
    weighted(
      [3, editedPush(index)],
      [2, pullWithErrorRows(index)],
      [2, refusedTransfer(index, 'push')],
      [1, refusedTransfer(index, 'pull')],
    ),
  ),
});

/**
 * Inserts the generated `disturbances` into the steps.
 *
 * @param {any} generated
 */
function applyDisturbances({ steps, disturbances, ...rest }) {
  const groups = steps.map((each) => [each]);
  for (const { position, steps: added } of disturbances)
    groups.splice(Math.floor((groups.length * position) / 100), 0, added);
  return { ...rest, steps: groups.flat() };
}

/**
 * Generates large files before an import, and changes or restarts during their transfer.
 *
 * @param {number} deviceIndex
 * @param {'push' | 'pull'} direction
 */
function disturbedFiles(deviceIndex, direction) {
  const ids = DOC_IDS.slice(0, 2);
  const where = {
    device: fc.constant(deviceIndex),
    writer: fc.constant(direction === 'push' ? deviceIndex : 'server'),
    id: fc.constantFrom(...ids),
  };
  const photo = {
    ...where,
    names: fc.constant(['photo.jpg']),
    contentType: fc.constant('image/jpeg'),
    bytes: fc.constant(270_000),
  };
  const endpoints = [...ids, '_local'];
  const operation = fc.constantFrom('update', 'delete', 'attachmentConflict', 'removeAttachments');
  const change = weighted(
    [3, stepAtRequest('edit', endpoints, { ...where, operation })],
    [1, stepAtRequest('attach', endpoints, photo)],
    [1, stepAtRequest('restart', endpoints, { device: where.device, app })],
  );
  const files = ids.map((each) => step('attach', { ...photo, id: fc.constant(each) }));
  const changes = fc.array(change, { maxLength: 3 });
  return fc
    .tuple(...files, ...backlog(deviceIndex, direction), changes)
    .map((parts) => parts.flat());
}

const fileTransfer = fc.record({
  position: fc.integer({ min: 0, max: 100 }),
  steps: device.chain((index) =>
    fc.oneof(disturbedFiles(index, 'push'), disturbedFiles(index, 'pull')),
  ),
});

/**
 * Inserts the generated `fileTransfers`, and moves the `filesLast` of each device into its apps.
 *
 * @param {any} generated
 */
function applyFiles({ filesLast, fileTransfers, ...rest }) {
  const scenario = applyDisturbances({ ...rest, disturbances: fileTransfers });
  return configureApps(scenario, (config, index) => ({
    ...config,
    fastSync: { ...config.fastSync, filesLast: filesLast[index] },
  }));
}

/**
 * Moves the generated `autoCompaction` of each device into its apps.
 *
 * @param {any} generated
 */
function applyAutoCompaction({ autoCompaction, ...scenario }) {
  return configureApps(scenario, (config, index) => ({
    ...config,
    autoCompaction: autoCompaction[index],
  }));
}

/** A file on the server whose downloads break, and a replication that has to transfer it. */
const interruptedDownload = device.chain((index) =>
  fc.tuple(
    step('attach', {
      writer: fc.constant('server'),
      id,
      names: fc.constant(['scan']),
      contentType: albumPhotos.contentType,
      bytes: fc.constant(300_000),
    }),
    step('breakDownloads', {
      afterBytes: fc.constantFrom(5000, 70_000, 200_000),
      durationMs: fc.constantFrom(8000, 45_000),
    }),
    ...backlog(index, 'pull'),
  ),
);

/**
 * Adds the generated `interruption` to the disturbances.
 *
 * @param {any} generated
 */
function applyInterruption({ disturbances, interruption, ...rest }) {
  return { ...rest, disturbances: [...disturbances, { position: 50, steps: interruption }] };
}

/**
 * Generates a step with fixed fields that follows the previous one at once.
 *
 * @param {string} type
 * @param {object} fields
 */
function fixedStep(type, fields) {
  return fc.constant({ type, delayMs: 1, ...fields });
}

/**
 * Generates a replication whose backlog has documents that the server keeps refusing.
 *
 * @param {number} deviceIndex
 * @param {'push' | 'pull'} direction
 */
function refusedDocuments(deviceIndex, direction) {
  const notes = { writer: direction === 'push' ? deviceIndex : 'server', textBytes: 10 };
  const refused = { ...notes, prefix: REFUSED_PREFIX };
  const [, transfer] = backlog(deviceIndex, direction);
  return fc.tuple(
    fixedStep('cancel', { device: deviceIndex }),
    step('refuseDocuments', {
      direction: fc.constant(direction),
      status: fc.constantFrom(500, 500, 400, 403, 413),
      durationMs: fc.constant(30_000),
    }),
    fixedStep('import', { ...notes, count: 3 }),
    fc.oneof(
      fixedStep('import', { ...refused, count: 1 }),
      fixedStep('import', { ...refused, count: 50 }),
      fixedStep('import', { ...refused, count: 3, photoBytes: PHOTO_BYTES }),
    ),
    fixedStep('import', { ...notes, count: 36 }),
    fc
      .tuple(transfer, optional(50, 3))
      .map(([each, size]) => ({ ...each, options: { batch_size: size } })),
    fixedStep('import', { ...notes, count: 1, delayMs: 20_000 }),
  );
}

/**
 * Generates the transfer of a conflict whose winner has a photo.
 *
 * @param {number} deviceIndex
 * @param {'push' | 'pull'} direction
 */
function conflictWithPhoto(deviceIndex, direction) {
  return fc.tuple(
    fixedStep('cancel', { device: deviceIndex }),
    step('addConflict', {
      writer: fc.constant(direction === 'push' ? deviceIndex : 'server'),
      id: fc.constant('trip'),
      photoBytes: fc.constant(PHOTO_BYTES),
      loser: fc.constantFrom({}, {}, { photoBytes: PHOTO_BYTES }, { isDeleted: true }),
    }),
    ...backlog(deviceIndex, direction),
  );
}

/**
 * Generates a push of a new file and of a later deletion, as after a rename.
 *
 * @param {number} deviceIndex
 */
function deletionAfterFile(deviceIndex) {
  const original = { writer: deviceIndex, id: 'original' };
  const [, push] = backlog(deviceIndex, 'push');
  const copy = { writer: deviceIndex, count: 1, textBytes: 10, photoBytes: PHOTO_BYTES };
  return fc.tuple(
    fixedStep('edit', { ...original, operation: 'update' }),
    push,
    fixedStep('import', { ...copy, delayMs: 5000 }),
    fixedStep('edit', { ...original, operation: 'delete' }),
    push.map((each) => ({ ...each, delayMs: 600 })),
  );
}

/** Steps during which some revisions wait, because they fail or are skipped. */
const delayedRevisions = fc.record({
  position: fc.integer({ min: 0, max: 100 }),
  steps: device.chain((index) =>
    weighted(
      [7, fc.constant([])],
      [2, refusedDocuments(index, 'push')],
      [1, refusedDocuments(index, 'pull')],
      [1, conflictWithPhoto(index, 'push')],
      [1, conflictWithPhoto(index, 'pull')],
      [2, deletionAfterFile(index)],
    ),
  ),
});

/**
 * Adds the generated `delayedRevisions` to the disturbances.
 *
 * @param {any} generated
 */
function applyDelayedRevisions({ disturbances, delayedRevisions, ...rest }) {
  return { ...rest, disturbances: [...disturbances, delayedRevisions] };
}

/**
 * Generates a pull that is large enough for a later push to rely on it, and that push. A restore
 * before or during the push may lose the newest of the pulled notes.
 *
 * @param {number} deviceIndex
 */
function pushAfterPull(deviceIndex) {
  const notes = { writer: 'server', textBytes: 10 };
  const [, pull] = backlog(deviceIndex, 'pull');
  const [edits, push] = backlog(deviceIndex, 'push');
  const restore = step('restore');
  const lateRestore = stepAtRequest('restore', ['_local', '_revs_diff', '_bulk_docs'], {
    device: fc.constant(deviceIndex),
  });
  return fc
    .tuple(
      fixedStep('cancel', { device: deviceIndex }),
      fixedStep('import', { ...notes, count: 210 }),
      fixedStep('backUp', {}),
      fixedStep('import', { ...notes, count: 1 }),
      pull.map((each) => ({ ...each, options: {} })),
      edits.map((each) => ({ ...each, count: 1, delayMs: 5000 })),
      fc.oneof(
        fc.tuple(push),
        fc.tuple(restore, push),
        fc.tuple(restore, pull, edits, push),
        fc.tuple(push, lateRestore),
      ),
    )
    .map((parts) => parts.flat());
}

const laterPush = fc.record({
  position: fc.constantFrom(0, 0, 50, 100),
  steps: weighted([5, fc.constant([])], [1, device.chain(pushAfterPull)]),
});

/**
 * Inserts the generated `laterPush` into the steps.
 *
 * @param {any} generated
 */
function applyLaterPush({ laterPush, ...rest }) {
  return applyDisturbances({ ...rest, disturbances: [laterPush] });
}

/**
 * Moves the generated `restoreDowntimeMs` into the `restore` steps.
 *
 * @param {any} generated
 */
function applyRestoreDowntime({ steps, restoreDowntimeMs, ...rest }) {
  const withDowntime = (each) =>
    each.type === 'restore' ? { ...each, durationMs: restoreDowntimeMs } : each;
  return { ...rest, steps: steps.map(withDowntime) };
}

/** @type {fc.Arbitrary<any>} */
export const soaks = fc
  .record({
    deployment,
    apps: fc.tuple(app, app),
    steps: fc
      .tuple(
        fc.array(write, { maxLength: 8 }),
        // With two lists, scenarios of medium length are more likely than very short or long ones.
        fc.array(anyStep, { maxLength: 20, size: 'max' }),
        fc.array(anyStep, { maxLength: 20, size: 'max' }),
      )
      .map((parts) => parts.flat()),
    // Values are drawn in order, so a field at the end leaves the others unchanged for each seed.
    compression,
    filters,
    wrappers: fc.tuple(wrapper, wrapper),
    staleNodes: fc.array(staleNode, { maxLength: 2 }),
    isBrowser: optional(35, true),
    album: weighted([1, fc.constant([])], [1, albumSteps]),
    disturbances: fc.array(disturbance, { maxLength: 2 }),
    autoCompaction: fc.tuple(optional(40, true), optional(40, true)),
    interruption: weighted([3, fc.constant([])], [1, interruptedDownload]),
    filesLast: fc.tuple(optional(50, true), optional(50, true)),
    fileTransfers: fc.array(fileTransfer, { maxLength: 1 }),
    delayedRevisions,
    laterPush,
    restoreDowntimeMs: optional(60, 1000, 3000, 8000),
  })
  .map(applyCompression)
  .map(applyFilters)
  .map(applyStaleNodes)
  .map(applyBrowser)
  .map(applyAlbum)
  .map(applyInterruption)
  .map(applyDelayedRevisions)
  .map(applyDisturbances)
  .map(applyFiles)
  .map(applyLaterPush)
  .map(applyAutoCompaction)
  .map(applyRestoreDowntime)
  .map((scenario) => JSON.parse(JSON.stringify(scenario)));

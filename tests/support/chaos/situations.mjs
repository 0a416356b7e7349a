// Generates situations: short scenarios on one device, in which two replicators have the same work
// to do, so that they can be compared. Each has a past, news on both sides, and then a measured
// sync, during which the user acts and faults occur.
//
// Another device is not simulated. Its changes are written directly to the server.

import * as fc from 'fast-check';
import { DELETED_ID, RENAMED_IDS, WATCHED_PREFIX } from './measurement.mjs';
import { REFUSED_PREFIX } from './refused-documents.mjs';
import { DATABASE_NAMES, optional, PHOTO_BYTES, QUOTA_PREFIX, weighted } from './scenario.mjs';

/** The filters leave out the documents whose IDs start with this. */
const FOREIGN_PREFIX = 'other-';
/** The app downloads these itself, whether it has a filter or not. */
const CHUNK_PREFIX = `${FOREIGN_PREFIX}chunk-`;
/** More than any request without a photo or a batch of long notes. */
const LARGE_BODY_BYTES = 200_000;
const [FILE_ID, NEW_FILE_ID] = RENAMED_IDS;

/**
 * Generates steps that happen together.
 *
 * @param {Record<string, fc.Arbitrary<any>>} fields
 * @param {(values: any) => any[]} toSteps A step may have `afterMs`, its time since the first one.
 * @returns {fc.Arbitrary<any[]>}
 */
function episode(fields, toSteps) {
  return fc.record(fields).map(toSteps);
}

const deployment = fc.record({
  shards: fc.constantFrom(1, 2),
  roundTripMs: fc.constantFrom(20, 150, 600),
  bytesPerMs: fc.constantFrom(2000, 200),
  isExpressPouchDB: optional(15, true),
  filterMs: optional(50, 25),
  buffersFeeds: optional(25, true),
  maxBodyBytes: optional(10, 1024 * 1024, 256 * 1024),
});

const app = fc
  .tuple(
    fc.record({
      replicator: weighted([2, fc.constant('withWasm')], [1, fc.constant('withoutWasm')]),
      writeMs: fc.constantFrom(1, 5),
      fastSync: fc.record({
        concurrency: optional(10, 1, 6),
        maxBufferBytes: optional(10, 4_000_000, 500_000),
        stallTimeout: optional(10, 60_000, 10_000),
        first: optional(10, { limit: 20 }, { doc_ids: ['note'] }),
        filesLast: optional(35, true),
        compressUploads: optional(15, true),
        transparentFetch: optional(15, true),
      }),
    }),
    weighted(
      [16, fc.constant({})],
      [16, fc.constant({ isBrowser: true })],
      [3, fc.constant({ fetch: 'token' })],
      [3, fc.constant({ fetch: 'token', isBrowser: true })],
      [3, fc.constant({ fetch: 'throwing' })],
      [1, fc.constant({ isBrowser: true, isOutdated: true })],
    ),
  )
  .map(([config, platform]) => ({ ...config, ...platform }));

/** The call of `sync()`, with the options that published apps set. */
const call = fc.record({
  direction: weighted([8, fc.constant('sync')], [1, fc.constantFrom('pull', 'push')]),
  mode: fc.constantFrom('once', 'retry', 'live', 'live', 'live'),
  isLiveWithoutRetry: optional(15, true),
  observesStatus: optional(50, true),
  // PouchDB's own backoff is random, which would decide who finishes first.
  maxBackoffMs: fc.constantFrom(4000, 4000, 4000, 16_000),
  batches: optional(
    45,
    { batch_size: 10, batches_limit: 10 },
    { batch_size: 25, batches_limit: 25 },
    { batch_size: 50, batches_limit: 1 },
    { batch_size: 100 },
    { batch_size: 500 },
    { batch_size: 1000, batches_limit: 1 },
  ),
  timeout: optional(30, 600_000),
  checkpoint: optional(10, 'target', 'source'),
  filter: optional(
    25,
    { kind: 'selector' },
    { kind: 'selector', isPullOnly: true },
    { kind: 'server' },
    { kind: 'function' },
  ),
});

const past = fc.record({
  sync: optional(70, 'withPlugin', 'withPlugin', 'withoutPlugin', 'atOtherAddress'),
  localDocument: optional(60, 'settings', '_design/index'),
  // What the last sync has pulled.
  lastPull: optional(50, { count: 40, textBytes: 5000 }),
  // A restore of the server has lost the last upload.
  isRestored: optional(20, true),
  isStillRunning: optional(30, true),
});

/** @param {number | 'server'} writer */
function backlog(writer) {
  const notes = weighted(
    [60, fc.record({ count: fc.constantFrom(3, 3, 60), textBytes: fc.constantFrom(200, 5000) })],
    [8, fc.constant({ count: 300, textBytes: 200 })],
    [1, fc.constant({ count: 1200, textBytes: 10 })],
  );
  const photos = { count: 2, textBytes: 10, photoBytes: PHOTO_BYTES };
  return fc
    .tuple(weighted([1, fc.constant(undefined)], [2, notes]), optional(15, photos))
    .map((imports) => imports.filter(Boolean).map((each) => ({ type: 'import', writer, ...each })));
}

const writer = fc.constantFrom(0, 0, 'server');

const resolvedConflicts = episode(
  {
    writer,
    keepsLoser: optional(50, true),
    size: fc.constantFrom(
      { count: 1, textBytes: 10 },
      { count: 1, textBytes: 10, photoBytes: PHOTO_BYTES },
      { count: 25, textBytes: 5000 },
    ),
  },
  ({ size, ...rest }) => [{ type: 'resolveConflicts', prefix: WATCHED_PREFIX, ...size, ...rest }],
);

const openConflict = episode({ writer }, (fields) => [
  {
    type: 'addConflict',
    id: `${WATCHED_PREFIX}trip`,
    photoBytes: PHOTO_BYTES,
    loser: {},
    ...fields,
  },
]);

const renamedFile = episode({ isOneCall: optional(50, true) }, (fields) => [
  { type: 'rename', id: FILE_ID, newId: NEW_FILE_ID, ...fields },
]);

const downloadedChunks = fc.constant([
  { type: 'import', writer: 'server', prefix: CHUNK_PREFIX, count: 40, textBytes: 4000 },
  { type: 'download', prefix: CHUNK_PREFIX },
]);

const deletion = episode({ writer }, (fields) => [
  { type: 'edit', id: DELETED_ID, operation: 'delete', ...fields },
]);

const newDocument = episode({ writer, photoBytes: optional(30, PHOTO_BYTES) }, (fields) => [
  { type: 'import', count: 1, textBytes: 200, ...fields },
]);

const autosave = episode({ writer, intervalMs: fc.constantFrom(1000, 300) }, (fields) => [
  { type: 'autosave', id: `draft-${fields.writer}`, count: 20, ...fields },
]);

/** Others write what a filter leaves out, and then the user returns to the tab a few times. */
const tabSwitches = fc.constant([
  { type: 'import', writer: 'server', prefix: FOREIGN_PREFIX, count: 500, textBytes: 10 },
  ...[1, 2, 3, 4, 5].map((index) => ({ type: 'showTab', afterMs: index * 4000 })),
]);

const reopening = episode({ afterMs: fc.constantFrom(2000, 10_000) }, (fields) => [
  { type: 'cancel' },
  { type: 'replicate', ...fields },
]);

const durationMs = fc.constantFrom(1000, 3000, 20_000, 20_000, 90_000);
const endpoint = optional(60, '_bulk_docs', '_revs_diff', '_changes', '_bulk_get', '_local');
const failure = fc.constantFrom(
  'internalError',
  'badGateway',
  'tooManyRequests',
  'maintenance',
  'resetBefore',
);

const fault = weighted(
  [
    8,
    episode(
      { fault: failure, endpoint, durationMs, hangsUp: optional(50, true) },
      ({ hangsUp, ...fields }) => [
        { type: 'failRequests', ...fields },
        ...(hangsUp ? [{ type: 'outage', durationMs: 1 }] : []),
      ],
    ),
  ],
  [2, episode({ durationMs }, (fields) => [{ type: 'outage', ...fields }])],
  [2, episode({ endpoint, durationMs }, (fields) => [{ type: 'holdRequests', ...fields }])],
  [
    2,
    episode({ fault: failure, durationMs }, (fields) => [
      { type: 'failRequests', minBytes: LARGE_BODY_BYTES, ...fields },
    ]),
  ],
  [
    1,
    episode({ writer, durationMs }, ({ writer: author, ...fields }) => [
      {
        type: 'refuseDocuments',
        direction: author === 0 ? 'push' : 'pull',
        status: 500,
        ...fields,
      },
      { type: 'import', writer: author, prefix: REFUSED_PREFIX, count: 1, textBytes: 10 },
    ]),
  ],
);

/** The user keeps typing while many notes wait for the network. */
const offlineAutosave = fc.constant([
  { type: 'outage', durationMs: 25_000 },
  { type: 'import', writer: 0, count: 300, textBytes: 10 },
  { type: 'autosave', writer: 0, id: 'offline-draft', count: 20, intervalMs: 1000 },
]);

/** The app cancels while a checkpoint is unanswered, and the feed fails. */
const cancelDuringFailure = episode({ afterMs: fc.constantFrom(3000, 6000) }, ({ afterMs }) => [
  { type: 'holdRequests', endpoint: '_local', durationMs: 8000 },
  { type: 'import', writer: 'server', count: 1, textBytes: 10 },
  // This note ends the long poll. The first one is stored by then, and does not race with the error.
  { type: 'import', writer: 'server', count: 1, textBytes: 10, afterMs: 2000 },
  {
    type: 'failRequests',
    fault: 'badGateway',
    endpoint: '_changes',
    durationMs: 8000,
    afterMs: 2000,
  },
  { type: 'cancel', afterMs },
  { type: 'replicate', afterMs: 20_000 },
]);

const continuousTyping = episode({ intervalMs: fc.constantFrom(500, 100, 250) }, (fields) => [
  { type: 'autosave', writer: 0, id: 'letter', count: 60, ...fields },
]);

const manyNotes = fc.constant([{ type: 'import', writer: 'server', count: 400, textBytes: 200 }]);

/** A gateway holds the requests for documents for minutes, until its index is current. */
const indexing = fc.constant(
  ['_changes', '_revs_diff', '_bulk'].map((each) => ({
    type: 'holdRequests',
    endpoint: each,
    durationMs: 320_000,
  })),
);

const actionBefore = weighted(
  [4, resolvedConflicts],
  [3, renamedFile],
  [2, downloadedChunks],
  [1, openConflict],
  [1, deletion],
);

const actionDuring = weighted(
  [4, newDocument],
  [3, autosave],
  [2, resolvedConflicts],
  [2, renamedFile],
  [2, tabSwitches],
  [2, reopening],
  [1, deletion],
);

/**
 * Generates an episode at one of the times.
 *
 * @param {fc.Arbitrary<any[]>} episodes
 * @param {number[]} times In milliseconds since the call of `sync()`, or -1 for just before it.
 */
function at(episodes, times) {
  return fc
    .tuple(episodes, fc.constantFrom(...times))
    .map(([steps, atMs]) =>
      steps.map(({ afterMs = 0, ...step }) => ({ ...step, atMs: atMs + afterMs })),
    );
}

/**
 * Like {@link at}, but only with the given probability.
 *
 * @param {number} percent
 * @param {fc.Arbitrary<any[]>} episodes
 * @param {number[]} times
 */
function sometimes(percent, episodes, times) {
  return weighted([100 - percent, fc.constant([])], [percent, at(episodes, times)]);
}

const timeline = fc
  .tuple(
    sometimes(60, actionBefore, [-1]),
    sometimes(50, actionDuring, [12_000, 300, 2000]),
    sometimes(25, actionDuring, [15_000, 1000]),
    sometimes(
      60,
      weighted([20, fault], [1, offlineAutosave], [1, cancelDuringFailure]),
      [-1, -1, 200, 1500, 11_000],
    ),
  )
  .map((episodes) => episodes.flat());

/**
 * @param {object} overrides Fields of `deployment`, `app`, `call` and `past`, and other `backlogs`.
 * @param {fc.Arbitrary<any>} episodes They replace the timeline.
 * @param {number} atMs
 */
function combine(overrides, episodes, atMs) {
  return at(episodes, [atMs]).map((steps) => ({ ...overrides, timeline: steps }));
}

const LIVE_SYNC = { direction: 'sync', mode: 'live' };
const SELECTOR = { filter: { kind: 'selector' } };

/** Ordinary situations that need several choices at once, which chance alone rarely makes. */
const combination = weighted(
  [40, fc.constant({})],
  [1, combine({ call: LIVE_SYNC, deployment: { roundTripMs: 300 } }, continuousTyping, 12_000)],
  [1, combine({ call: { ...LIVE_SYNC, observesStatus: true } }, offlineAutosave, 12_000)],
  [1, combine({ call: { ...LIVE_SYNC, isLiveWithoutRetry: true } }, cancelDuringFailure, 12_000)],
  [
    1,
    combine(
      { call: { ...LIVE_SYNC, ...SELECTOR }, app: { isBrowser: true, fetch: undefined } },
      tabSwitches,
      12_000,
    ),
  ],
  [
    1,
    combine(
      {
        call: SELECTOR,
        deployment: { filterMs: 40, buffersFeeds: true },
        past: { sync: undefined },
      },
      manyNotes,
      -1,
    ),
  ],
  [1, combine({ call: { mode: 'once', timeout: 600_000 } }, indexing, -1)],
);

/** The user keeps typing in two notes beyond a fault, and then deletes a third. */
const typingBeyondFault = episode({ fault: failure }, (fields) => [
  { type: 'autosave', writer: 0, id: 'letter', count: 100, intervalMs: 300 },
  { type: 'autosave', writer: 0, id: 'contents', count: 100, intervalMs: 300 },
  { type: 'failRequests', endpoint: '_bulk_docs', durationMs: 8000, afterMs: 2000, ...fields },
  { type: 'edit', writer: 0, id: DELETED_ID, operation: 'delete', afterMs: 14_000 },
]);

/** The user renames a file whose last edit the push has listed, but not yet read. */
const renamedWhilePending = episode(
  { atRequest: fc.constantFrom('_revs_diff', '_bulk_docs') },
  (fields) => [
    { type: 'import', writer: 0, count: 300, textBytes: 10 },
    { type: 'autosave', writer: 0, id: FILE_ID, count: 1, intervalMs: 0 },
    { type: 'rename', id: FILE_ID, newId: NEW_FILE_ID, afterMs: 5000, ...fields },
  ],
);

/** A note arrives while the server fails to confirm that it still has it. */
const pullDuringDiffFault = episode({ fault: failure }, (fields) => [
  { type: 'failRequests', endpoint: '_revs_diff', durationMs: 20_000, ...fields },
  { type: 'import', writer: 'server', count: 1, textBytes: 200 },
]);

const manyPhotosDuringFault = episode(
  { fault: fc.constantFrom('internalError', 'badGateway', 'resetAfter') },
  (fields) => [
    { type: 'import', writer: 0, count: 6, textBytes: 10, photoBytes: PHOTO_BYTES },
    {
      type: 'failRequests',
      endpoint: '_bulk_docs',
      durationMs: 90_000,
      includesUnfinished: true,
      ...fields,
    },
  ],
);

const photoOfLetter = {
  type: 'attach',
  writer: 0,
  id: 'letter',
  names: ['page.jpg'],
  contentType: 'image/jpeg',
  bytes: PHOTO_BYTES,
};

/** The user keeps typing in a note whose new photo waits behind others. */
const typingBehindPhotos = fc.constant([
  { type: 'import', writer: 0, count: 6, textBytes: 10, photoBytes: PHOTO_BYTES },
  photoOfLetter,
  { type: 'autosave', writer: 0, id: 'letter', count: 60, intervalMs: 300 },
]);

/** The user keeps typing in a note whose photo is sent with each edit, and deletes another note. */
const deletionWhileTyping = fc.constant([
  photoOfLetter,
  { type: 'autosave', writer: 0, id: 'letter', count: 40, intervalMs: 1000 },
  { type: 'edit', writer: 0, id: DELETED_ID, operation: 'delete', afterMs: 5000 },
]);

/** The app is closed every few seconds, while a backlog waits for a slow uplink. */
const shortVisits = episode({ visitMs: fc.constantFrom(10_000, 7000) }, ({ visitMs }) => [
  { type: 'import', writer: 0, count: 3000, textBytes: 10 },
  ...[1, 2, 3, 4, 5, 6, 7, 8].flatMap((index) => [
    { type: 'cancel', afterMs: index * visitMs },
    { type: 'replicate', afterMs: index * visitMs },
  ]),
]);

/** The user saves a note just after the first sync was interrupted. */
const editAfterInterruption = episode(
  {
    interruption: weighted(
      [1, reopening],
      [1, fc.constant([{ type: 'outage', durationMs: 6000 }])],
    ),
  },
  ({ interruption }) => [
    { type: 'import', writer: 'server', count: 1200, textBytes: 200 },
    ...interruption.map(({ afterMs = 0, ...step }) => ({ ...step, afterMs: afterMs + 3000 })),
    { type: 'import', writer: 0, count: 1, textBytes: 200, afterMs: 14_000 },
  ],
);

/** The user writes on a new device, whose first pull is still running. */
const editsDuringFirstPull = episode(
  { afterMs: fc.constantFrom(1500, 4000), hasPhoto: fc.boolean() },
  ({ afterMs, hasPhoto }) => [
    { type: 'import', writer: 'server', count: 1200, textBytes: 1000 },
    ...(hasPhoto ? [{ ...photoOfLetter, afterMs }] : []),
    { type: 'autosave', writer: 0, id: 'letter', count: 8, intervalMs: 700, afterMs },
  ],
);

/** The app keeps creating documents, and deletes each a moment later. */
const shortLivedDocuments = fc.constant(
  [0, 1, 2, 3, 4].flatMap((index) => {
    const step = { type: 'edit', writer: 0, id: `outbox-${index}` };
    return [
      { ...step, operation: 'update', afterMs: index * 1000 },
      { ...step, operation: 'delete', afterMs: index * 1000 + 700 },
    ];
  }),
);

/**
 * The push of a one-shot sync is complete, and its pull has failed. A second fault begins at the
 * first download, because at a fixed time the backoffs would decide who meets it.
 */
const faultAfterPush = episode(
  { isRestored: fc.boolean(), durationMs: fc.constantFrom(1000, 3000, 20_000) },
  ({ isRestored, ...fields }) => [
    { type: 'import', writer: 'server', count: 300, textBytes: 200 },
    { type: 'backUp' },
    { type: 'import', writer: 0, count: 1, textBytes: 200 },
    { type: 'failRequests', fault: 'internalError', endpoint: '_changes', durationMs: 6000 },
    { type: 'outage', ...fields, atRequest: '_bulk_get', afterMs: 60_000 },
    ...(isRestored ? [{ type: 'restore', afterMs: 60_000 }] : []),
  ],
);

/** The plugin chooses the size of its batches, and no status has to count the backlog. */
const DEFAULT_SYNC = { ...LIVE_SYNC, batches: undefined, observesStatus: undefined };
const OBSERVED_SYNC = { ...LIVE_SYNC, observesStatus: true, isLiveWithoutRetry: undefined };

/** Like {@link combination}. It is drawn later, so that adding to it leaves most seeds as they are. */
const laterCombination = weighted(
  [174, fc.constant(undefined)],
  [
    4,
    combine(
      {
        call: DEFAULT_SYNC,
        deployment: { bytesPerMs: 200 },
        past: { sync: undefined },
        backlogs: [],
      },
      editsDuringFirstPull,
      -1,
    ),
  ],
  [
    4,
    combine(
      {
        call: { direction: 'sync', mode: 'retry', observesStatus: true },
        backlogs: [],
      },
      faultAfterPush,
      -1,
    ),
  ],
  [2, combine({ call: OBSERVED_SYNC }, typingBeyondFault, 12_000)],
  [2, combine({ call: { direction: 'sync', mode: 'once' } }, renamedWhilePending, -1)],
  [2, combine({ call: { ...OBSERVED_SYNC, checkpoint: 'source' } }, pullDuringDiffFault, 12_000)],
  [2, combine({ call: OBSERVED_SYNC }, manyPhotosDuringFault, -1)],
  [
    2,
    combine(
      { call: LIVE_SYNC, app: { fastSync: { filesLast: true } } },
      typingBehindPhotos,
      12_000,
    ),
  ],
  [
    2,
    combine(
      {
        call: LIVE_SYNC,
        deployment: { roundTripMs: 150 },
        app: { autoCompaction: true, fastSync: { filesLast: true } },
      },
      deletionWhileTyping,
      12_000,
    ),
  ],
  [
    2,
    combine(
      {
        call: DEFAULT_SYNC,
        deployment: { roundTripMs: 150, bytesPerMs: 20 },
        backlogs: [],
      },
      shortVisits,
      -1,
    ),
  ],
  [
    2,
    combine(
      { call: LIVE_SYNC, deployment: { bytesPerMs: 200 }, past: { sync: undefined } },
      editAfterInterruption,
      -1,
    ),
  ],
  [2, combine({ call: { direction: 'sync', mode: 'once' } }, shortLivedDocuments, -1)],
);

/** Long enough to exceed the margins, and for the backoffs to make no difference. */
const LASTING_FAULT_MS = 60_000;

const sizeLimit = {
  type: 'limitRequests',
  maxBytes: LARGE_BODY_BYTES,
  durationMs: LASTING_FAULT_MS,
};
const newPhoto = { type: 'import', writer: 0, count: 1, textBytes: 10, photoBytes: PHOTO_BYTES };
const renaming = { type: 'rename', id: FILE_ID, newId: NEW_FILE_ID };

/** The user deletes a note to make room for another, which the server would otherwise deny. */
const replacementAtQuota = fc.constant([
  { type: 'edit', writer: 'server', id: `${QUOTA_PREFIX}old`, operation: 'update' },
  { type: 'download', prefix: QUOTA_PREFIX },
  { type: 'edit', writer: 0, id: `${QUOTA_PREFIX}old`, operation: 'delete' },
  { type: 'edit', writer: 0, id: `${QUOTA_PREFIX}new`, operation: 'update' },
]);

/**
 * Returns the steps that leave more tombstones than one of PouchDB's batches has room for.
 *
 * @param {string} prefix
 */
function deletedNotes(prefix) {
  return [
    { type: 'import', writer: 0, prefix, count: 150, textBytes: 10 },
    { type: 'deleteAll', prefix },
  ];
}

/** The user deletes several batches of notes, and only then adds a photo that is too large. */
const deletionsBeforeLargePhoto = fc.constant([
  sizeLimit,
  { type: 'download', prefix: DELETED_ID },
  ...deletedNotes('draft-'),
  { type: 'edit', writer: 0, id: DELETED_ID, operation: 'delete' },
  ...deletedNotes('old-'),
  { type: 'import', writer: 0, count: 20, textBytes: 200 },
  newPhoto,
]);

/** Behind a photo that is too large, the user saves a note, and soon deletes it again. */
const deletedNoteBehindLargePhoto = episode(
  { lifeMs: fc.constantFrom(3000, 10_000) },
  ({ lifeMs }) => {
    const step = { type: 'edit', writer: 0, id: `${WATCHED_PREFIX}secret` };
    return [
      sizeLimit,
      newPhoto,
      { ...step, operation: 'update', afterMs: 8000 },
      { ...step, operation: 'delete', afterMs: 8000 + lifeMs },
    ];
  },
);

/**
 * The user moves a file to another document, which is too large. After a single call, the feed lists
 * the original first, because PouchDB takes longer to store the file.
 */
const movedFileAtSizeLimit = episode({ isOneCall: optional(50, true) }, (fields) => [
  sizeLimit,
  { ...renaming, keepsOriginal: true, ...fields },
]);

/** Another device has renamed or moved a file, whose download fails. */
const renamedFileFailsToDownload = episode(
  { keepsOriginal: optional(30, true), fault: fc.constantFrom('resetBefore', 'badGateway') },
  ({ keepsOriginal, ...fields }) => [
    { type: 'failFiles', id: NEW_FILE_ID, durationMs: LASTING_FAULT_MS, ...fields },
    { ...renaming, writer: 'server', keepsOriginal },
  ],
);

/** One call deletes a file and then saves its copy. PouchDB writes both at once. */
const deletionBeforeCopy = episode({ writer }, (fields) => [
  { ...renaming, isOneCall: true, removesFirst: true, ...fields },
]);

/** The app creates and deletes documents faster than a round trip, throughout a one-shot push. */
const busyOutbox = fc.constant([
  { type: 'import', writer: 0, count: 20, textBytes: 200 },
  { type: 'outbox', count: 150, intervalMs: 100 },
]);

/** A firewall answers each upload with a web page and the status 200. */
const firewallPage = episode(
  { durationMs: fc.constantFrom(20_000, LASTING_FAULT_MS) },
  (fields) => [
    { type: 'import', writer: 0, count: 150, textBytes: 200 },
    { type: 'failRequests', fault: 'captivePortal', endpoint: '_bulk_docs', ...fields },
  ],
);

/** A repeated request can outlast the shorter ones. */
const downtimeMs = fc.constantFrom(1000, 3000, 8000);

/** @param {number} afterMs */
function notesOnBothSides(afterMs) {
  const notes = { type: 'import', count: 2, textBytes: 200, afterMs };
  return [0, 'server'].map((author) => ({ ...notes, writer: author }));
}

/**
 * A restore loses notes of both sides, and both write again while the server is down. The new notes
 * of the server reuse the sequences of the lost ones. PouchDB does not recover if the backup is from
 * its current session, but the plugin has to.
 */
const restoreDuringEdits = episode(
  { durationMs: downtimeMs, backupMs: fc.constantFrom(0, 12_000) },
  ({ backupMs, ...fields }) => [
    { type: 'backUp', afterMs: backupMs },
    ...notesOnBothSides(13_000),
    { type: 'restore', mustBeNoticed: true, afterMs: 27_000, ...fields },
    ...notesOnBothSides(27_100),
  ],
);

/** A restore loses the notes that a pull is still writing, and new ones reuse their sequences. */
const restoreDuringPull = episode(
  { durationMs: downtimeMs, afterMs: fc.constantFrom(1500, 3000) },
  (fields) => [
    { type: 'backUp' },
    { type: 'import', writer: 'server', count: 600, textBytes: 10 },
    { type: 'restore', ...fields },
    { type: 'import', writer: 'server', count: 700, textBytes: 10, afterMs: fields.afterMs },
  ],
);

/** No other limit or backlog moves the boundaries of the batches, or hides the fault. */
const UNHINDERED = { deployment: { maxBodyBytes: undefined }, backlogs: [] };
const RETRYING_SYNC = { ...DEFAULT_SYNC, isLiveWithoutRetry: undefined };
const ONE_SHOT_PUSH = { direction: 'push', mode: 'once' };

/** Situations that go wrong if a replicator reorders its writes, or carries on after a failure. */
const orderCombination = weighted(
  [169, fc.constant(undefined)],
  [
    2,
    combine(
      { call: { direction: 'sync' }, deployment: { hasQuota: true }, backlogs: [] },
      replacementAtQuota,
      -1,
    ),
  ],
  [2, combine({ ...UNHINDERED, call: RETRYING_SYNC }, deletionsBeforeLargePhoto, -1)],
  // With `filesLast`, the app has asked for the note to pass the photo.
  [
    2,
    combine(
      { ...UNHINDERED, call: RETRYING_SYNC, app: { fastSync: {} } },
      deletedNoteBehindLargePhoto,
      12_000,
    ),
  ],
  [2, combine({ ...UNHINDERED, call: RETRYING_SYNC }, movedFileAtSizeLimit, -1)],
  [3, combine({ ...UNHINDERED, call: { direction: 'sync' } }, renamedFileFailsToDownload, -1)],
  [2, combine({ ...UNHINDERED, call: RETRYING_SYNC }, deletionBeforeCopy, 12_000)],
  [2, combine({ call: ONE_SHOT_PUSH, deployment: { roundTripMs: 150 } }, busyOutbox, -1)],
  [2, combine({ ...UNHINDERED, call: ONE_SHOT_PUSH }, firewallPage, -1)],
  // It takes both checkpoints to notice a restore.
  [
    5,
    combine(
      { ...UNHINDERED, call: { ...LIVE_SYNC, checkpoint: undefined } },
      restoreDuringEdits,
      -1,
    ),
  ],
  [
    2,
    combine(
      { ...UNHINDERED, call: { direction: 'pull', mode: 'live' }, app: { writeMs: 400 } },
      restoreDuringPull,
      12_000,
    ),
  ],
  [
    2,
    combine(
      {
        ...UNHINDERED,
        call: { direction: 'pull', mode: 'live', checkpoint: 'target' },
        app: { writeMs: 400 },
      },
      restoreDuringPull,
      12_000,
    ),
  ],
);

/** @param {any} generated */
function applyCombination({
  combination: earlier,
  laterCombination: later,
  orderCombination: last,
  ...generated
}) {
  const {
    timeline: steps = generated.timeline,
    backlogs = generated.backlogs,
    ...overrides
  } = later ?? last ?? earlier;
  const combined = { ...generated, timeline: steps, backlogs };
  for (const [name, fields] of Object.entries(overrides))
    combined[name] = { ...generated[name], ...fields };
  return combined;
}

/** @param {any} generated A value of `call`. */
function toReplicateStep({ isLiveWithoutRetry, batches, timeout, checkpoint, filter, ...step }) {
  const retry = step.mode === 'live' && isLiveWithoutRetry ? { retry: false } : {};
  return {
    type: 'replicate',
    database: DATABASE_NAMES[0],
    ...step,
    options: { ...batches, timeout, checkpoint, ...retry },
    filter: filter && {
      kind: filter.kind,
      pattern: `^(?!${FOREIGN_PREFIX})`,
      isPullOnly: step.direction === 'sync' && filter.isPullOnly,
    },
  };
}

/**
 * @param {any} generated A value of `past`.
 * @param {any} config The app.
 * @param {any} replicate The step that starts its sync.
 */
function toPastSteps(
  { sync, localDocument, lastPull, isRestored, isStillRunning },
  config,
  replicate,
) {
  const save = (author, id) => ({ type: 'edit', writer: author, id, operation: 'update' });
  /** @type {any[]} */
  const steps = [
    { type: 'import', writer: 'server', count: 10, textBytes: 200 },
    save('server', 'note'),
    save('server', DELETED_ID),
    ...(localDocument ? [save(0, localDocument)] : []),
  ];
  if (!sync) return steps;

  const host = sync === 'atOtherAddress' ? 'old.couch.test' : undefined;
  const syncOnce = [{ ...replicate, direction: 'sync', mode: 'once', host }, { type: 'catchUp' }];
  if (sync === 'withoutPlugin')
    steps.push({ type: 'restart', app: { ...config, replicator: 'builtin' } });
  steps.push(...syncOnce);
  if (lastPull) steps.push({ type: 'import', writer: 'server', ...lastPull }, ...syncOnce);
  if (isRestored) steps.push({ type: 'backUp' }, save(0, 'note'), ...syncOnce, { type: 'restore' });
  if (sync === 'withoutPlugin' || !isStillRunning) steps.push({ type: 'restart', app: config });
  return steps;
}

/**
 * Orders the steps of a timeline, and adds the start of the measurement and of the sync.
 *
 * @param {any[]} timedSteps
 * @param {any} replicate
 */
function toPresentSteps(timedSteps, replicate) {
  const firstRename = timedSteps.find(({ type }) => type === 'rename');
  const sorted = [...timedSteps, { type: 'replicate', atMs: 0 }]
    .filter((step) => step.type !== 'rename' || step === firstRename)
    .sort((a, b) => a.atMs - b.atMs);
  const steps = sorted.map(({ atMs, ...step }, index) => ({
    ...(step.type === 'replicate' ? replicate : step),
    delayMs: atMs - (sorted[index - 1]?.atMs ?? atMs),
  }));
  return [{ type: 'deleteLosers' }, { type: 'measure', delayMs: 5000 }, ...steps];
}

/** @param {any} generated */
function toScenario({ deployment: server, app: config, ...generated }) {
  const replicate = toReplicateStep(generated.call);
  const file = { writer: 'server', id: FILE_ID, names: ['scan.jpg'], contentType: 'image/jpeg' };
  const fileSteps = [
    { type: 'attach', ...file, bytes: PHOTO_BYTES },
    { type: 'download', prefix: FILE_ID },
  ];
  const steps = [
    ...(generated.timeline.some(({ type }) => type === 'rename') ? fileSteps : []),
    ...toPastSteps(generated.past, config, replicate),
    ...generated.backlogs.flat(),
    ...toPresentSteps(generated.timeline, replicate),
  ];
  return {
    deployment: {
      ...server,
      shards: server.isExpressPouchDB ? 1 : server.shards,
      hasServerFilter: replicate.filter?.kind === 'server',
    },
    apps: [config],
    steps: steps.map((step) => ({ ...step, device: 0, delayMs: step.delayMs ?? 1 })),
  };
}

/** @type {fc.Arbitrary<any>} */
export const situations = fc
  .record({
    deployment,
    app,
    call,
    past,
    backlogs: fc.tuple(backlog('server'), backlog(0)),
    timeline,
    combination,
    laterCombination,
    orderCombination,
  })
  .map(applyCombination)
  .map(toScenario)
  .map((scenario) => JSON.parse(JSON.stringify(scenario)));

// The rules that turn measurements into findings. A rule produces a finding if its threshold is
// reached and the model predicts that a fix would save a significant part of a first sync's time.
import {
  formatApproximateBytes,
  formatCount,
  formatMilliseconds,
  formatPercent,
} from '../../shared/format.js';
import { median } from '../../shared/statistics.js';
import { estimateCosts, predictSyncMs } from './model.js';

/** @typedef {import('./index.js').Measurements} Measurements */
/** @typedef {import('./model.js').Costs} Costs */

/**
 * @typedef {object} Rule
 * @property {(measurements: Measurements, costs: Costs) => boolean} applies
 * @property {(measurements: Measurements, costs: Costs) => Partial<Costs>} costsIfFixed - Returns
 *   the costs that a fix would change.
 * @property {(measurements: Measurements, costs: Costs) => { text: string, advice: string }} describe
 */

/** Fraction of the sync time that a fix must save, for the built-in replicator or the plugin. */
const MIN_SAVED_FRACTION = 0.2;

/** The values from which the rules apply. */
const THRESHOLDS = {
  quorumMs: 10,
  roundTripMs: 30,
  connectMs: 5,
  deletedFraction: 0.5,
  revisionsPerDoc: 100,
  conflictRate: 0.2,
  filteredRowMs: 0.1,
  unfilteredRowMs: 0.5,
  // About 15 ms between the nodes, with CouchDB's defaults.
  laterRowMs: 1,
  // Excludes the time for the transfer and the history. Scaled by document size.
  serverMsPerDoc: 1.5,
  // Measured without the history. Scaled by document size.
  writeMsPerDoc: 1,
  // The rule applies below this value.
  bytesPerSecond: 2e6,
  attachmentFraction: 0.8,
};

const TOMBSTONE_WARNING =
  'Either way, existing devices may upload the tombstones again, or documents whose deletion they have missed. So let each device finish a sync first, and give it a new local database afterwards.';

/** Above this document size, in bytes, the per-document thresholds grow in proportion. */
const LARGE_DOC_BYTES = 10_000;

/** The first CouchDB version that reads the documents of a `_bulk_get` request as a batch. */
const BATCHED_BULK_GET_VERSION = 3.3;

/**
 * The keys are the public finding IDs.
 *
 * @type {Record<string, Rule>}
 */
const RULES = {
  nodes: {
    applies: (_, { quorumMs }) => quorumMs >= THRESHOLDS.quorumMs,
    costsIfFixed: () => ({ quorumMs: 0, checkpointMs: 0 }),
    describe({ documents }, { quorumMs, checkpointMs }) {
      const requestTime = formatMilliseconds(documents.timings.oneReplica.median + quorumMs);
      const nodeLatency = formatMilliseconds(Math.max(quorumMs, checkpointMs));
      return {
        text: `Reads wait for other nodes: ${formatCount(quorumMs)} of ${requestTime} per request. The nodes are about ${nodeLatency} apart.`,
        advice:
          'Move them into one region. Until then, `r=1` helps; pouchdb-fast-sync already uses it.',
      };
    },
  },

  balancer: {
    applies: (_, { laterRowMs }) => laterRowMs >= THRESHOLDS.laterRowMs,
    costsIfFixed: () => ({ laterRowMs: 0 }),
    describe: ({ feed: { laterPage, page, rowsPerPage } }) => ({
      text:
        `Later pages of the changes feed are slow: ${formatMilliseconds(median(laterPage.pageMs))} for ${formatCount(laterPage.rows)} rows, ` +
        `against ${formatMilliseconds(page.min)} for the first ${formatCount(rowsPerPage)}. They are read from another node of the cluster.`,
      advice:
        'Turn on sticky sessions in the load balancer, so that a client stays with one node. ' +
        'Or raise `[rexi] stream_limit` on all nodes, for example to 500.',
    }),
  },

  tombstones: {
    applies: ({ database }, { rows }) => database.deletedCount >= THRESHOLDS.deletedFraction * rows,
    costsIfFixed({ database }, { rows, docs }) {
      const remainingFraction = database.docCount / rows;
      return { rows: rows * remainingFraction, docs: docs * remainingFraction };
    },
    describe: ({ database }, { rows }) => ({
      text: `${formatCount(database.deletedCount)} of ${formatCount(rows)} documents are deleted, and every new device fetches them all.`,
      advice: database.docCount
        ? `Replicate the remaining documents into a new database, or purge the deleted ones. ${TOMBSTONE_WARNING}`
        : `Start with a new database, or purge them. ${TOMBSTONE_WARNING}`,
    }),
  },

  histories: {
    applies: ({ documents }) => (documents?.sample.revisions ?? 0) >= THRESHOLDS.revisionsPerDoc,
    costsIfFixed: (_, { fetchMs, concurrentFetchMs, historyMs, writeWithoutHistoryMs }) => ({
      fetchMs: Math.max(0, fetchMs - historyMs),
      concurrentFetchMs: Math.max(0, concurrentFetchMs - historyMs),
      writeMs: writeWithoutHistoryMs,
    }),
    describe: ({ documents }, { writeMs, writeWithoutHistoryMs }) => ({
      text:
        `On average, a document has a history of ${formatCount(documents.sample.revisions)} revisions. ` +
        `Writing it takes ${formatMilliseconds(writeMs)} instead of ${formatMilliseconds(writeWithoutHistoryMs)}.`,
      advice:
        'Save less often, and lower `_revs_limit` on the server. ' +
        'Keep it above the number of edits that a device can miss while it is offline.',
    }),
  },

  conflicts: {
    applies: ({ feed }) => (feed?.conflictRate ?? 0) >= THRESHOLDS.conflictRate,
    costsIfFixed: ({ feed }, { docs }) => ({ docs: docs / feed.leavesPerDoc }),
    describe: ({ feed }) => ({
      text: `${formatPercent(feed.conflictRate)} of the documents have conflicts, and every branch is fetched: ${feed.leavesPerDoc.toFixed(1)} revisions per document.`,
      advice:
        'Resolve the conflicts: save the version to keep as a new revision, and then delete the others.',
    }),
  },

  filter: {
    applies: ({ feed }, { rowMs }) =>
      Boolean(feed?.filter) && (feed.filter.timedOut || rowMs >= THRESHOLDS.filteredRowMs),
    costsIfFixed: ({ feed }) => ({ rowMs: feed.page.min / Math.max(1, feed.rowsPerPage) }),
    describe: ({ feed: { filter } }, { rowMs }) => ({
      text: filter.timedOut
        ? `The filter is slow: the first page of changes did not arrive within ${formatCount(filter.ms / 1000)} s.`
        : `The filter is slow: the server checks ${formatCount(1000 / rowMs)} documents per second, and ${formatCount(filter.matched)} of ${formatCount(filter.scanned)} matched.`,
      advice: filter.isSelector
        ? 'With one database per user, you do not need a selector.'
        : 'A `selector` is about ten times as fast as a filter function. With one database per user, you need neither.',
    }),
  },

  feed: {
    applies: ({ feed }, { rowMs }) =>
      Boolean(feed) && !feed.filter && rowMs >= THRESHOLDS.unfilteredRowMs,
    costsIfFixed: () => ({ rowMs: 0 }),
    describe({ feed }) {
      const withSeqInterval = feed.pageWithSeqInterval
        ? `, ${formatMilliseconds(feed.pageWithSeqInterval.min)} with \`seq_interval\``
        : '';
      return {
        text: `The changes feed is slow: ${formatMilliseconds(feed.page.min)} for ${formatCount(feed.rowsPerPage)} rows${withSeqInterval}.`,
        advice: 'Use fewer shards, or set `seq_interval`, which pouchdb-fast-sync already does.',
      };
    },
  },

  limit: {
    applies: ({ rateLimit }) => Boolean(rateLimit),
    costsIfFixed: () => ({ maxRequestsPerSecond: Infinity }),
    describe: ({ rateLimit }) => ({
      text: `The server has a rate limit: it responded with 429 at about ${formatCount(rateLimit.requestsPerSecond)} requests per second.`,
      advice:
        'Upgrade your hosting plan, or send fewer requests: ' +
        '`batch_size: 1000` with plain PouchDB, `concurrency: 1` with pouchdb-fast-sync. ' +
        'With Cloudant, only the plan helps, because it counts documents.',
    }),
  },

  single: {
    applies: (_, { fetchesIndividually }) => fetchesIndividually,
    costsIfFixed: () => ({ fetchesIndividually: false }),
    describe: ({ bulkGetErrorStatus }) => ({
      text: `The server rejects \`_bulk_get\` (${bulkGetErrorStatus}), so each document needs its own request.`,
      advice:
        'CouchDB has supported it since 2.0. A proxy may be blocking it, or this user may lack permission.',
    }),
  },

  connections: {
    applies: (_, { keepAlive, connectMs }) => !keepAlive && connectMs >= THRESHOLDS.connectMs,
    costsIfFixed: () => ({ connectMs: 0 }),
    describe: (_, { roundTripMs, connectMs }) => ({
      text:
        'The server closes the connection after each response. ' +
        `Opening a new one takes ${formatMilliseconds(connectMs)}, on top of ${formatMilliseconds(roundTripMs)} for the request itself.`,
      advice: 'Turn on keep-alive. The setting is most likely in the proxy in front of CouchDB.',
    }),
  },

  distance: {
    applies: (_, { roundTripMs }) => roundTripMs >= THRESHOLDS.roundTripMs,
    costsIfFixed: () => ({ roundTripMs: 0, connectMs: 0 }),
    describe(_, { roundTripMs, connectMs, builtinReconnects }) {
      const withNewConnection =
        builtinReconnects && connectMs > roundTripMs / 4
          ? ` (${formatMilliseconds(roundTripMs + connectMs)} with a new connection)`
          : '';
      return {
        text: `A round trip to the server takes ${formatMilliseconds(roundTripMs)}${withNewConnection}, and plain PouchDB sends its requests one at a time.`,
        advice: 'Use pouchdb-fast-sync, or at least `batch_size: 1000`.',
      };
    },
  },

  bandwidth: {
    applies: ({ documents }) => (documents?.bytesPerSecond ?? Infinity) < THRESHOLDS.bytesPerSecond,
    costsIfFixed: (_, { fetchMs, concurrentFetchMs, transferMs }) => ({
      fetchMs: fetchMs - transferMs,
      concurrentFetchMs: Math.max(0, concurrentFetchMs - transferMs),
      attachmentTransferMs: 0,
    }),
    describe: ({ documents: { bytesPerSecond, sample }, compressed }) => ({
      text: `The connection is slow: ${formatApproximateBytes(bytesPerSecond)} per second, for documents of ${formatApproximateBytes(sample.bytes + sample.attachmentBytes)}.`,
      advice: compressed
        ? 'Sync less data: use a filter, smaller documents or fewer attachments.'
        : 'Enable gzip in a proxy in front of CouchDB. As of version 3.5, CouchDB cannot compress these responses itself.',
    }),
  },

  server: {
    applies: (measurements, { fetchMs, transferMs, historyMs }) =>
      fetchMs - transferMs - historyMs >= THRESHOLDS.serverMsPerDoc * getSizeFactor(measurements),
    costsIfFixed: (_, { transferMs }) => ({ fetchMs: transferMs, concurrentFetchMs: 0 }),
    describe: ({ documents: { docsPerRequest }, network }, { fetchMs }) => ({
      text: `The server is slow: it takes ${formatMilliseconds(fetchMs * docsPerRequest)} for ${formatCount(docsPerRequest)} documents, not counting the network.`,
      advice:
        parseFloat(network?.version) < BATCHED_BULK_GET_VERSION
          ? `CouchDB ${network.version} reads them one by one. Version 3.3 and later are up to eight times as fast.`
          : 'Check its CPU, memory and disk, and compact the database.',
    }),
  },

  local: {
    applies: (measurements) =>
      (measurements.writes?.withoutHistory.min ?? 0) >=
      THRESHOLDS.writeMsPerDoc * getSizeFactor(measurements),
    costsIfFixed: (_, { writeMs, writeWithoutHistoryMs }) => ({
      writeMs: writeMs - writeWithoutHistoryMs,
    }),
    describe: (_, { writeWithoutHistoryMs }) => ({
      text: `The local database is the bottleneck: it writes ${formatCount(1000 / writeWithoutHistoryMs)} documents per second. A faster network will not help.`,
      advice:
        'Check for other load on the device, a slow disk, or a `changes()` listener that does a lot of work per document.',
    }),
  },

  attachments: {
    applies: (measurements) => getAttachmentFraction(measurements) >= THRESHOLDS.attachmentFraction,
    costsIfFixed: () => ({ attachmentsPerDoc: 0, attachmentTransferMs: 0 }),
    describe(measurements) {
      const { attachments, attachmentBytes, largeAttachmentBytes } = measurements.documents.sample;
      const areMostlyLarge = largeAttachmentBytes >= attachmentBytes / 2;
      return {
        text: `${formatPercent(getAttachmentFraction(measurements))} of the data is attachments, with an average size of ${formatApproximateBytes(attachmentBytes / attachments)}.`,
        advice: areMostlyLarge
          ? 'Give each large file a document of its own, and use pouchdb-fast-sync with `filesLast: true`, so that the other documents arrive first. ' +
            'The whole sync only gets shorter if you leave the files out, and fetch them on demand.'
          : 'Plain PouchDB sends a request for each attachment. Use pouchdb-fast-sync, which downloads small ones in bulk.',
      };
    },
  },
};

/**
 * @param {Measurements} measurements
 * @returns {import('../index.js').Finding[]} Sorted by the time that a fix would save, most first.
 */
export function getFindings(measurements) {
  const costs = estimateCosts(measurements);
  const findings = [];
  for (const [id, rule] of Object.entries(RULES)) {
    if (!rule.applies(measurements, costs)) continue;
    const fixedCosts = { ...costs, ...rule.costsIfFixed(measurements, costs) };
    const share = Math.max(
      1 - predictSyncMs('builtin', fixedCosts) / predictSyncMs('builtin', costs),
      1 - predictSyncMs('plugin', fixedCosts) / predictSyncMs('plugin', costs),
    );
    if (share >= MIN_SAVED_FRACTION) {
      findings.push({ id, share, ...rule.describe(measurements, costs) });
    }
  }
  return findings.sort((a, b) => b.share - a.share);
}

/**
 * Returns the factor, at least 1, by which large documents may take longer than ordinary ones.
 *
 * @param {Measurements} measurements
 */
function getSizeFactor({ documents }) {
  return Math.max(1, (documents?.sample.bytes ?? 0) / LARGE_DOC_BYTES);
}

/**
 * Returns the fraction of the sampled bytes that is in attachments.
 *
 * @param {Measurements} measurements
 */
function getAttachmentFraction({ documents }) {
  if (!documents) return 0;
  const { bytes, attachmentBytes } = documents.sample;
  return attachmentBytes / (bytes + attachmentBytes);
}

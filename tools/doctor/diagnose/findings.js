// What slows a first sync down, in words. Pure: figures in, sentences out.
import {
  formatApproximateBytes,
  formatCount,
  formatMilliseconds,
  formatPercent,
} from '../runner/format.js';
import { costsOf, time } from './model.js';

/**
 * @typedef {import('./index.js').Figures} Figures
 * @typedef {import('./model.js').Costs} Costs
 * @typedef {object} Finding
 * @property {string} id
 * @property {number} share of a first sync's time that goes with the cause, 0 to 1
 * @property {string} text what it is, with its figure
 * @property {string} advice what to do
 */

// The thresholds, all of them. A cause is told from its own one on, and only if a
// first sync would be shorter by `share` without it, for builtin or for the plugin.
const FROM = {
  share: 0.2,
  nodes: 10, // ms that a read waits for other nodes
  distance: 30, // ms of a round trip
  newConnection: 5, // ms, where the server closes each connection
  deleted: 0.5, // of the documents
  revisions: 100, // in a document's history, on average
  conflicts: 0.2, // of the documents
  filter: 0.1, // ms a row that the server looks at
  feed: 0.5, // ms a row, without a filter
  server: 1.5, // ms a document, without the time that its bytes travel
  write: 1, // ms a document, without its history
  large: 10_000, // bytes; a document of twice as many may take the server and the database twice as long
  bytesPerSecond: 2e6, // below it
  attachments: 0.8, // of the bytes
};

/** For how many ordinary documents one of these counts. @param {Figures} figures */
const weight = ({ documents }) => Math.max(1, (documents?.sample.bytes ?? 0) / FROM.large);

/** CouchDB fetches the documents of one request together from this version on. */
const FETCHES_TOGETHER = 3.3;

/**
 * @typedef {object} Cause
 * @property {(figures: Figures, costs: Costs) => unknown} is truthy where the cause is there
 * @property {(costs: Costs, figures: Figures) => Partial<Costs>} without what a remedy would change
 * @property {(figures: any, costs: Costs) => [text: string, advice: string]} say `figures` has what `is` looked at
 */

/** @type {Record<string, Cause>} */
const causes = {
  nodes: {
    is: (_, { nodes }) => nodes >= FROM.nodes,
    without: () => ({ nodes: 0, checkpoint: 0 }),
    say: ({ documents }, { nodes, checkpoint }) => [
      `Reads wait for other nodes: ${formatCount(nodes)} of ${formatMilliseconds(documents.ms.oneReplica.median + nodes)} per request. The nodes are about ${formatMilliseconds(Math.max(nodes, checkpoint))} apart.`,
      'Move them into one region. Until then, `r=1` helps; pouchdb-fast-sync already uses it.',
    ],
  },
  tombstones: {
    is: ({ database }) => database.deleted >= FROM.deleted * (database.living + database.deleted),
    without: ({ rows, docs }, { database }) => {
      const living = database.living / (database.living + database.deleted);
      return { rows: rows * living, docs: docs * living };
    },
    say: ({ database }) => [
      `${formatCount(database.deleted)} of ${formatCount(database.living + database.deleted)} documents are deleted, and every new device fetches them all.`,
      database.living
        ? 'Replicate the remaining ones into a new database, or purge the deleted ones.'
        : 'Start with a new database, or purge them.',
    ],
  },
  histories: {
    is: ({ documents }) => (documents?.sample.revisions ?? 0) >= FROM.revisions,
    without: ({ doc, docAtOnce, history, shortWrite }) => ({
      doc: Math.max(0, doc - history),
      docAtOnce: Math.max(0, docAtOnce - history),
      write: shortWrite,
    }),
    say: ({ documents }, { write, shortWrite }) => [
      `On average, a document has a history of ${formatCount(documents.sample.revisions)} revisions. Writing it takes ${formatMilliseconds(write)} instead of ${formatMilliseconds(shortWrite)}.`,
      'Save less often, and lower `_revs_limit` on the server. Keep it above the number of edits that a device can miss while it is offline.',
    ],
  },
  conflicts: {
    is: ({ feed }) => (feed?.conflicts ?? 0) >= FROM.conflicts,
    without: ({ docs }, { feed }) => ({ docs: docs / (feed?.leaves ?? 1) }),
    say: ({ feed }) => [
      `${formatPercent(feed.conflicts)} of the documents have conflicts, and every branch is fetched: ${feed.leaves.toFixed(1)} revisions per document.`,
      'Resolve the conflicts: delete the losing revisions.',
    ],
  },
  filter: {
    is: ({ feed }, { row }) => feed?.filter && (feed.filter.isLate || row >= FROM.filter),
    without: ({ rows }, { feed }) => ({
      row: (feed?.page.low ?? 0) / Math.max(1, feed?.rows ?? rows),
    }),
    say: ({ feed }, { row }) => [
      feed.filter.isLate
        ? `The filter is slow: after ${formatCount(feed.filter.ms / 1000)} s, the first page of changes had still not arrived.`
        : `The filter is slow: the server checks ${formatCount(1000 / row)} documents per second, and ${formatCount(feed.filter.passed)} of ${formatCount(feed.filter.looked)} passed.`,
      feed.filter.isSelector
        ? 'With one database per user, you need none.'
        : 'A `selector` is about ten times as fast as a filter function. With one database per user, you need neither.',
    ],
  },
  feed: {
    is: ({ feed }, { row }) => feed && !feed.filter && row >= FROM.feed,
    without: () => ({ row: 0 }),
    say: ({ feed }) => [
      `The changes feed is slow: ${formatMilliseconds(feed.page.low)} for ${formatCount(feed.rows)} rows${feed.withInterval ? `, ${formatMilliseconds(feed.withInterval.low)} with \`seq_interval\`` : ''}.`,
      'Fewer shards help. So does `seq_interval`, which pouchdb-fast-sync already uses.',
    ],
  },
  limit: {
    is: ({ refused }) => Boolean(refused),
    without: () => ({ allowed: Infinity }),
    say: ({ refused }) => [
      `The server limits requests: it refused some (429) at about ${formatCount(refused.perSecond)} per second.`,
      'Choose a larger plan, or send fewer requests: `batch_size: 1000` with plain PouchDB, `concurrency: 1` with pouchdb-fast-sync.',
    ],
  },
  single: {
    is: (_, { oneByOne }) => oneByOne,
    without: () => ({ oneByOne: false }),
    say: ({ noBulkGet }) => [
      `The server refuses \`_bulk_get\` (${noBulkGet}), so each document takes its own request.`,
      'CouchDB supports it from 2.0 on. A proxy may block it, or this user may lack the permission.',
    ],
  },
  connections: {
    is: (_, { keepAlive, opening }) => !keepAlive && opening >= FROM.newConnection,
    without: () => ({ opening: 0 }),
    say: (_, { trip, opening }) => [
      `The server closes the connection after each response. Opening a new one takes ${formatMilliseconds(opening)}, on top of ${formatMilliseconds(trip)} for the request itself.`,
      'Turn on keep-alive, most likely in the proxy in front of CouchDB.',
    ],
  },
  distance: {
    is: (_, { trip }) => trip >= FROM.distance,
    without: () => ({ trip: 0, opening: 0 }),
    say: (_, { trip, opening, stockOpens }) => [
      `The server is ${formatMilliseconds(trip)} away${stockOpens && opening > trip / 4 ? `, ${formatMilliseconds(trip + opening)} with a new connection` : ''}, and plain PouchDB sends one request after the other.`,
      'Use pouchdb-fast-sync, or at least `batch_size: 1000`.',
    ],
  },
  bandwidth: {
    is: ({ documents }) =>
      documents?.bytesPerSecond && documents.bytesPerSecond < FROM.bytesPerSecond,
    without: ({ doc, docAtOnce, transfer }) => ({
      doc: doc - transfer,
      docAtOnce: Math.max(0, docAtOnce - transfer),
      attachmentTransfer: 0,
    }),
    say: ({ documents, compressed }) => [
      `The connection is slow: ${formatApproximateBytes(documents.bytesPerSecond)} per second, for documents of ${formatApproximateBytes(documents.sample.bytes + documents.sample.attachmentBytes)}.`,
      compressed
        ? 'Sync less data: use a filter, smaller documents or fewer attachments.'
        : 'Have a proxy in front of CouchDB compress the responses (gzip). CouchDB itself cannot do it up to version 3.5.',
    ],
  },
  server: {
    is: (figures, { doc, transfer, history }) =>
      doc - transfer - history >= FROM.server * weight(figures),
    without: ({ transfer }) => ({ doc: transfer, docAtOnce: 0 }),
    say: ({ documents, network }, { doc }) => [
      `The server is slow: it takes ${formatMilliseconds(doc * documents.asked)} for ${formatCount(documents.asked)} documents, not counting the network.`,
      parseFloat(network.version) < FETCHES_TOGETHER
        ? `CouchDB ${network.version} reads them one by one. Versions from 3.3 on are up to eight times as fast.`
        : 'Check its processor, memory and disk, and compact the database.',
    ],
  },
  local: {
    is: (figures) =>
      figures.writes && figures.writes.withoutHistory.low >= FROM.write * weight(figures),
    without: ({ write, shortWrite }) => ({ write: write - shortWrite }),
    say: (_, { shortWrite }) => [
      `The local database is the bottleneck: it writes ${formatCount(1000 / shortWrite)} documents per second. A faster network will not help.`,
      'Check what else the device is doing, whether a `changes()` listener does a lot for each document, and the disk.',
    ],
  },
  attachments: {
    is: ({ documents }) =>
      documents &&
      documents.sample.attachmentBytes >=
        FROM.attachments * (documents.sample.bytes + documents.sample.attachmentBytes),
    without: () => ({ attachments: 0, attachmentTransfer: 0 }),
    say: ({ documents: { sample } }) => [
      `${formatPercent(sample.attachmentBytes / (sample.bytes + sample.attachmentBytes))} of the data is attachments: ${formatApproximateBytes(sample.attachmentBytes)} per document.`,
      'Store large files elsewhere, and keep only their URL in the document.',
    ],
  },
};

/** @param {Figures} figures @returns {Finding[]} the weightiest first */
export function findings(figures) {
  const costs = costsOf(figures);
  const found = Object.entries(causes)
    .filter(([, { is }]) => is(figures, costs))
    .map(([id, { without, say }]) => {
      const remedied = { ...costs, ...without(costs, figures) };
      const gains = [time.builtin, time.plugin].map((take) => 1 - take(remedied) / take(costs));
      const [text, advice] = say(figures, costs);
      return { id, share: Math.max(...gains), text, advice };
    });
  return found.filter(({ share }) => share >= FROM.share).sort((a, b) => b.share - a.share);
}

// Measures `_bulk_get` on a sample of documents: first sequentially with different query options,
// then with several concurrent requests.
import { mean, median, sum, summarize } from '../../shared/statistics.js';

/** The sample is split into this many batches. Each batch is drawn from the whole database. */
const BATCH_COUNT = 3;

/** Documents in the initial request, which estimates the document size and the bandwidth. */
const PROBE_DOCS = 10;

// A batch is sized to stay within all three of these limits.
const MAX_DOCS_PER_BATCH = 100;
const MAX_BYTES_PER_BATCH = 1_000_000;
const MAX_TRANSFER_MS_PER_BATCH = 500;

/** Numbers of concurrent requests to try. */
const CONCURRENCY_LEVELS = [2, 4, 8];

/** A concurrency level is skipped if its responses would total more than this many bytes. */
const MAX_CONCURRENT_BYTES = 8 * MAX_BYTES_PER_BATCH;

/** pouchdb-fast-sync's `filesLast` defers a revision with this many bytes of attachments, or more. */
const MIN_LARGE_ATTACHMENT_BYTES = 256 * 1024;

/** The query strings that are compared. */
const QUERIES = {
  plain: 'revs=true',
  oneReplica: 'revs=true&r=1',
  latest: 'revs=true&latest=true',
  withoutHistory: '',
};

/**
 * @typedef {import('./timing-client.js').TimingClient} TimingClient
 * @typedef {import('./timing-client.js').TimedResponse} TimedResponse
 * @typedef {import('./feed.js').Revision} Revision
 * @typedef {keyof typeof QUERIES} QueryName
 */

/**
 * @typedef {object} DocumentMeasurements
 * @property {number} docsPerRequest
 * @property {Record<QueryName, import('../../shared/statistics.js').Timing | null>} timings - Duration of one
 *   request with each query. `oneReplica` is `null` if the server is not CouchDB.
 * @property {{ requests: number, docs: number, ms: number }[]} concurrent - Totals for each
 *   concurrency level.
 * @property {number | null} bytesPerSecond - `null` if the responses were too small or too fast to
 *   estimate the bandwidth.
 * @property {SampleStats} sample
 */

/**
 * All fields except `docCount` are averages per document.
 *
 * @typedef {object} SampleStats
 * @property {number} docCount
 * @property {number} bytes - Size of the JSON, including the revision history.
 * @property {number} revisions - Length of the revision history.
 * @property {number} attachments
 * @property {number} attachmentBytes
 * @property {number} largeAttachmentBytes - The part of `attachmentBytes` that `filesLast` defers.
 */

/**
 * @param {TimingClient} client
 * @param {Revision[][]} revisionGroups - Revisions from different regions of the database.
 * @param {boolean} isCouchDB
 * @returns {Promise<{ documents: DocumentMeasurements, docs: any[] } | { errorStatus: number }>}
 *   The measurements and the fetched documents, or the HTTP status if the server rejects
 *   `_bulk_get`.
 */
export async function measureDocuments(client, revisionGroups, isCouchDB) {
  const probeRevisions = drawSample(revisionGroups, PROBE_DOCS);
  const probe = await bulkGet(client, 'plain', probeRevisions);
  if (!probe.ok && probe.status !== 429) return { errorStatus: probe.status };
  if (!probe.json?.results) {
    throw new Error(`the response contains no documents (status ${probe.status})`);
  }

  const bytesPerDoc = probe.bytes / probeRevisions.length;
  const batches = createBatches(revisionGroups, chooseBatchSize(probe, bytesPerDoc));
  const responses = await fetchWithEachQuery(client, batches, isCouchDB);
  const fastestQuery = isCouchDB ? 'oneReplica' : 'plain';
  const concurrent = await measureConcurrency(client, fastestQuery, batches, bytesPerDoc);
  const docs = responses.plain.flatMap(getDocs);
  return {
    documents: {
      docsPerRequest: batches[0].length,
      timings: {
        plain: summarizeResponses(responses.plain),
        oneReplica: summarizeResponses(responses.oneReplica),
        latest: summarizeResponses(responses.latest),
        withoutHistory: summarizeResponses(responses.withoutHistory),
      },
      concurrent,
      bytesPerSecond: estimateBandwidth(Object.values(responses).flat()),
      sample: getSampleStats(docs, responses.plain),
    },
    docs,
  };
}

/**
 * @param {TimedResponse} probe
 * @param {number} bytesPerDoc
 */
function chooseBatchSize(probe, bytesPerDoc) {
  // A body that arrives within 5 ms says nothing about the bandwidth.
  const bytesPerMs = probe.bodyMs > 5 ? probe.bytes / probe.bodyMs : Infinity;
  const maxBytes = Math.min(MAX_BYTES_PER_BATCH, bytesPerMs * MAX_TRANSFER_MS_PER_BATCH);
  return Math.max(1, Math.min(MAX_DOCS_PER_BATCH, Math.round(maxBytes / bytesPerDoc)));
}

/**
 * @param {Revision[][]} revisionGroups
 * @param {number} batchSize
 */
function createBatches(revisionGroups, batchSize) {
  const sample = drawSample(revisionGroups, batchSize * BATCH_COUNT);
  const batches = Array.from({ length: BATCH_COUNT }, (_, batchIndex) =>
    sample.filter((_revision, index) => index % BATCH_COUNT === batchIndex),
  );
  return batches.filter((batch) => batch.length > 0);
}

/**
 * Picks about `count` revisions: an equal number from each group, evenly spaced. The groups are
 * interleaved, so any contiguous slice of the result is a fair sample too.
 *
 * @param {Revision[][]} revisionGroups
 * @param {number} count
 */
function drawSample(revisionGroups, count) {
  const groups = revisionGroups.filter((group) => group.length > 0);
  const maxPerGroup = Math.ceil(count / groups.length);
  const sample = [];
  for (let index = 0; index < maxPerGroup; index += 1) {
    for (const group of groups) {
      const picks = Math.min(maxPerGroup, group.length);
      if (index < picks) sample.push(group[Math.floor((index * group.length) / picks)]);
    }
  }
  return sample;
}

/**
 * @param {TimingClient} client
 * @param {Revision[][]} batches
 * @param {boolean} isCouchDB
 */
async function fetchWithEachQuery(client, batches, isCouchDB) {
  /** @type {Record<QueryName, TimedResponse[]>} */
  const responses = { plain: [], oneReplica: [], latest: [], withoutHistory: [] };
  const queryNames = /** @type {QueryName[]} */ (Object.keys(QUERIES)).filter(
    (name) => isCouchDB || name !== 'oneReplica',
  );
  // The first request for a batch makes the server read from disk. Rotate the order so that the
  // same query does not always pay for that.
  for (const [index, batch] of batches.entries()) {
    for (const name of [...queryNames.slice(index), ...queryNames.slice(0, index)]) {
      responses[name].push(await bulkGet(client, name, batch));
    }
  }
  return responses;
}

/**
 * @param {TimingClient} client
 * @param {QueryName} queryName
 * @param {Revision[][]} batches
 * @param {number} bytesPerDoc
 */
async function measureConcurrency(client, queryName, batches, bytesPerDoc) {
  const results = [];
  for (const requests of CONCURRENCY_LEVELS) {
    const requestBatches = Array.from({ length: requests }, (_, i) => batches[i % batches.length]);
    const docs = requestBatches.flat().length;
    if (docs * bytesPerDoc > MAX_CONCURRENT_BYTES) break;
    const startedAt = performance.now();
    const responses = await Promise.all(
      requestBatches.map((batch) => bulkGet(client, queryName, batch, { retry: false })),
    );
    if (responses.some(({ ok }) => !ok)) break;
    results.push({ requests, docs, ms: performance.now() - startedAt });
  }
  return results;
}

/**
 * @param {TimingClient} client
 * @param {QueryName} queryName
 * @param {Revision[]} docs
 * @param {{ retry?: boolean }} [options]
 */
function bulkGet(client, queryName, docs, options) {
  return client.request(`_bulk_get?${QUERIES[queryName]}`, { ...options, body: { docs } });
}

/** @param {TimedResponse} response */
function getDocs({ json }) {
  return (json?.results ?? []).flatMap(({ docs }) => docs.map(({ ok }) => ok).filter(Boolean));
}

/** @param {TimedResponse[]} responses */
function summarizeResponses(responses) {
  return responses.length > 0 ? summarize(responses.map(({ ms }) => ms)) : null;
}

/**
 * @param {any[]} docs
 * @param {TimedResponse[]} responses - The responses that contained `docs`.
 * @returns {SampleStats}
 */
function getSampleStats(docs, responses) {
  const stubsPerDoc = docs.map((doc) => Object.values(doc._attachments ?? {}));
  const attachmentBytesPerDoc = stubsPerDoc.map((stubs) =>
    sum(stubs.map((stub) => stub.length ?? 0)),
  );
  return {
    docCount: docs.length,
    bytes: sum(responses.map(({ bytes }) => bytes)) / Math.max(1, docs.length),
    revisions: mean(docs.map((doc) => doc._revisions?.ids.length ?? 1)),
    attachments: mean(stubsPerDoc.map((stubs) => stubs.length)),
    attachmentBytes: mean(attachmentBytesPerDoc),
    largeAttachmentBytes: mean(
      attachmentBytesPerDoc.map((bytes) => (bytes >= MIN_LARGE_ATTACHMENT_BYTES ? bytes : 0)),
    ),
  };
}

/**
 * Returns the median transfer rate in bytes per second, or `null` if fewer than three responses
 * were large and slow enough to measure.
 *
 * @param {TimedResponse[]} responses
 */
function estimateBandwidth(responses) {
  const rates = responses
    .filter(({ bytes, bodyMs }) => bytes > 20_000 && bodyMs > 10)
    .map(({ bytes, bodyMs }) => (bytes / bodyMs) * 1000);
  return rates.length >= 3 ? median(rates) : null;
}

// The same documents, asked for in different ways, then several requests at once.
import { mean, spread } from './spread.js';

/** Three requests' worth of documents, each a sample of the whole feed. */
const SETS = 3;
const SET = 100;
/** Enough to see how large documents are. */
const FEW = 10;
/** A request aims at this many bytes at most, and at what comes in half a second. */
const BYTES = 1_000_000;
const SECONDS = 0.5;
const AT_ONCE = [2, 4, 8];
/** Several requests at once ask for no more than this, however large a document is. */
const BYTES_AT_ONCE = 8 * BYTES;

const WAYS = {
  plain: 'revs=true',
  oneReplica: 'revs=true&r=1',
  latest: 'revs=true&latest=true',
  withoutHistory: '',
};

/**
 * @typedef {keyof typeof WAYS} Way
 * @typedef {import('./spread.js').Spread} Spread
 * @typedef {object} Documents
 * @property {number} asked documents a request
 * @property {Record<Way, Spread | null>} ms of `_bulk_get`; null where it was not asked
 * @property {{ requests: number, documents: number, ms: number }[]} atOnce
 * @property {number | null} bytesPerSecond null where answers were too small or too quick to tell
 * @property {Sample} sample
 * @typedef {object} Sample averages of a document
 * @property {number} documents that were looked at
 * @property {number} bytes as JSON, history included
 * @property {number} revisions in its history
 * @property {number} attachments
 * @property {number} attachmentBytes
 */

/**
 * @param {import('./requests.js').Requests} requests
 * @param {import('./feed.js').Revision[][]} parts of the feed
 * @param {boolean} isCouch
 * @returns {Promise<Documents & { docs: any[] } | number>} with the documents themselves; the status of the answer where
 *   there is no `_bulk_get`
 */
export async function askDocuments(requests, parts, isCouch) {
  const few = drawn(parts, FEW);
  const first = await bulkGet(requests, 'plain', few);
  if (!first.ok && first.status !== 429) return first.status;
  if (!first.json?.results) throw new Error(`the answer holds none (status ${first.status})`);
  const each = first.bytes / few.length;
  const speed = first.bodyMs > 5 ? first.bytes / first.bodyMs : Infinity;
  const asked = Math.max(
    1,
    Math.min(SET, Math.round(Math.min(BYTES, speed * SECONDS * 1000) / each)),
  );
  const sample = drawn(parts, asked * SETS);
  const sets = Array.from({ length: SETS }, (_, set) =>
    sample.filter((_revision, at) => at % SETS === set),
  ).filter((set) => set.length > 0);

  const ways = /** @type {Way[]} */ (Object.keys(WAYS)).filter(
    (way) => isCouch || way !== 'oneReplica',
  );
  const seen = /** @type {Record<Way, import('./requests.js').Answer[]>} */ ({
    plain: [],
    oneReplica: [],
    latest: [],
    withoutHistory: [],
  });
  // Each way is the first for another set, which the server then has to read from its disk.
  for (const [at, set] of sets.entries()) {
    for (const way of [...ways.slice(at), ...ways.slice(0, at)])
      seen[way].push(await bulkGet(requests, way, set));
  }
  const docs = seen.plain.flatMap(documentsOf);
  return {
    asked: sets[0].length,
    ms: /** @type {any} */ (
      Object.fromEntries(
        Object.entries(seen).map(([way, answers]) => [
          way,
          answers.length ? spread(answers.map(({ ms }) => ms)) : null,
        ]),
      )
    ),
    atOnce: await askAtOnce(requests, isCouch ? 'oneReplica' : 'plain', sets, each),
    bytesPerSecond: bandwidth(Object.values(seen).flat()),
    sample: describe(docs, seen.plain),
    docs,
  };
}

/** @param {import('./requests.js').Requests} requests @param {Way} way @param {import('./feed.js').Revision[][]} sets @param {number} each bytes */
async function askAtOnce(requests, way, sets, each) {
  const found = [];
  for (const count of AT_ONCE) {
    const chosen = Array.from({ length: count }, (_, at) => sets[at % sets.length]);
    if (chosen.flat().length * each > BYTES_AT_ONCE) break;
    const began = performance.now();
    const answers = await Promise.all(chosen.map((set) => bulkGet(requests, way, set, false)));
    if (answers.some(({ ok }) => !ok)) break;
    found.push({ requests: count, documents: chosen.flat().length, ms: performance.now() - began });
  }
  return found;
}

/** @param {import('./requests.js').Requests} requests @param {Way} way @param {import('./feed.js').Revision[]} docs */
const bulkGet = (requests, way, docs, patient = true) =>
  requests.ask(`_bulk_get?${WAYS[way]}`, { body: { docs }, patient });

/** As many from each part, evenly spread. @param {import('./feed.js').Revision[][]} parts @param {number} count */
function drawn(parts, count) {
  const filled = parts.filter((part) => part.length > 0);
  const share = Math.ceil(count / filled.length);
  const each = filled.map((part) => {
    const wanted = Math.min(share, part.length);
    return Array.from({ length: wanted }, (_, at) => part[Math.floor((at * part.length) / wanted)]);
  });
  // One of each part in turn, so that any run of them is a sample too.
  return Array.from({ length: share }, (_, at) =>
    each.flatMap((part) => part.slice(at, at + 1)),
  ).flat();
}

/** @param {import('./requests.js').Answer} answer */
const documentsOf = ({ json }) =>
  (json?.results ?? []).flatMap((/** @type {any} */ { docs }) =>
    docs.filter((/** @type {any} */ { ok }) => ok).map((/** @type {any} */ { ok }) => ok),
  );

/** @param {any[]} docs @param {import('./requests.js').Answer[]} answers @returns {Sample} */
function describe(docs, answers) {
  const attachments = docs.map(({ _attachments }) => Object.values(_attachments ?? {}));
  return {
    documents: docs.length,
    bytes: answers.reduce((sum, { bytes }) => sum + bytes, 0) / Math.max(1, docs.length),
    revisions: mean(docs.map(({ _revisions }) => _revisions?.ids.length ?? 1)),
    attachments: mean(attachments.map(({ length }) => length)),
    attachmentBytes: mean(
      attachments.map((list) => list.reduce((sum, { length }) => sum + (length ?? 0), 0)),
    ),
  };
}

/** @param {import('./requests.js').Answer[]} answers */
function bandwidth(answers) {
  const telling = answers.filter(({ bytes, bodyMs }) => bytes > 20_000 && bodyMs > 10);
  return telling.length >= 3
    ? spread(telling.map(({ bytes, bodyMs }) => (bytes / bodyMs) * 1000)).median
    : null;
}

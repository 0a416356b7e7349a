// The endpoint `/{db}/_changes`, with normal, longpoll and continuous feeds. Each document has one
// row, at the position of its latest update.

import { documentToJson } from '../document.mjs';
import { badRequest, CouchError } from '../errors.mjs';
import { createFilter } from '../filters.mjs';
import { computeEtag } from '../http.mjs';
import { decodeSeq, encodeSeq } from '../seq.mjs';

/** @import { Database, StoredDoc } from '../database.mjs' */
/** @import { Filter } from '../filters.mjs' */
/** @import { BodyStream, FakeResponse, Request } from '../http.mjs' */
/** @import { RevNode } from '../rev-tree.mjs' */
/** @import { ShardSeqs } from '../seq.mjs' */

/**
 * The parsed parameters of a `_changes` request.
 *
 * @typedef {object} ChangesOptions
 * @property {string} feed
 * @property {ShardSeqs} since
 * @property {number} limit
 * @property {number} seqInterval Only every nth row has a sequence.
 * @property {boolean} descending
 * @property {string} style
 * @property {boolean} includeDocs
 * @property {boolean} includeConflicts
 * @property {boolean} includeAttachments
 * @property {boolean} includeEncodingInfo
 * @property {number | null} heartbeatMs
 * @property {number} timeoutMs
 * @property {Filter} filter
 * @property {boolean} isIdLookup Whether CouchDB would look the documents up by ID instead of
 *   scanning the feed. It then counts all other changes as `pending`.
 */

/**
 * @typedef {object} ChangesPage
 * @property {object[]} rows
 * @property {ShardSeqs} lastSeq The position from which the next page continues.
 * @property {number} pending The number of changes after this page.
 */

/**
 * CouchDB's default `limit` (`#changes_args.limit`). The exact value matters, because with
 * `seq_interval` the limit determines which rows have a sequence.
 */
const DEFAULT_LIMIT = 1e15;

/** The default of CouchDB's `[chttpd] changes_timeout`. It also caps the heartbeat interval. */
const MAX_TIMEOUT_MS = 60_000;

const FEED_TYPES = ['normal', 'longpoll', 'continuous'];

/**
 * Handles `GET` and `POST /{db}/_changes`.
 *
 * @param {Database} db
 * @param {Request} request
 * @returns {FakeResponse}
 */
export function handleChanges(db, request) {
  const options = parseOptions(db, request);
  if (options.feed === 'continuous') {
    return { status: 200, headers: {}, stream: createContinuousStream(db, options) };
  }
  const { rows, lastSeq, pending } = readPage(db, options);
  if (options.feed === 'longpoll' && rows.length === 0) {
    const stream = createLongpollStream(db, { ...options, since: lastSeq });
    return { status: 200, headers: {}, stream };
  }
  return {
    status: 200,
    headers: options.feed === 'normal' ? { ETag: computeEtag(db.updateSeq) } : {},
    chunked: true,
    body: `{"results":[\n${formatRows(rows)}${formatFooter(db, lastSeq, pending)}`,
  };
}

/**
 * @param {Database} db
 * @param {Request} request
 * @returns {ChangesOptions}
 */
function parseOptions(db, request) {
  const { query } = request;
  const style = query.style ?? 'main_only';
  if (style !== 'main_only' && style !== 'all_docs') throw badArgument();
  const body = request.method === 'POST' && request.hasBody ? request.jsonObject() : null;
  const feed = query.feed === 'live' ? 'continuous' : (query.feed ?? 'normal');
  if (!FEED_TYPES.includes(feed)) {
    throw badRequest('Supported `feed` types: normal, continuous, live, longpoll, eventsource');
  }
  const limit = parseInteger(query.limit) ?? DEFAULT_LIMIT;
  const seqInterval = Number(query.seq_interval ?? 1);
  if (!Number.isInteger(seqInterval) || seqInterval < 1) throw badRequest('invalid_seq_interval');
  const descending = query.descending === 'true';
  const startsAtEnd = descending || query.since === 'now';
  return {
    feed,
    since: startsAtEnd ? [...db.seqs] : decodeSeq(query.since ?? '0', db.uuid, db.seqs.length),
    limit,
    seqInterval,
    descending,
    style,
    includeDocs: query.include_docs === 'true',
    includeConflicts: query.conflicts === 'true',
    includeAttachments: query.attachments === 'true',
    includeEncodingInfo: query.att_encoding_info === 'true',
    heartbeatMs: parseHeartbeat(query.heartbeat),
    timeoutMs: Math.min(MAX_TIMEOUT_MS, parseInteger(query.timeout) ?? MAX_TIMEOUT_MS),
    filter: createFilter(db, request, body),
    isIdLookup: query.filter === '_doc_ids' || query.filter === '_design',
  };
}

/** CouchDB crashes on some invalid parameters, and responds with 500 instead of 400. */
function badArgument() {
  return new CouchError(500, 'unknown_error', 'badarg', { ref: 688277923 });
}

/** @param {string | undefined} text */
function parseInteger(text) {
  if (text === undefined) return undefined;
  if (!/^[+-]?\d+$/.test(text)) throw badArgument();
  return Number(text);
}

/** @param {string | undefined} text */
function parseHeartbeat(text) {
  if (text === undefined) return null;
  if (text === 'true') return MAX_TIMEOUT_MS;
  if (!/^-?\d+$/.test(text)) {
    throw badRequest(
      'Invalid heartbeat value. Expecting a positive integer value (in milliseconds).',
    );
  }
  if (Number(text) <= 0) {
    throw badRequest('The heartbeat value should be a positive integer (in milliseconds).');
  }
  return Math.min(MAX_TIMEOUT_MS, Number(text));
}

/**
 * Returns the documents that changed after `since`, in feed order.
 *
 * @param {Database} db
 * @param {ChangesOptions} options
 */
function listChangedDocs(db, { since, descending }) {
  const docs = [...db.docs.values()].filter((doc) => descending || doc.seq > since[doc.shard]);
  if (descending) docs.reverse();
  if (db.feedOrder === 'update') return docs;
  const docsByShard = db.seqs.map((_seq, shard) => docs.filter((doc) => doc.shard === shard));
  const interleavedDocs = db.feedOrder.flatMap((shard) => docsByShard[shard].splice(0, 1));
  return [...interleavedDocs, ...docsByShard.flat()];
}

/**
 * Returns up to `limit` rows that pass the filter.
 *
 * @param {Database} db
 * @param {ChangesOptions} options
 * @returns {ChangesPage}
 */
function readPage(db, options) {
  const { limit, style, seqInterval } = options;
  const docs = listChangedDocs(db, options);
  const rows = [];
  const lastSeq = [...options.since];
  const unscannedByShard = db.seqs.map(() => 0);
  for (const { shard } of docs) unscannedByShard[shard] += 1;
  // For a full page, `pending` counts each shard's changes after its last row in the page, even
  // those that the filter has already rejected.
  const pendingByShard = [...unscannedByShard];

  for (const doc of docs) {
    if (rows.length >= limit) break;
    db.searchedChangeCount += 1;
    lastSeq[doc.shard] = doc.seq;
    unscannedByShard[doc.shard] -= 1;
    const leaves = style === 'all_docs' ? doc.tree.rankedLeaves() : [doc.tree.winner()];
    const matchingLeaves = options.filter(doc, leaves);
    if (matchingLeaves.length === 0) continue;
    const hasSeq = (limit - rows.length) % seqInterval === 0;
    rows.push(buildRow(doc, matchingLeaves, hasSeq ? encodeSeq(db.uuid, lastSeq) : null, options));
    pendingByShard[doc.shard] = unscannedByShard[doc.shard];
  }

  if (options.isIdLookup) return { rows, lastSeq, pending: docs.length - rows.length };
  if (rows.length < limit) return { rows, lastSeq, pending: 0 };
  return { rows, lastSeq, pending: pendingByShard.reduce((sum, count) => sum + count, 0) };
}

/**
 * @param {StoredDoc} doc
 * @param {RevNode[]} leaves The revisions to list in `changes`.
 * @param {string | null} seq
 * @param {ChangesOptions} options
 */
function buildRow({ id, tree }, leaves, seq, options) {
  const winner = tree.winner();
  const row = {
    seq,
    id,
    changes: leaves.map(({ rev }) => ({ rev })),
    ...(winner.content?.deleted && { deleted: true }),
  };
  if (!options.includeDocs) return row;
  const conflicts = tree.conflictRevs({ deleted: false });
  const doc = documentToJson(id, winner, {
    meta: options.includeConflicts && conflicts.length > 0 ? { _conflicts: conflicts } : {},
    includeData: options.includeAttachments,
    includeEncodingInfo: options.includeEncodingInfo,
  });
  return { ...row, doc };
}

/** @param {object[]} rows */
function formatRows(rows) {
  return rows.map((row) => JSON.stringify(row)).join(',\r\n');
}

/**
 * Returns the text after the last row of a normal or longpoll feed.
 *
 * @param {Database} db
 * @param {ShardSeqs} lastSeq
 * @param {number} pending
 */
function formatFooter(db, lastSeq, pending) {
  const seqJson = JSON.stringify(encodeSeq(db.uuid, lastSeq));
  return `\n],\n"last_seq":${seqJson},"pending":${pending}}\n\n`;
}

/**
 * Creates the body of a longpoll feed that has no rows yet. It ends after the first page with
 * rows, or when it times out.
 *
 * @param {Database} db
 * @param {ChangesOptions} options
 * @returns {BodyStream}
 */
function createLongpollStream(db, options) {
  return async (write, signal) => {
    write('{"results":[\n\n');
    let { since } = options;
    // Read before waiting, because a write may have happened while the headers were delayed.
    do {
      const { rows, lastSeq, pending } = readPage(db, { ...options, since });
      if (rows.length > 0) {
        write(formatRows(rows) + formatFooter(db, lastSeq, pending));
        return;
      }
      since = lastSeq;
    } while (await waitForUpdate(db, options, write, signal));
    write(formatFooter(db, since, 0));
  };
}

/**
 * Creates the body of a continuous feed. It ends after `limit` rows, or when it times out.
 *
 * @param {Database} db
 * @param {ChangesOptions} options
 * @returns {BodyStream}
 */
function createContinuousStream(db, options) {
  return async (write, signal) => {
    let { since, limit } = options;
    let pending;
    do {
      const page = readPage(db, { ...options, since, limit });
      since = page.lastSeq;
      limit -= page.rows.length;
      pending = page.pending;
      write(page.rows.map((row) => `${JSON.stringify(row)}\n`).join('') || '\n');
    } while (limit > 0 && (await waitForUpdate(db, options, write, signal)));
    write(`${JSON.stringify({ last_seq: encodeSeq(db.uuid, since), pending })}\n\n`);
  };
}

/**
 * Waits for the next write to the database. With a heartbeat, it sends newlines in the meantime
 * and never times out.
 *
 * @param {Database} db
 * @param {ChangesOptions} options
 * @param {(text: string) => void} write
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>} `false` if the wait timed out, the client disconnected or the
 *   database was destroyed.
 */
function waitForUpdate(db, { heartbeatMs, timeoutMs }, write, signal) {
  if (signal.aborted || db.isDestroyed) return Promise.resolve(false);
  return new Promise((resolve) => {
    const timer =
      heartbeatMs === null
        ? setTimeout(() => finish(false), timeoutMs)
        : setInterval(() => write('\n'), heartbeatMs);
    const onUpdate = () => finish(!db.isDestroyed);
    const onAbort = () => finish(false);
    db.events.on('update', onUpdate);
    signal.addEventListener('abort', onAbort);

    /** @param {boolean} wasUpdated */
    function finish(wasUpdated) {
      clearTimeout(timer);
      db.events.off('update', onUpdate);
      signal.removeEventListener('abort', onAbort);
      resolve(wasUpdated);
    }
  });
}

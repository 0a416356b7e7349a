// Downloads the small attachments of many documents at once, with `_bulk_get?attachments=true` as
// JSON. Whatever does not arrive intact gets a GET of its own afterwards.
//
// JSON needs fewer requests than GETs, but more bytes: it repeats the document, and its data is in
// base64 and never compressed. The measured speed decides for which documents that pays off.
import type { HttpDatabase } from '../../database/http-database.js';
import { BUILTIN_BATCH_SIZE } from '../../options.js';
import { isNodeBuild } from '../../platform/environment.js';
import { docsOf, parseBulkGetResults } from '../../protocol/bulk-get.js';
import { attachmentsOf, isCompressibleType, revisionOf } from '../../protocol/revisions.js';
import type { Doc } from '../../protocol/types.js';
import { addReceived, attachmentKey, receiveInline, type ReceivedAttachments } from './received.js';
import type { AttachmentScheduler } from './scheduler.js';

const OPERATION = 'Fetching attachments';

/** With `att_encoding_info`, the response shows which digests are those of compressed data. */
const PATH = '_bulk_get?attachments=true&att_encoding_info=true';

/** The largest response. It hides a round trip, and little is lost if the request fails. */
const MAX_BATCH_BYTES = 250_000;

/** The size of the first response, which measures the speed. No document may be larger. */
const MIN_BATCH_BYTES = 64_000;

/** The size of a response is adjusted so that it takes about this long. */
const TARGET_DURATION_MS = 500;

/** The headers of a GET and of its response. */
const GET_HEADER_BYTES = 600;

/** The time that one GET adds: a typical round trip, divided among a browser's six connections. */
const BROWSER_GET_DELAY_MS = 8;

/** The same in Node, which has more connections. Mostly the time that the server needs. */
const NODE_GET_DELAY_MS = 4;

export interface BulkDownloadOptions {
  source: HttpDatabase;
  scheduler: AttachmentScheduler;
  /** The `maxBufferBytes` option. */
  maxBufferBytes: number;
}

/** A document, and the estimated cost of requesting it with its attachments. */
interface Candidate {
  doc: Doc;
  responseBytes: number;
  /** How many more bytes the response has than those of GETs, for each attachment. */
  extraBytes: number;
}

export class BulkDownloader {
  readonly #options: BulkDownloadOptions;
  /** The limit for one response. */
  readonly #maxBytes: number;
  /** The speed of one request, including its latency. 0 until the first response has arrived. */
  #bytesPerMs = 0;

  constructor(options: BulkDownloadOptions) {
    this.#options = options;
    // The decoded attachments may take up one half of the buffer, which leaves the other.
    this.#maxBytes = Math.min(
      MAX_BATCH_BYTES,
      options.maxBufferBytes / 2 / options.scheduler.concurrency,
    );
  }

  /**
   * Adds the data of some attachments of `docs` to `received`. Never rejects.
   *
   * @param docs - Revisions with attachment stubs.
   */
  async download(docs: Doc[], received: ReceivedAttachments): Promise<void> {
    const { source, scheduler } = this.#options;
    const { concurrency } = scheduler;
    const queue = docs
      .map(toCandidate)
      .filter(({ responseBytes }) => responseBytes <= Math.min(MIN_BATCH_BYTES, this.#maxBytes))
      .sort((a, b) => a.extraBytes - b.extraBytes);
    // A few parallel GETs take one round trip too.
    if (queue.length <= concurrency) return;

    // After a failure, the scheduler's retry sends nothing, but its backoff delays the GETs.
    const requestNext = () =>
      scheduler
        .run(() => this.#requestNext(queue, received))
        .catch(source.log.ignoreFailureOf(OPERATION));
    const drainQueue = async () => {
      let hasMore = true;
      while (hasMore) hasMore = (await requestNext()) === true;
    };
    if (this.#bytesPerMs === 0) await requestNext();
    await Promise.all(Array.from({ length: concurrency }, drainQueue));
  }

  /**
   * Returns whether a request was sent.
   *
   * @throws if the request fails, which disables further ones.
   */
  async #requestNext(queue: Candidate[], received: ReceivedAttachments): Promise<boolean> {
    const { source, scheduler } = this.#options;
    const { docs, bytes } = this.#dequeue(queue);
    if (docs.length === 0 || source.capabilities.isDisabled('bulkAttachments')) return false;
    // An attachment that this replica lacks gets a GET, which waits for a quorum.
    const path = (await source.canReadOneReplica()) ? `${PATH}&r=1` : PATH;
    const startedAt = performance.now();
    try {
      const body = JSON.stringify({ docs: docs.map(revisionOf) });
      const request = { operation: OPERATION };
      const response = await source.postJson(path, body, request);
      this.#recordSpeed(bytes, performance.now() - startedAt);
      acceptResponse(response, docs, received);
      return true;
    } catch (error) {
      if (!scheduler.isAborted) {
        source.log.warn('_bulk_get failed; fetching attachments one by one', error);
        source.capabilities.disable('bulkAttachments');
      }
      throw error;
    }
  }

  /** Removes the documents of one request. Until the speed is known, any document is worth it. */
  #dequeue(queue: Candidate[]): { docs: Doc[]; bytes: number } {
    const getDelayMs = isNodeBuild() ? NODE_GET_DELAY_MS : BROWSER_GET_DELAY_MS;
    const maxExtraBytes = GET_HEADER_BYTES + (this.#bytesPerMs || Infinity) * getDelayMs;
    const targetBytes = Math.max(MIN_BATCH_BYTES, this.#bytesPerMs * TARGET_DURATION_MS);
    const maxBytes = Math.min(targetBytes, this.#maxBytes);
    const docs: Doc[] = [];
    let bytes = 0;
    for (const { doc, responseBytes, extraBytes } of queue.slice(0, BUILTIN_BATCH_SIZE)) {
      if (extraBytes > maxExtraBytes || bytes + responseBytes > maxBytes) break;
      docs.push(doc);
      bytes += responseBytes;
    }
    queue.splice(0, docs.length);
    return { docs, bytes };
  }

  #recordSpeed(bytes: number, durationMs: number): void {
    const bytesPerMs = bytes / Math.max(1, durationMs);
    // The duration of a quick request is mostly latency, so the connection may well be faster.
    const isMeasurable = durationMs > TARGET_DURATION_MS / 2;
    this.#bytesPerMs = isMeasurable ? bytesPerMs : Math.max(this.#bytesPerMs, bytesPerMs);
  }
}

function toCandidate(doc: Doc): Candidate {
  const stubs = attachmentsOf(doc);
  let responseBytes = JSON.stringify(doc).length;
  let getBytes = 0;
  for (const [, { length = Infinity, content_type = '' }] of stubs) {
    responseBytes += (length * 4) / 3;
    // Text typically compresses to a third.
    getBytes += isCompressibleType(content_type) ? length / 3 : length;
  }
  return { doc, responseBytes, extraBytes: (responseBytes - getBytes) / stubs.length };
}

/**
 * Adds the attachments of a response to `received`.
 *
 * @throws if the response is invalid, or most attachments do not match their stubs.
 */
function acceptResponse(response: unknown, docs: Doc[], received: ReceivedAttachments): void {
  const receivedDocs = parseBulkGetResults(response).flatMap((result) => docsOf(result.docs));
  let intactCount = 0;
  for (const doc of docs) {
    const receivedDoc = receivedDocs.find(({ _id, _rev }) => _id === doc._id && _rev === doc._rev);
    if (receivedDoc) addReceived(received, receiveInline(receivedDoc, doc._attachments));
    for (const [name] of attachmentsOf(doc)) {
      const data = received.get(attachmentKey(doc, name));
      if (data && !data.mismatch) intactCount += 1;
    }
  }
  if (intactCount < docs.flatMap(attachmentsOf).length / 2) {
    throw new TypeError('the response lacks intact attachments');
  }
}

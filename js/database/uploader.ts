// Uploads documents to a server in their order, with one request at a time. A server may only accept
// a document after another one, and parallel uploads time each other out on a slow uplink.
//
// A document with large attachments is sent as multipart, and attachments that the server has are
// sent as stubs. If that fails, the document is sent as PouchDB would send it, before any later one.
import { isDenial, throwIfSet } from '../errors.js';
import { AdaptiveBatcher, type BatchLimits } from '../http/adaptive-batcher.js';
import { isPermanent, retryAfterOf, retryDelay } from '../http/retry-policy.js';
import { BUILTIN_BATCH_SIZE } from '../options.js';
import { findRejections, splitAtDesignDocs } from '../protocol/bulk-docs.js';
import { docsToLeaves, isMissingIn, revisionOf } from '../protocol/revisions.js';
import type { BulkDocsResult, Doc } from '../protocol/types.js';
import type { StatsCollector } from '../stats.js';
import { sleep } from '../util/async.js';
import { utf8Length } from '../util/json.js';
import type { DiffFunction } from './revs-diff.js';
import { HTTP_LIMITS, type Server, type TransferSettings, type WriteRequest } from './transfer.js';
import { UploadCompressor, type BulkDocsRequest } from './upload-compressor.js';
import {
  acceptsMultipart,
  isWorthMultipart,
  MultipartUpload,
  suspendMultipartUploads,
  withInlineAttachments,
} from './upload-encoding.js';
import { copyWithStubs, removeCopies } from './upload-stubs.js';
import type { WriteTally } from './write-tally.js';

const OPERATION = 'Writing documents';

const UPLOAD_LIMITS: BatchLimits = {
  ...HTTP_LIMITS,
  maxItems: 1_000,
  // Small enough that a slow uplink completes the first request before its timeout.
  initialSize: 300_000,
  maxConcurrency: 1,
};

/** The upload of one group of documents. */
interface Upload {
  tally: WriteTally;
  signal: AbortSignal;
  /**
   * Copies with stubs, by their originals. A copy is removed unless the server accepts it, so that
   * the app only sees the errors and denials of the original.
   */
  stubCopies: Map<Doc, Doc>;
  /** The remaining documents are sent as JSON, so that their data does not travel twice too. */
  hasMultipartFailed: boolean;
}

interface JsonEntry {
  doc: Doc;
  /** What is sent for `doc`. */
  encoded: Doc;
}

export class Uploader {
  readonly #target: Server;
  readonly #diff: DiffFunction;
  readonly #compressor: UploadCompressor;
  readonly #stats: StatsCollector;
  readonly #builtinBatchSize: number;
  readonly #jsonBatcher: AdaptiveBatcher;
  readonly #multipartBatcher: AdaptiveBatcher;

  constructor(target: Server, settings: TransferSettings, diff: DiffFunction) {
    const { options, stats, log } = settings;
    const batcherOptions = { limits: UPLOAD_LIMITS, server: target, stats, log };
    this.#target = target;
    this.#diff = diff;
    this.#compressor = new UploadCompressor(target, settings, diff);
    this.#stats = stats;
    this.#builtinBatchSize = options.batch_size ?? BUILTIN_BATCH_SIZE;
    this.#jsonBatcher = new AdaptiveBatcher(batcherOptions);
    this.#multipartBatcher = new AdaptiveBatcher(batcherOptions);
  }

  /**
   * Uploads the unresolved documents of `tally`, and records the responses in it.
   *
   * @returns The error that has ended the upload early, if any.
   */
  async upload(tally: WriteTally, request: WriteRequest): Promise<unknown> {
    try {
      const stubCopies = await copyWithStubs(tally.unresolvedDocs, this.#target, request);
      const upload = { tally, stubCopies, signal: request.signal, hasMultipartFailed: false };
      await this.#skipPresent(upload);
      for (const docs of splitAtDesignDocs(tally.unresolvedDocs, this.#builtinBatchSize)) {
        await this.#sendInOrder(docs, upload);
      }
      return undefined;
    } catch (error) {
      return error;
    }
  }

  /** An earlier attempt may have uploaded a large document just before it failed. */
  async #skipPresent(upload: Upload): Promise<void> {
    const { tally, signal } = upload;
    const docs = await this.#selectMultipart(tally.unresolvedDocs, upload);
    if (docs.length === 0) return;
    const { failureCount } = this.#target.outages;
    const { missing, failed } = await this.#diff(docsToLeaves(docs), signal);
    const isPresent = (doc: Doc) =>
      !isMissingIn(missing, revisionOf(doc)) && !failed.some(({ id }) => id === doc._id);
    tally.recordUpload(docs.filter(isPresent), [], failureCount);
  }

  async #selectMultipart(docs: Doc[], { stubCopies, hasMultipartFailed }: Upload): Promise<Doc[]> {
    if (hasMultipartFailed) return [];
    const largeDocs = docs.filter((doc) => isWorthMultipart(stubCopies.get(doc) ?? doc));
    return largeDocs.length > 0 && (await acceptsMultipart(this.#target)) ? largeDocs : [];
  }

  /** Each round resolves documents, or removes copies with stubs. */
  async #sendInOrder(docs: Doc[], upload: Upload): Promise<void> {
    let remaining = docs;
    while (remaining.length > 0) {
      const [largeDoc] = await this.#selectMultipart(remaining, upload);
      const smallDocs = largeDoc ? remaining.slice(0, remaining.indexOf(largeDoc)) : remaining;
      if (largeDoc && smallDocs.length === 0) await this.#sendLarge(largeDoc, upload);
      else await this.#sendJson(smallDocs, upload);
      remaining = remaining.filter((doc) => upload.tally.isUnresolved(doc));
    }
  }

  async #sendLarge(doc: Doc, upload: Upload): Promise<void> {
    const { tally } = upload;
    await this.#sendMultipart(doc, upload);
    if (!tally.isUnresolved(doc)) return;
    upload.hasMultipartFailed = true;
    await this.#sendJson([doc], upload);
    const isRejected = tally.results.some(({ id }) => id === doc._id);
    if (!tally.isUnresolved(doc) && !isRejected) suspendMultipartUploads(this.#target);
  }

  /** @throws only if a JSON request would fail too. */
  async #sendMultipart(doc: Doc, { tally, signal, stubCopies }: Upload): Promise<void> {
    const request = new MultipartUpload(stubCopies.get(doc) ?? doc);
    const { fatalError } = await this.#multipartBatcher.run({
      items: [request],
      sizeOf: ({ byteLength }) => byteLength,
      send: async (_items, timeoutMs) => {
        const { failureCount } = this.#target.outages;
        await request.send(this.#target, timeoutMs);
        this.#stats.recordBytesSent(request.byteLength);
        tally.recordUpload([doc], [], failureCount);
      },
      signal,
    });
    if (fatalError && !(await this.#mayFallbackSucceed(fatalError, signal))) throwIfSet(fatalError);
  }

  /** Stops as soon as a copy with stubs is not accepted, so that its original can be sent next. */
  async #sendJson(docs: Doc[], upload: Upload): Promise<void> {
    const { tally, signal, stubCopies } = upload;
    const entries: JsonEntry[] = [];
    for (const doc of docs) {
      entries.push({ doc, encoded: await withInlineAttachments(stubCopies.get(doc) ?? doc) });
    }
    const copyCount = stubCopies.size;
    const { fatalError } = await this.#jsonBatcher.run({
      items: entries,
      // The JSON is not kept, because it would double the batch in memory. One byte is the comma.
      sizeOf: ({ encoded }) => utf8Length(JSON.stringify(encoded)) + 1,
      send: (batch, timeoutMs) => this.#sendBatch(batch, timeoutMs, upload),
      onItemFailure: ({ doc }, error) => {
        if (stubCopies.has(doc)) removeCopies(stubCopies, doc._id);
        else tally.recordFailure(doc, error);
      },
      shouldStop: () => stubCopies.size < copyCount,
      signal,
    });
    if (!fatalError) return;
    const hasStubs = docs.some((doc) => stubCopies.has(doc) && tally.isUnresolved(doc));
    if (!hasStubs || !(await this.#mayFallbackSucceed(fatalError, signal))) throwIfSet(fatalError);
    this.#target.log.debug('An upload with stubs failed; uploading their data', fatalError);
    stubCopies.clear();
  }

  async #mayFallbackSucceed(error: unknown, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted || retryAfterOf(error) !== undefined) return false;
    // This includes a 412 for a stub, and a 401 from `validate_doc_update`, which `_bulk_docs`
    // reports for the one document.
    if (isPermanent(error)) return !(await this.#target.isRefusing());
    return this.#target.isResponding();
  }

  async #sendBatch(entries: JsonEntry[], timeoutMs: number, upload: Upload): Promise<void> {
    const { tally, signal, stubCopies } = upload;
    const { failureCount } = this.#target.outages;
    const encodedDocs = entries.map(({ encoded }) => encoded);
    const rejections = await this.#postAndRetryRows(encodedDocs, timeoutMs, signal);
    const docs = entries.map(({ doc }) => doc);
    const rejectedDocs = selectRejected(docs, rejections);
    if (!rejectedDocs.some((doc) => stubCopies.has(doc))) {
      tally.recordUpload(docs, rejections, failureCount);
      return;
    }
    // The other rejections may follow from that of the copy, so those documents are sent again too.
    for (const doc of rejectedDocs) removeCopies(stubCopies, doc._id);
    const acceptedDocs = docs.filter((doc) => !rejectedDocs.includes(doc));
    tally.recordUpload(acceptedDocs, [], failureCount);
  }

  /** One error row does not show that a document keeps failing, so later ones wait for a retry. */
  async #postAndRetryRows(
    docs: Doc[],
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<BulkDocsResult[]> {
    const rejections = await this.#postBulkDocs(docs, timeoutMs, signal);
    const failure = rejections.find((row) => !isDenial(row));
    if (!failure) return rejections;
    await sleep(retryDelay(failure, 1), signal);
    if (signal.aborted) return rejections;
    this.#stats.recordRetry();
    const retry = this.#postBulkDocs(selectRejected(docs, rejections), timeoutMs, signal);
    const remaining = await retry.catch(this.#target.log.ignoreFailureOf('Retrying documents'));
    return remaining ?? rejections;
  }

  /** Returns the results of the rejected documents. */
  #postBulkDocs(docs: Doc[], timeoutMs: number, signal: AbortSignal): Promise<BulkDocsResult[]> {
    const target = this.#target;
    const post: BulkDocsRequest['post'] = async (body, headers) => {
      const response = await target.postJson('_bulk_docs', body, {
        operation: OPERATION,
        isUpload: true,
        timeoutMs,
        headers,
      });
      this.#stats.recordBytesSent(body.length);
      return findRejections(response, docs, { operation: OPERATION, url: target.baseUrl });
    };
    const json = JSON.stringify({ new_edits: false, docs });
    return this.#compressor.send({ docs, json, signal, post });
  }
}

function selectRejected(docs: Doc[], rejections: BulkDocsResult[]): Doc[] {
  return docs.filter(({ _id }) => rejections.some(({ id }) => id === _id));
}

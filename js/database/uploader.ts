// Uploads documents to a server: those with large attachments as multipart, the others with
// `_bulk_docs`. Attachments that the server has are first tried as stubs.
import { AdaptiveBatcher, BUILTIN_BATCH_SIZE, type BatchLimits } from '../http/adaptive-batcher.js';
import { isPermanent, retryAfterOf } from '../http/retry-policy.js';
import { findRejections, splitAtDesignDocs } from '../protocol/bulk-docs.js';
import { docsToLeaves, isMissingIn, revisionOf } from '../protocol/revisions.js';
import type { Doc } from '../protocol/types.js';
import type { StatsCollector } from '../stats.js';
import { utf8Length } from '../util/json.js';
import type { DiffFunction } from './revs-diff.js';
import { HTTP_LIMITS, type Server, type TransferSettings, type WriteRequest } from './transfer.js';
import { UploadCompressor, type BulkDocsRequest } from './upload-compressor.js';
import {
  inlineAttachments,
  prepareUploads,
  suspendMultipartUploads,
  type MultipartUpload,
} from './upload-encoding.js';
import { copyWithStubs } from './upload-stubs.js';
import type { UploadTally, WriteTally } from './write-tally.js';

const OPERATION = 'Writing documents';

/** Each request is one large document. Two at a time keep the uplink busy between requests. */
const MULTIPART_LIMITS: BatchLimits = { ...HTTP_LIMITS, maxItems: 1, maxConcurrency: 2 };

/** The upload of one group of documents. */
interface Upload {
  tally: UploadTally;
  signal: AbortSignal;
  /** Documents whose multipart request has failed. */
  multipartFailures: Set<Doc>;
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
    this.#target = target;
    this.#diff = diff;
    this.#compressor = new UploadCompressor(target, settings, diff);
    this.#stats = stats;
    this.#builtinBatchSize = options.batch_size ?? BUILTIN_BATCH_SIZE;
    this.#jsonBatcher = new AdaptiveBatcher({ limits: HTTP_LIMITS, server: target, stats, log });
    this.#multipartBatcher = new AdaptiveBatcher({
      limits: MULTIPART_LIMITS,
      server: target,
      stats,
      log,
    });
  }

  /**
   * Uploads the unresolved documents of `tally`, and records the responses in it.
   *
   * @returns The error that has ended the upload early, if any.
   */
  async upload(tally: WriteTally, request: WriteRequest): Promise<unknown> {
    for (const docs of splitAtDesignDocs(tally.unresolvedDocs, this.#builtinBatchSize)) {
      const stubError = await this.#sendWithStubs(docs, tally, request);
      if (stubError) return stubError;
      // This includes the documents that the server has not accepted with stubs.
      const remainingDocs = docs.filter((doc) => tally.isUnresolved(doc));
      const error = await this.#send(remainingDocs, tally, request.signal);
      if (error) return error;
    }
    return undefined;
  }

  /** Returns an error only if requests with all data would fail too. */
  async #sendWithStubs(docs: Doc[], tally: WriteTally, request: WriteRequest): Promise<unknown> {
    const { signal } = request;
    const originals = await copyWithStubs(docs, this.#target, request);
    if (originals.size === 0) return undefined;
    const copies = Array.from(originals.keys());
    const error = await this.#send(copies, tally.forCopies(originals), signal);
    if (!error || !(await this.#mayFallbackSucceed(error, signal))) return error;
    this.#target.log.debug('An upload with attachment stubs failed; uploading their data', error);
    return undefined;
  }

  async #send(docs: Doc[], tally: UploadTally, signal: AbortSignal): Promise<unknown> {
    const upload: Upload = { tally, signal, multipartFailures: new Set() };
    const multipartUploads = await prepareUploads(docs, this.#target);
    const multipartError = await this.#sendMultipart(multipartUploads, upload);
    if (multipartError) return multipartError;
    // This includes the documents whose multipart request has failed, or was not sent.
    const remainingDocs = docs.filter((doc) => tally.isUnresolved(doc));
    return this.#sendJson(remainingDocs, upload);
  }

  /** Returns an error only if JSON requests would fail too. */
  async #sendMultipart(requests: MultipartUpload[], upload: Upload): Promise<unknown> {
    if (requests.length === 0) return undefined;
    const { tally, signal, multipartFailures } = upload;
    const needed = await this.#skipPresent(requests, upload);
    const send = async (batch: MultipartUpload[], timeoutMs: number) => {
      for (const request of batch) {
        multipartFailures.add(request.doc);
        const { failureCount } = this.#target.outages;
        await request.send(this.#target, timeoutMs);
        multipartFailures.delete(request.doc);
        this.#stats.recordBytesSent(request.byteLength);
        tally.recordUpload([request.doc], [], failureCount);
      }
    };
    // The first request is sent alone, because it shows whether the server accepts multipart.
    for (const items of [needed.slice(0, 1), needed.slice(1)]) {
      const sizeOf = ({ byteLength }: MultipartUpload) => byteLength;
      const { fatalError } = await this.#multipartBatcher.run({ items, sizeOf, send, signal });
      if (fatalError && !(await this.#mayFallbackSucceed(fatalError, signal))) return fatalError;
      if (multipartFailures.size > 0) break;
    }
    return undefined;
  }

  /** An earlier attempt may have uploaded a large document just before it failed. */
  async #skipPresent(
    requests: MultipartUpload[],
    { tally, signal }: Upload,
  ): Promise<MultipartUpload[]> {
    const docs = requests.map(({ doc }) => doc);
    const { failureCount } = this.#target.outages;
    const { missing, failed } = await this.#diff(docsToLeaves(docs), signal);
    const isPresent = (doc: Doc) =>
      !isMissingIn(missing, revisionOf(doc)) && !failed.some(({ id }) => id === doc._id);
    tally.recordUpload(docs.filter(isPresent), [], failureCount);
    return requests.filter(({ doc }) => !isPresent(doc));
  }

  async #mayFallbackSucceed(error: unknown, signal: AbortSignal): Promise<boolean> {
    // This includes a 412 for a stub, and a 401 from `validate_doc_update`, which `_bulk_docs`
    // reports for the one document.
    if (isPermanent(error)) return true;
    if (signal.aborted || retryAfterOf(error) !== undefined) return false;
    return this.#target.isResponding();
  }

  async #sendJson(docs: Doc[], upload: Upload): Promise<unknown> {
    for (const doc of docs) await inlineAttachments(doc);
    const { failedItems, fatalError } = await this.#jsonBatcher.run({
      items: docs,
      // The JSON is not kept, because it would double the batch in memory. One byte is the comma.
      sizeOf: (doc) => utf8Length(JSON.stringify(doc)) + 1,
      send: (batch, timeoutMs) => this.#postBulkDocs(batch, timeoutMs, upload),
      signal: upload.signal,
    });
    for (const { item, error } of failedItems) upload.tally.recordFailure(item, error);
    return fatalError;
  }

  async #postBulkDocs(docs: Doc[], timeoutMs: number, upload: Upload): Promise<void> {
    const target = this.#target;
    const { failureCount } = target.outages;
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
    const rejections = await this.#compressor.send({ docs, json, signal: upload.signal, post });
    const onlyWorksAsJson = (doc: Doc) =>
      upload.multipartFailures.has(doc) && !rejections.some(({ id }) => id === doc._id);
    if (docs.some(onlyWorksAsJson)) suspendMultipartUploads(target);
    upload.tally.recordUpload(docs, rejections, failureCount);
  }
}

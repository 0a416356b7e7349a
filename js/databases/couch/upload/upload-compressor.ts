// Implements the `compressUploads` option: gzips `_bulk_docs` requests, and repeats them
// uncompressed if that fails.
//
// Other requests are never compressed. A gateway that cannot read a `_revs_diff` request could
// report that nothing is missing, and those documents would never be uploaded.
import { hasStatus, inspectError, isLoginFailure } from '../../../core/errors.js';
import type { Log } from '../../../core/log.js';
import { hasErrorClass } from '../../../http/error-classes.js';
import type { Bytes } from '../../../platform/binary.js';
import { gzip } from '../../../platform/gzip.js';
import type { DiffFunction } from '../../../protocol/diff-result.js';
import { docsToLeaves } from '../../../protocol/revisions.js';
import type { BulkDocsResult, Doc } from '../../../protocol/types.js';
import { cancelledError } from '../../../util/async.js';
import type { TransferSettings } from '../../common/transfer.js';
import type { Server } from '../server/server.js';

/** A shorter body takes only a packet or two, and is not worth the requests that confirm it. */
const MIN_BODY_CHARS = 2_000;

/** Documents that are looked up before and after an upload. Few, as lookups are not compressed. */
const SAMPLE_DOCS = 5;

/**
 * How long uploads stay uncompressed after a failure that may have another cause, such as an
 * outage. It outlasts the retries of a request, so that compression cannot make them all fail.
 */
const PAUSE_MS = 60_000;

export interface BulkDocsRequest {
  docs: Doc[];
  /** The body. A compressed request never needs it as one string. */
  jsonParts: string[];
  signal: AbortSignal;
  /** Sends the body or its compressed form, and returns the results of the rejected documents. */
  post: (body: string | Bytes, headers?: Record<string, string>) => Promise<BulkDocsResult[]>;
  /** Makes the upload fail with an error that is not worth a retry. */
  endUpload: (error: unknown) => void;
}

export class UploadCompressor {
  readonly #target: Server;
  readonly #diff: DiffFunction;
  readonly #log: Log;
  readonly #isEnabled: boolean;

  constructor(target: Server, { pluginOptions, log }: TransferSettings, diff: DiffFunction) {
    this.#target = target;
    this.#diff = diff;
    this.#log = log;
    // A custom `fetch` may encrypt string bodies, and pass any other body on as plaintext.
    const { mayTransformBodies } = target.transport;
    this.#isEnabled = Boolean(pluginOptions.compressUploads) && !mayTransformBodies;
    if (pluginOptions.compressUploads && mayTransformBodies) {
      log.warn('Uploads are not compressed, because a custom fetch may transform them');
    }
  }

  /** Sends the request, compressed if possible, and returns the result of its `post`. */
  async send(request: BulkDocsRequest): Promise<BulkDocsResult[]> {
    const { jsonParts, signal, post, endUpload } = request;
    const { capabilities } = this.#target;
    const isAvailable = this.#isEnabled && !capabilities.isDisabled('compressedUpload');
    const charCount = jsonParts.reduce((sum, part) => sum + part.length, 0);
    const postUncompressed = () => post(jsonParts.join(''));
    if (!isAvailable || charCount < MIN_BODY_CHARS) return postUncompressed();
    const sampleState = await this.#lookUpSample(request).catch((error: unknown) => {
      // The lookup has used up its own tries, which each retry of the upload would repeat.
      endUpload(error);
      throw error;
    });
    // Documents that the server already has cannot show whether compression works.
    if (sampleState !== 'missing') return postUncompressed();
    try {
      return await this.#sendCompressed(request);
    } catch (error) {
      // Another request would be another failed login, or would exceed the rate limit too.
      if (signal.aborted || isLoginFailure(error) || hasStatus(error, 429)) throw error;
      // The server has read the body, so compression works.
      if (inspectError(error).name === 'missing_stub') throw error;
      if (!capabilities.isDisabled('compressedUpload')) {
        this.#log.warn('A compressed upload failed; continuing without compression', error);
        capabilities.disable('compressedUpload', PAUSE_MS);
      }
      // These call for a smaller request or a delay, which the caller's retry provides.
      if (hasErrorClass(error, 'timeout', 'throttled')) throw error;
    }
    const rejections = await postUncompressed();
    this.#log.warn('Only uncompressed uploads work. CORS or a proxy may block content-encoding');
    capabilities.disable('compressedUpload');
    return rejections;
  }

  async #sendCompressed(request: BulkDocsRequest): Promise<BulkDocsResult[]> {
    const { jsonParts, signal, post } = request;
    const body = await gzip(jsonParts);
    if (signal.aborted) throw cancelledError();
    const rejections = await post(body, { 'content-encoding': 'gzip' });
    // A response that names a document shows that the body was read. An empty list does not: it
    // means success, but is also the response if a gateway has found no documents in the body.
    if (rejections.length > 0) return rejections;
    if ((await this.#lookUpSample(request)) === 'present') return rejections;
    throw new Error('The server did not store the documents');
  }

  /** Asks the server for the last documents of the request. `missing` means at least one. */
  async #lookUpSample({
    docs,
    signal,
  }: BulkDocsRequest): Promise<'present' | 'missing' | 'unknown'> {
    const sample = docsToLeaves(docs.slice(-SAMPLE_DOCS));
    const { missing, failed } = await this.#diff(sample, signal);
    if (failed.length > 0) return 'unknown';
    return missing.isEmpty ? 'present' : 'missing';
  }
}

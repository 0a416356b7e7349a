// The `compressUploads` option: gzips `_bulk_docs` requests, and repeats them
// uncompressed if that fails.
//
// Other requests are never compressed. A gateway that cannot read a `_revs_diff` request could
// report that nothing is missing, and those documents would never be uploaded.
import { hasStatus, inspectError, isLoginFailure } from '../../core/errors.ts';
import type { Log } from '../../core/log.ts';
import type { SendUpload, UploadRequest } from '../../databases/common/write.ts';
import { serverOf } from '../../databases/open.ts';
import { hasErrorClass } from '../../http/error-classes.ts';
import type { Hooks } from '../../pipeline/hooks.ts';
import { gzip } from '../../platform/gzip.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import type { DiffFunction } from '../../protocol/diff-result.ts';
import { docsToLeaves } from '../../protocol/revisions.ts';
import type { BulkDocsResult } from '../../protocol/types.ts';
import type { AttemptView, Extension } from '../../replication/extension.ts';
import { throwIfAborted } from '../../util/async.ts';

/** A shorter body takes only a packet or two, and is not worth the requests that confirm it. */
const MIN_BODY_CHARS = 2_000;

/** Documents that are looked up before and after an upload. Few, as lookups are not compressed. */
const SAMPLE_DOCS = 5;

/**
 * How long uploads stay uncompressed after a failure that may have another cause, such as an
 * outage. It outlasts the retries of a request, so that compression cannot make them all fail.
 */
const PAUSE_MS = 60_000;

/** How long they stay so once the server is known to need that. It may be reconfigured. */
const UNSUPPORTED_MS = 600_000;

/** For each of the app's remote instances, as a value of `performance.now()`. */
const pausedUntilByInstance = new WeakMap<PouchInstance, number>();

export const compression: Extension = {
  attach: ({ context, isRetry }) => compressionHooksOf(context, { isQuiet: isRetry }),
};

/** @param options.isQuiet - Do not repeat the warning that the option has no effect. */
export function compressionHooksOf(
  { target, pluginOptions, stats, failures, log }: AttemptView['context'],
  { isQuiet = false } = {},
): Hooks {
  const server = serverOf(target);
  if (!pluginOptions.compressUploads || !server) return {};
  // A custom `fetch` may encrypt string bodies, and pass any other body on as plaintext.
  if (server.transport.mayTransformBodies) {
    if (!isQuiet) log.warn('Uploads are not compressed, because a custom fetch may transform them');
    return {};
  }
  const compressor = new UploadCompressor(
    target.pouch,
    target.createDiff({ stats, failures }),
    log,
  );
  return { wrapUpload: (send) => (request) => compressor.send(request, send) };
}

class UploadCompressor {
  readonly #target: PouchInstance;
  readonly #diff: DiffFunction;
  readonly #log: Log;

  constructor(target: PouchInstance, diff: DiffFunction, log: Log) {
    this.#target = target;
    this.#diff = diff;
    this.#log = log;
  }

  /** Sends the request, compressed if possible. */
  async send(request: UploadRequest, send: SendUpload): Promise<BulkDocsResult[]> {
    const { body, signal, abandon } = request;
    if (this.#isPaused || !Array.isArray(body)) return send(request);
    const charCount = body.reduce((sum, part) => sum + part.length, 0);
    if (charCount < MIN_BODY_CHARS) return send(request);
    const sampleState = await this.#lookUpSample(request).catch((error: unknown) => {
      // The lookup has used up its own tries, which each retry of the upload would repeat.
      abandon(error);
      throw error;
    });
    // Documents that the server already has cannot show whether compression works.
    if (sampleState !== 'missing') return send(request);
    try {
      return await this.#sendCompressed({ ...request, body: await gzip(body) }, send);
    } catch (error) {
      // Another request would be another failed login, or would exceed the rate limit too.
      if (signal.aborted || isLoginFailure(error) || hasStatus(error, 429)) throw error;
      // The server has read the body, so compression works.
      if (inspectError(error).name === 'missing_stub') throw error;
      if (!this.#isPaused) {
        this.#log.warn('A compressed upload failed; continuing without compression', error);
        this.#pause(PAUSE_MS);
      }
      // These call for a smaller request or a delay, which the caller's retry provides.
      if (hasErrorClass(error, 'timeout', 'throttled')) throw error;
    }
    const rejections = await send(request);
    this.#log.warn('Only uncompressed uploads work. CORS or a proxy may block content-encoding');
    this.#pause(UNSUPPORTED_MS);
    return rejections;
  }

  get #isPaused(): boolean {
    return performance.now() < (pausedUntilByInstance.get(this.#target) ?? 0);
  }

  #pause(durationMs: number): void {
    pausedUntilByInstance.set(this.#target, performance.now() + durationMs);
  }

  async #sendCompressed(request: UploadRequest, send: SendUpload): Promise<BulkDocsResult[]> {
    throwIfAborted(request.signal);
    const headers = { ...request.headers, 'content-encoding': 'gzip' };
    const rejections = await send({ ...request, headers });
    // A response that names a document shows that the body was read. An empty list does not: it
    // means success, but is also the response if a gateway has found no documents in the body.
    if (rejections.length > 0) return rejections;
    if ((await this.#lookUpSample(request)) === 'present') return rejections;
    throw new Error('The server did not store the documents');
  }

  /** Asks the server for the last documents of the request. `missing` means at least one. */
  async #lookUpSample({ docs, signal }: UploadRequest): Promise<'present' | 'missing' | 'unknown'> {
    const sample = docsToLeaves(docs.slice(-SAMPLE_DOCS));
    const { missing, failed } = await this.#diff(sample, signal);
    if (failed.length > 0) return 'unknown';
    return missing.isEmpty ? 'present' : 'missing';
  }
}

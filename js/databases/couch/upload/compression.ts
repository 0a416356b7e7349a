// The `compressUploads` option: gzips `_bulk_docs` requests, and repeats them uncompressed if that
// fails.
//
// Other requests are never compressed. A gateway that cannot read a `_revs_diff` request could
// report that nothing is missing, and those documents would never be uploaded.

import { hasStatus, inspectError, isLoginFailure } from '../../../core/errors.ts';
import { hasErrorClass } from '../../../http/error-classes.ts';
import type { Bytes } from '../../../platform/binary.ts';
import { gzip } from '../../../platform/gzip.ts';
import type { RevisionSet } from '../../../protocol/revision-set.ts';
import { docsToLeaves } from '../../../protocol/revisions.ts';
import type { BulkDocsResult, Doc, DocLeaves } from '../../../protocol/types.ts';
import { getString } from '../../../util/guards.ts';
import type { TransferSettings } from '../../common/write.ts';
import { FinalError } from '../failures.ts';
import type { Server } from '../server/server.ts';

/** A shorter body takes only a packet or two, and is not worth the requests that confirm it. */
const MIN_BODY_CHARS = 2_000;

/** Documents that are looked up before and after an upload. Few, as lookups are not compressed. */
const SAMPLE_DOCS = 5;

/**
 * How long uploads stay uncompressed after a failure that may have another cause, such as an
 * outage. It outlasts the retries of a request, so that compression cannot make them all fail.
 */
const PAUSE_MS = 60_000;

/** The calls that have been told that the option has no effect. */
const warnedServers = new WeakSet<Server>();

/** Sends a request once, and returns the results of the rejected documents. */
export type SendUpload = (
  body: string[] | Bytes,
  headers?: Record<string, string>,
) => Promise<BulkDocsResult[]>;

interface Upload {
  target: Server;
  docs: Doc[];
  /** The JSON as consecutive parts. */
  body: string[];
  send: SendUpload;
}

export interface CompressionOptions extends TransferSettings {
  /** Returns the leaves that the server lacks. */
  compare: (documents: DocLeaves[], signal: AbortSignal) => Promise<RevisionSet>;
  signal: AbortSignal;
}

/** Sends an upload, compressed if the app has asked for that and it works. */
export async function withCompression(
  upload: Upload,
  options: CompressionOptions,
): Promise<BulkDocsResult[]> {
  const { target, body, send } = upload;
  const { capabilities } = target;
  const { log, signal } = options;
  if (!mayCompress(upload, options)) return send(body);
  const isMissing = await lacksSample(upload, options).catch((error: unknown) => {
    // The lookup has used up its own tries, which each retry of the upload would repeat.
    if (getString(error, 'id') === undefined) throw new FinalError(error);
  });
  // Documents that the server already has cannot show whether compression works.
  if (!isMissing) return send(body);

  try {
    const rejections = await send(await gzip(body), { 'content-encoding': 'gzip' });
    // A response that names a document shows that the body was read. An empty list does not: it
    // means success, but is also the response if a gateway has found no documents in the body.
    if (rejections.length > 0 || !(await lacksSample(upload, options))) return rejections;
    throw new Error('The server did not store the documents');
  } catch (error) {
    // Another request would be another failed login, or would exceed the rate limit too.
    if (signal.aborted || isLoginFailure(error) || hasStatus(error, 429)) throw error;
    // The server has read the body, so compression works.
    if (inspectError(error).name === 'missing_stub') throw error;
    if (!capabilities.isDisabled('compression')) {
      log.warn('A compressed upload failed; continuing without compression', error);
      capabilities.disable('compression', PAUSE_MS);
    }
    // These call for a smaller request or a delay, which the engine's retry provides.
    if (hasErrorClass(error, 'timeout', 'throttled')) throw error;
  }
  const rejections = await send(body);
  log.warn('Only uncompressed uploads work. CORS or a proxy may block content-encoding');
  capabilities.disable('compression');
  return rejections;
}

function mayCompress(
  { target, body }: Upload,
  { pluginOptions, log }: CompressionOptions,
): boolean {
  if (!pluginOptions.compressUploads) return false;
  // A custom `fetch` may encrypt string bodies, and pass any other body on as plaintext.
  if (target.transport.mayTransformBodies) {
    if (!warnedServers.has(target))
      log.warn('Uploads are not compressed, because a custom fetch may transform them');
    warnedServers.add(target);
    return false;
  }
  const charCount = body.reduce((sum, part) => sum + part.length, 0);
  return charCount >= MIN_BODY_CHARS && !target.capabilities.isDisabled('compression');
}

/** Whether the server lacks any of the last documents of the request. */
async function lacksSample(
  { docs }: Upload,
  { compare, signal }: CompressionOptions,
): Promise<boolean> {
  const missing = await compare(docsToLeaves(docs.slice(-SAMPLE_DOCS)), signal);
  return !missing.isEmpty;
}

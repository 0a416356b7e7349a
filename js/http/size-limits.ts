// How much of a response is read. A broken server or proxy may send an endless one, which would
// otherwise end the process. The limits apply after HTTP's decompression, and are far above real
// responses, because a document that exceeds them can never be pulled.
import { FastSyncError } from '../core/errors.ts';
import type { Attachment } from '../protocol/types.ts';
import { getNumber } from '../util/guards.ts';
import { canonicalUrl } from '../util/url.ts';

const MIB = 1024 * 1024;

/** For what has to be in memory at once. By default, CouchDB accepts documents of up to 8 MB. */
export const MAX_BODY_BYTES = 256 * MIB;

/** For a list whose results are passed on while it arrives. That is twice V8's longest string. */
export const MAX_LIST_BYTES = 1024 * MIB;

/** For the body of an error status. A login page may embed its scripts and images. */
export const MAX_ERROR_PAGE_BYTES = 16 * MIB;

/**
 * Data may be longer than its stub says: base64 adds a third, the app's `fetch` may decode it, and
 * the stub of a file that was uploaded with gzip has the compressed length.
 */
const MAX_ATTACHMENT_GROWTH_FACTOR = 10;

/** A response has exceeded its limit. Asking again, or for less, would only waste as much again. */
export class ResponseTooLargeError extends FastSyncError {
  /** @param responseUrl - A response that the app's `fetch` has built has none. */
  constructor(responseUrl: string | undefined, maxBytes: number) {
    const url = responseUrl ? canonicalUrl(responseUrl) : undefined;
    const size = `${Math.floor(maxBytes / MIB)} MiB`;
    const message = `The response of ${url ?? 'the server'} is larger than ${size}`;
    super(message, { code: 'fast_sync_response_too_large', url });
  }
}

/** Returns the limit for a response that holds the data of these attachments. */
export function maxBytesWith(stubs: readonly Attachment[]): number {
  // A stub without a length may stand for a large file.
  const stubBytes = stubs
    .map((stub) => getNumber(stub, 'length') ?? MAX_BODY_BYTES)
    .reduce((sum, length) => sum + length, 0);
  return MAX_BODY_BYTES + stubBytes * MAX_ATTACHMENT_GROWTH_FACTOR;
}

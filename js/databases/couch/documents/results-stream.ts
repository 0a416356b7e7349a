// Reads the JSON response to a `_bulk_get` request while it arrives.
import { badShapeError } from '../../../core/errors.js';
import { parseJsonResponse, streamText } from '../../../http/body.js';
import { type AdapterInit, type HttpResponse, JSON_HEADERS } from '../../../http/types.js';
import { yieldToEventLoop } from '../../../platform/environment.js';
import { isBulkGetResult } from '../../../protocol/bulk-get-results.js';
import type { BulkGetEntry, BulkGetResult } from '../../../protocol/types.js';
import { isArrayOf } from '../../../util/guards.js';
import type { StreamedRequest } from '../streamed-request.js';

/** Consecutive results of a response. */
export interface ResultsPart {
  results: BulkGetResult[];
  byteCount: number;
  /** The response has ended without an error. */
  isLast: boolean;
}

export function bulkGetInit(
  docs: BulkGetEntry[],
  accept = 'application/json',
): Partial<AdapterInit> {
  const headers = { ...JSON_HEADERS, accept };
  return { method: 'POST', body: JSON.stringify({ docs }), settings: { headers } };
}

/**
 * Passes the results to `onPart`. A slow or truncated response has several parts.
 *
 * @throws {CutoffError} if the response exceeds the planner's limit.
 * @throws {FastSyncError} if it is invalid or incomplete.
 */
export async function streamResults(
  request: StreamedRequest,
  response: HttpResponse,
  onPart: (part: ResultsPart) => void,
): Promise<void> {
  const { context } = request;
  const onResults = (results: unknown, byteCount: number, isLast = false) => {
    request.assertActive();
    if (!isArrayOf(results, isBulkGetResult))
      throw badShapeError(context, 'the response has no valid `results`');
    onPart({ results, byteCount, isLast });
  };
  const earlyResults = { onResults, maxBytes: request.maxResponseBytes, cutsOff: true };
  const text = await request.read((onData) => streamText(response, onData, earlyResults));
  const body = parseJsonResponse(response, text, context);
  await yieldToEventLoop();
  onResults(body.error ? undefined : body.results, text.length, true);
}

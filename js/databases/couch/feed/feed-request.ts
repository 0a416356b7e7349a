// Sends one request for a server's feed, and passes on its rows while the response arrives.

import type { PagePlan } from '../../../../pkg/engine.js';
import { badShapeError, type RequestContext } from '../../../core/errors.ts';
import type { StatsCollector } from '../../../core/stats.ts';
import { CutoffError, parseJsonResponse, streamText } from '../../../http/body.ts';
import { Deadline } from '../../../http/deadline.ts';
import { ACCEPT_JSON, JSON_HEADERS } from '../../../http/types.ts';
import {
  buildChangesPath,
  buildChangesRequest,
  type ChangesOptions,
  isRawFeedRow,
} from '../../../protocol/changes.ts';
import { isSeq } from '../../../protocol/sequences.ts';
import type { RawFeedRow, Seq } from '../../../protocol/types.ts';
import { getProperty } from '../../../util/guards.ts';
import type { FeedLogin } from '../../common/feed.ts';
import type { Server } from '../server/server.ts';

/** The default heartbeat interval of PouchDB's live feeds. */
export const DEFAULT_HEARTBEAT_MS = 10_000;

/** A response that takes longer than this from its first to its last byte is not being buffered. */
const MIN_STREAMING_MS = 1_000;

export interface FeedRequest {
  plan: PagePlan;
  since: Seq;
  changesOptions: ChangesOptions;
  login?: FeedLogin | undefined;
  stats: StatsCollector;
  /** Returns how many rows are needed before the response is complete, if any. */
  getAwaitedCount: () => number | undefined;
  /** Receives rows before the response is complete. The last one has a sequence. */
  onRows: (rows: RawFeedRow[]) => void;
  signal: AbortSignal;
}

export interface FeedResponse {
  /** The parsed body, without the rows that were passed to `onRows`. */
  body: unknown;
  wasStreamed: boolean;
}

export function feedContextOf({ baseUrl }: Server): RequestContext {
  return { operation: 'Reading the changes', url: baseUrl };
}

export async function requestChanges(source: Server, request: FeedRequest): Promise<FeedResponse> {
  const { plan, signal } = request;
  const deadline = new Deadline({
    context: feedContextOf(source),
    timeoutMs: plan.timeoutMs,
    signal,
  });
  try {
    return await deadline.run(() => send(source, request, deadline));
  } catch (error) {
    if (!(error instanceof CutoffError)) throw error;
    deadline.abort();
    return { body: { results: [] }, wasStreamed: false };
  } finally {
    deadline.end();
  }
}

async function send(
  source: Server,
  request: FeedRequest,
  deadline: Deadline,
): Promise<FeedResponse> {
  const { plan, since, login, stats, getAwaitedCount, onRows } = request;
  const context = feedContextOf(source);
  const { query, body } = buildChangesRequest(withHeartbeats(request.changesOptions, plan));
  const path = buildChangesPath(query, { ...plan, since, isLongPoll: plan.kind === 'longPoll' });
  const settings = {
    operation: context.operation,
    reportedUrl: source.baseUrl,
    headers: body === undefined ? ACCEPT_JSON : JSON_HEADERS,
    deadline,
  };
  const response = await source.fetch(path, { ...(body && { method: 'POST', body }), settings });
  if (response.ok) login?.accept();

  let firstByteAt = Infinity;
  const onProgress = () => {
    firstByteAt = Math.min(firstByteAt, performance.now());
    deadline.recordData();
  };
  const text = await streamText(response, onProgress, {
    // The next request continues after the last sequence, so rows after it would be read twice.
    canEndWith: (row) => isSeq(getProperty(row, 'seq')),
    getAwaitedCount,
    maxBytes: plan.maxBytes,
    cutsOff: true,
    onResults(rows, textLength) {
      // A `fetch` that ignores the signal keeps delivering rows that have been requested again.
      if (deadline.signal.aborted) return;
      if (!rows.every(isRawFeedRow)) throw badShapeError(context, 'a row has no `changes`');
      onRows(rows);
      stats.recordBytesReceived(textLength);
    },
  });
  stats.recordBytesReceived(text.length);
  const wasStreamed = performance.now() - firstByteAt > MIN_STREAMING_MS;
  return { body: parseJsonResponse(response, text, context), wasStreamed };
}

/** While PouchDB catches up, it adds no parameter to the app's options. */
function withHeartbeats(
  options: ChangesOptions,
  { kind, serverTimeoutMs }: PagePlan,
): ChangesOptions {
  if (kind === 'builtinPage') return options;
  if (serverTimeoutMs) return { ...options, heartbeat: false, timeout: serverTimeoutMs };
  return { ...options, heartbeat: options.heartbeat ?? DEFAULT_HEARTBEAT_MS };
}

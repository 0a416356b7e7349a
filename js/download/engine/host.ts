// Implements the functions that the engine calls. src/wasm/types.d.ts documents the interface.
//
// The engine only sees the indexes and sizes of revisions. IDs and bodies stay in JavaScript,
// because another JSON parser could change large integers, lone surrogates or the order of keys.
import type { BulkGetParams, Host, ResponseLike, RevisionResult } from '../../../pkg/engine.js';
import { AttachmentBuffer } from '../attachments/buffer.js';
import type { AttachmentResolver } from '../attachments/resolver.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { readChunks, streamText } from '../../http/body.js';
import type { HttpResponse } from '../../http/types.js';
import { createTextDecoder, isBytes, type Bytes } from '../../platform/binary.js';
import { yieldToEventLoop } from '../../platform/environment.js';
import { startTimeout } from '../../platform/timers.js';
import {
  docsOf,
  isRawBulkGetResult,
  parseBulkGetResults,
  type RawBulkGetResult,
} from '../../protocol/bulk-get.js';
import type { BulkGetEntry } from '../../protocol/types.js';
import type { StatsCollector } from '../../stats.js';
import { getProperty, isArray, isRecord } from '../../util/guards.js';
import { onTrap } from './trap-guard.js';

/** The JavaScript side of one `_bulk_get` request of the engine. */
export interface EngineRequest {
  /** The entries of the request body. */
  readonly entries: BulkGetEntry[];
  /**
   * Stores the next results of the response, and returns one outcome for each revision they cover.
   *
   * @param isComplete - The results must cover all remaining revisions.
   * @throws if the results do not match the request.
   */
  storeResults(results: RawBulkGetResult[], isComplete: boolean): RevisionResult[];
}

export interface HostOptions {
  source: HttpDatabase;
  stats: StatsCollector;
  /** Not needed with a fixed query, for which the engine does not handle attachments. */
  attachments?: AttachmentResolver;
  /** The caller keeps all documents, so cutting off a large response would save no memory. */
  keepsAllResults?: boolean;
  createRequest(indexes: number[], params: BulkGetParams): EngineRequest;
}

interface HostRequest {
  request: EngineRequest;
  params: BulkGetParams;
}

export type EngineHost = Host<HostRequest, AsyncIterator<Bytes, void>, AttachmentBuffer>;

export function createHost(options: HostOptions): EngineHost {
  const { source, stats, attachments } = options;
  return {
    createRequest: (indexes, params) => ({
      request: options.createRequest(Array.from(indexes), params),
      params,
    }),

    serializeRequest: ({ request }) => JSON.stringify({ docs: request.entries }),

    async fetch(path, init, accept, onQueued) {
      const settings = {
        operation: 'Fetching documents',
        headers: { accept, 'content-type': 'application/json' },
        idleTimer: { pause: () => onQueued(true), reset: () => onQueued(false) },
        isCountedByCaller: true,
      };
      return source.fetch(path, { ...init, settings });
    },

    readText(response, { request, params }, onProgress, onResults, maxBytes) {
      // Documents whose attachments are still to be resolved cannot be delivered early.
      const allowsEarlyResults = response.status === 200 && params.attachments === 'stubs';
      const earlyResults = {
        onResults(results: unknown[]) {
          onResults(request.storeResults(parseBulkGetResults({ results }), false));
        },
        ...(request.entries.length > 1 && !options.keepsAllResults && { maxBytes, cutsOff: true }),
      };
      const httpResponse = toHttpResponse(response);
      source.outages.recordResponse(httpResponse);
      return streamText(
        httpResponse,
        (byteCount) => {
          source.outages.recordResponse(httpResponse);
          onProgress(byteCount);
        },
        allowsEarlyResults ? earlyResults : undefined,
      );
    },

    storeResults: ({ request }, body, isComplete) =>
      request.storeResults(parseBulkGetResults(body), isComplete),

    recordResponse(_isMultipart, byteCount) {
      stats.recordBytesReceived(byteCount);
    },

    logFailure(error, wasAborted) {
      if (wasAborted) source.outages.recordInterruption();
      else if (error.kind === 'network') source.outages.recordFailure();
      source.log.debug('A request of the engine failed', wasAborted ? 'it timed out' : error);
    },

    openBody: (response) => readChunks(toHttpResponse(response)),

    async readChunk(reader) {
      const next = await reader.next();
      source.outages.recordData();
      return next.done ? undefined : next.value;
    },

    decodeUtf8: (bytes) => createTextDecoder().decode(bytes),

    addAttsSince: async ({ request }) => attachments?.addAttsSince(request.entries),

    createAttachmentBuffer: (length) => new AttachmentBuffer(length),

    appendAttachmentChunk(buffer, chunk) {
      if (isBytes(chunk)) buffer.push(chunk);
    },

    async finishAttachment(stub, buffer, encoding = '') {
      if (isRecord(stub)) await attachments?.acceptPart(stub, buffer, encoding);
    },

    async resolveAttachments({ request }, body, signal, onProgress) {
      // An invalid body is reported by `storeResults`, which the engine calls next.
      const results = getProperty(body, 'results');
      const validResults = isArray(results) ? results.filter(isRawBulkGetResult) : [];
      const docs = validResults.flatMap((result) => docsOf(result.docs));
      await attachments?.resolveStubs(docs, request.entries, signal, () => onProgress(0));
    },

    yieldToEventLoop,
    setTimer,
  };
}

/** Like `setTimeout`, but a trap clears the timer, which would otherwise keep Node running. */
function setTimer(callback: () => void, delayMs: number): () => void {
  const timer = startTimeout(() => {
    removeTrapListener();
    callback();
  }, delayMs);
  const removeTrapListener = onTrap(() => clearTimeout(timer));
  return () => {
    removeTrapListener();
    clearTimeout(timer);
  };
}

/** The engine passes back the object that `fetch` returned, but declares only the part it reads. */
function toHttpResponse(response: ResponseLike): HttpResponse {
  if (!isHttpResponse(response)) throw new TypeError('fetch did not return a response');
  return response;
}

function isHttpResponse(response: ResponseLike): response is HttpResponse {
  return 'ok' in response;
}

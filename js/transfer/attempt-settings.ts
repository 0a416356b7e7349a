// Translates the options of a transfer, and what the platform allows, for the engine.

import type { AttemptSettings } from '../../pkg/engine.js';
import {
  BUILTIN_BATCH_SIZE,
  DEFAULT_STALL_TIMEOUT_MS,
  maxBufferBytesOf,
  requestedBatchSize,
} from '../core/options.ts';
import { DEFAULT_HEARTBEAT_MS } from '../databases/couch/feed/feed-request.ts';
import { isLocal } from '../databases/open.ts';
import { isMainThread, isNodeBuild } from '../platform/environment.ts';
import { buildChangesRequest, includesDocs } from '../protocol/changes.ts';
import { formatSeq } from '../protocol/sequences.ts';
import { feedOptionsOf } from './feeds.ts';
import type { TransferOptions } from './types.ts';

/** Over HTTP/1.1, browsers open this many connections to a server. Node has no limit. */
const BROWSER_CONNECTIONS = 6;

/** With its own reads, the caller has a fallback. It takes over after this many failures in a row. */
const MAX_FAILURES_WITH_FALLBACK = 3;

/** @throws if the app's filters contradict each other. */
export function settingsOf(transfer: TransferOptions): AttemptSettings {
  const { context, task, list, hints = {} } = transfer;
  const { source, target, options, pluginOptions } = context;
  const { changesOptions, since, isLive } = feedOptionsOf(transfer, transfer);
  const { heartbeat = DEFAULT_HEARTBEAT_MS, timeout } = changesOptions;
  const readsServerFeed = source.isRemote && !list;
  return {
    task,
    isSourceLocal: !source.isRemote,
    isTargetLocal: !target.isRemote || task === 'fetch',
    isLive,
    filesLast: transfer.skipsFiles ?? false,
    // Without documents, small batches would only cost requests.
    batchSize: task === 'compare' ? undefined : requestedBatchSize(options),
    batchesLimit: options.batches_limit,
    concurrency: pluginOptions.concurrency,
    connections: isNodeBuild() ? BUILTIN_BATCH_SIZE : BROWSER_CONNECTIONS,
    maxBufferBytes: maxBufferBytesOf(pluginOptions),
    stallTimeoutMs:
      (source.liveness ?? target.liveness)?.stallTimeoutMs ?? DEFAULT_STALL_TIMEOUT_MS,
    maxFailures: transfer.read && MAX_FAILURES_WITH_FALLBACK,
    isMainThread,
    hasSerialTarget: isLocal(target) && target.isSerial,
    isFiltered: readsServerFeed && buildChangesRequest(changesOptions).isFiltered,
    hasDocs: !list && includesDocs(changesOptions),
    heartbeatMs: heartbeat || undefined,
    serverTimeoutMs: timeout || undefined,
    isAtZero: formatSeq(since) === '0',
    isTargetEmpty: hints.isTargetEmpty ?? false,
    isTargetNew: Boolean(hints.isTargetEmpty || hints.targetIds),
    hasRunBefore: hints.hasRunBefore ?? false,
    isRetry: hints.isRetry ?? false,
    care: transfer.care ?? 'none',
    predecessor: transfer.predecessor ?? 'none',
  };
}

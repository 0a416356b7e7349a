// Tells the engine what a server supports as a source.

import type { SourceTraits } from '../../../../pkg/engine.js';
import { BUILTIN_BATCH_SIZE } from '../../../core/options.ts';
import { canGunzip } from '../../../platform/gzip.ts';
import { isWrapped } from '../../../pouchdb-internals/wrappers.ts';
import { averageDocBytes } from '../../../protocol/database-info.ts';
import type { DatabaseInfo } from '../../../protocol/types.ts';
import type { Server } from './server.ts';

interface FirstDownload {
  docCount: number;
  isTargetEmpty: boolean | undefined;
  /** The server is not identified, and only a response shows whether it supports multipart. */
  readsLatest: boolean | undefined;
}

/** Waits for what the first download depends on. Never rejects. */
export async function describeServer(
  server: Server,
  download: FirstDownload,
): Promise<SourceTraits> {
  const { readsLatest = false } = download;
  const [info, isCouchDB] = await Promise.all([
    waitForInfo(server, download),
    !readsLatest && (server.identity.hasCouchDBFeed || server.isCouchDB()),
  ]);
  // Multipart responses hold attachments as CouchDB stores them, which may be gzipped.
  const allowsMultipart = (isCouchDB || readsLatest) && canGunzip();
  return { ...traitsOf(server, isCouchDB, info), allowsMultipart };
}

export function traitsOf(
  { transport, pouch }: Server,
  isCouchDB: boolean,
  info: DatabaseInfo | undefined,
): SourceTraits {
  return {
    isCouchDB,
    hasOneReplica: info?.cluster?.n === 1,
    reportedDocBytes: info && averageDocBytes(info),
    allowsMultipart: false,
    streamsResponses: transport.streamsResponses,
    streamsResults: transport.streamsResponses && !isWrapped(pouch, 'bulkGet'),
    hasOpaqueFetch: transport.mayTransformBodies,
  };
}

/**
 * Returns the information with the size of the documents. If the feed was the login, or a push has
 * requested it, that arrives a round trip after the first rows, so only a backlog waits for it.
 */
async function waitForInfo(
  server: Server,
  { docCount, isTargetEmpty }: FirstDownload,
): Promise<DatabaseInfo | undefined> {
  const { identity, infoCache } = server;
  if (docCount <= BUILTIN_BATCH_SIZE && (identity.hasCouchDBFeed || !isTargetEmpty))
    return infoCache.latest;
  // The CORS preflight fits into that wait.
  if (identity.hasCouchDBFeed && isTargetEmpty && !infoCache.latest) server.prepareReads();
  return infoCache.cached();
}

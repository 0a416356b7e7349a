// Reads and writes the `_local` documents on a server, which hold checkpoints. The app's wrappers
// see the calls, as they see those of PouchDB's replicator.
import { hasStatus, inspectError } from '../../core/errors.js';
import type { Method } from '../../pouchdb-internals/members.js';
import { withWrappers } from '../../pouchdb-internals/wrappers.js';
import { skipToSortedRev } from '../../protocol/checkpoint.js';
import type { Doc, NewDoc } from '../../protocol/types.js';
import { fromCallback } from '../../util/async.js';
import { isRecord } from '../../util/guards.js';
import type { Server } from './server/server.js';

/** Sends one request, without retries. */
export async function getLocalDoc(server: Server, id: string): Promise<Doc> {
  server.assertUsable();
  const get: Method<'get'> = (...args) => {
    server.metadata.recordCheckpointId(args[0]);
    return server.adapter.get(...args);
  };
  return withWrappers(server.pouch, 'get', get)(id).catch(rethrowWithCode);
}

/** Does not retry a failed request. */
export async function putLocalDoc(server: Server, localDoc: NewDoc): Promise<void> {
  const put: Method<'put'> = (doc) => putInTextOrder(server, doc);
  await withWrappers(server.pouch, 'put', put)(localDoc).catch(rethrowWithCode);
}

/** Writes a `_local` document so that a cluster prefers it to a replica's older copy. */
async function putInTextOrder(server: Server, doc: NewDoc): Promise<unknown> {
  const sortedRev = skipToSortedRev(doc._rev);
  if (sortedRev === undefined || !(await server.isCouchDB())) return sendPut(server, doc);
  try {
    return await sendPut(server, { ...doc, _rev: sortedRev });
  } catch (error) {
    // CouchDB 1 and some gateways only accept the stored revision.
    if (hasStatus(error, 409)) return sendPut(server, doc);
    throw error;
  }
}

function sendPut(server: Server, doc: NewDoc): Promise<unknown> {
  return fromCallback((callback) => {
    server.assertUsable();
    if (!server.adapter._put) throw new TypeError('The adapter has no _put method');
    server.adapter._put({ ...doc }, {}, callback);
  });
}

/** Adds the plugin's error code to an error that PouchDB's adapter has created from a response. */
function rethrowWithCode(error: unknown): never {
  const { status, code } = inspectError(error);
  if (status && !code && isRecord(error)) error.code = 'fast_sync_status';
  throw error;
}

// A server on the planned route. The plugin sends the requests itself, in place of the methods of
// PouchDB's HTTP adapter. This class adds diffs and checkpoints to the connection.
import { hasStatus, inspectError } from '../../core/errors.ts';
import type { Method } from '../../pouchdb-internals/members.ts';
import { withWrappers } from '../../pouchdb-internals/wrappers.ts';
import { skipToSortedRev } from '../../protocol/checkpoint.ts';
import { parseRevsDiff } from '../../protocol/diff-result.ts';
import type { Doc, NewDoc, RevsDiff, RevsDiffRequest } from '../../protocol/types.ts';
import { fromCallback } from '../../util/async.ts';
import { isRecord } from '../../util/guards.ts';
import type { RepeatOptions } from '../database.ts';
import type { PlannedRequest } from './planned-request.ts';
import { sendWithRepeats } from './repeat.ts';
import { Server } from './server/server.ts';
import { fetchLeaves } from './upload/upload-stubs.ts';

const COMPARING = 'Comparing revisions';

export class CouchDatabase extends Server {
  override withRepeats<T>(request: () => Promise<T>, options: RepeatOptions): Promise<T> {
    return sendWithRepeats(this, request, options);
  }

  /**
   * See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
   *
   * @throws {FastSyncError} if it fails, or the response is not about the requested documents.
   */
  async revsDiff(
    request: RevsDiffRequest,
    _signal?: AbortSignal,
    planned?: PlannedRequest,
  ): Promise<RevsDiff> {
    if (Object.keys(request).length === 0) return {};
    const body = JSON.stringify(request);
    const response = await (planned ?? this).postJson('_revs_diff', body, { operation: COMPARING });
    return parseRevsDiff(response, request, { operation: COMPARING, url: this.baseUrl });
  }

  override readCurrent(ids: string[]): Promise<Doc[]> {
    return fetchLeaves(ids, this);
  }

  async probeQuorum(docs: NewDoc[]): Promise<void> {
    await this.postJson('_bulk_docs', JSON.stringify({ docs }), {
      operation: 'Checking the write quorum',
    });
  }

  // Checkpoints

  /** Sends one request, without retries. */
  async getCheckpoint(id: string): Promise<Doc> {
    this.assertUsable();
    const get: Method<'get'> = (...args) => {
      this.metadata.recordCheckpointId(args[0]);
      return this.adapter.get(...args);
    };
    return withWrappers(this.pouch, 'get', get)(id).catch(rethrowWithCode);
  }

  /** Does not retry a failed request. */
  async putCheckpoint(checkpoint: NewDoc): Promise<void> {
    const put: Method<'put'> = (doc) => this.#putInTextOrder(doc);
    await withWrappers(this.pouch, 'put', put)(checkpoint).catch(rethrowWithCode);
  }

  /** Writes a `_local` document so that a cluster prefers it to a replica's older copy. */
  async #putInTextOrder(doc: NewDoc): Promise<unknown> {
    const sortedRev = skipToSortedRev(doc._rev);
    if (sortedRev === undefined || !(await this.isCouchDB())) return this.#sendPut(doc);
    try {
      return await this.#sendPut({ ...doc, _rev: sortedRev });
    } catch (error) {
      // CouchDB 1 and some gateways only accept the stored revision.
      if (hasStatus(error, 409)) return this.#sendPut(doc);
      throw error;
    }
  }

  #sendPut(doc: NewDoc): Promise<unknown> {
    return fromCallback((callback) => {
      this.assertUsable();
      if (!this.adapter._put) throw new TypeError('The adapter has no _put method');
      this.adapter._put({ ...doc }, {}, callback);
    });
  }
}

/** Adds the plugin's error code to an error that PouchDB's adapter has created from a response. */
function rethrowWithCode(error: unknown): never {
  const { status, code } = inspectError(error);
  if (status && !code && isRecord(error)) error.code = 'fast_sync_status';
  throw error;
}

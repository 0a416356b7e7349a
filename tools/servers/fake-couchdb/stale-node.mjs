// A cluster node whose replica of a database has stopped receiving the writes of the other nodes.
// The behavior is that of CouchDB 3.3.1, which tests/cluster runs against.

import { CouchError } from './errors.mjs';

/** @import { Database } from './database.mjs' */
/** @import { FakeResponse, Request } from './http.mjs' */
/** @import { LogEntry } from './request-log.mjs' */

/**
 * What the node answers from its own replica.
 *
 * - `lagging`: `_revs_diff`, and reads with `r=1`. Other requests wait for a quorum.
 * - `restarted`: also `_local` documents, which are not repaired between replicas.
 * - `cutOff`: every read. It stores `_local` documents alone, and responds with 202 to writes,
 *   except to those with `new_edits: false`.
 *
 * @typedef {'lagging' | 'restarted' | 'cutOff'} Staleness
 */

/** @type {Staleness[]} */
export const STALENESS_KINDS = ['lagging', 'restarted', 'cutOff'];

/**
 * Assign an instance to `database.staleNode`, and `null` once it has caught up. Unlike in a real
 * cluster, the changes feed is always current, and documents reach the other nodes at once.
 */
export class StaleNode {
  #database;
  #replica;
  #staleness;
  #receives;

  /**
   * @param {Database} database Its current state is that of the replica.
   * @param {Staleness} staleness
   * @param {(entry: LogEntry) => boolean} [receives] The load balancer. By default, the node gets
   *   every request.
   */
  constructor(database, staleness, receives = () => true) {
    this.#database = database;
    this.#replica = database.copy();
    // Otherwise the replica could store a revision that never reaches the other nodes.
    this.#replica.isShardBusy = (id) => Boolean(database.isShardBusy?.(id));
    this.#staleness = staleness;
    this.#receives = receives;
  }

  /**
   * @param {Request} request
   * @param {LogEntry} entry
   * @param {(database: Database) => FakeResponse} route Handles the request in a database.
   */
  handle(request, entry, route) {
    const endpoint = request.segments[1];
    if (!endpoint || endpoint === '_changes' || !this.#receives(entry))
      return route(this.#database);
    const isWrite = request.method === 'PUT' || endpoint === '_bulk_docs';
    if (isWrite && this.#staleness === 'cutOff') return this.#writeAlone(request, entry, route);
    return route(!isWrite && this.#readsReplica(request) ? this.#replica : this.#database);
  }

  /** @param {Request} request */
  #readsReplica({ segments: [, endpoint], query }) {
    if (this.#staleness === 'cutOff' || endpoint === '_revs_diff' || query.r === '1') return true;
    return this.#staleness === 'restarted' && endpoint === '_local';
  }

  /**
   * @param {Request} request
   * @param {LogEntry} entry
   * @param {(database: Database) => FakeResponse} route
   */
  #writeAlone(request, entry, route) {
    const isReplicated = request.query.new_edits === 'false' || entry.bodyJSON?.new_edits === false;
    if (!isReplicated) return { ...route(this.#replica), status: 202 };
    const response = route(this.#database);
    try {
      route(this.#replica);
    } catch (error) {
      // The replica may have an older validation function.
      if (!(error instanceof CouchError)) throw error;
    }
    return response;
  }
}

// Remembers which optimized requests a server does not support, so that not every replication has
// to find out again. Entries expire, because the server may be upgraded or a proxy reconfigured.
import { isCouchDBSeq } from '../../protocol/sequences.js';
import type { Seq } from '../../protocol/types.js';

/**
 * How long a feature is avoided after the server has rejected it. One failed request in ten minutes
 * is cheap.
 */
const UNSUPPORTED_FEATURE_TTL_MS = 600_000;

/** `ownFeed` is disabled if a wrapper of `db.changes` changes its options. */
export type Feature =
  'ownFeed' | 'largePages' | 'optionalInfo' | 'attachmentLookup' | 'compressedUpload';

export class Capabilities {
  /** Times are values of `performance.now()`. */
  readonly #disabledUntil = new Map<Feature, number>();
  #hasServedBulkGet = false;
  #hasCouchDBFeed = false;

  /**
   * Whether `_bulk_get` has succeeded once. From then on, PouchDB rejects if it fails, instead of
   * sending a GET for each document (`supportsBulkGetMap` in pouchdb-adapter-http).
   */
  get hasServedBulkGet(): boolean {
    return this.#hasServedBulkGet;
  }

  recordBulkGet(): void {
    this.#hasServedBulkGet = true;
  }

  /**
   * Whether a feed that was read before the server could be identified looks like CouchDB's. That is
   * enough to choose a read, which has a fallback.
   */
  get hasCouchDBFeed(): boolean {
    return this.#hasCouchDBFeed;
  }

  recordLoginSeq(seq: Seq): void {
    this.#hasCouchDBFeed = isCouchDBSeq(seq);
  }

  isDisabled(feature: Feature): boolean {
    return performance.now() < (this.#disabledUntil.get(feature) ?? 0);
  }

  disable(feature: Feature, durationMs = UNSUPPORTED_FEATURE_TTL_MS): void {
    this.#disabledUntil.set(feature, performance.now() + durationMs);
  }
}

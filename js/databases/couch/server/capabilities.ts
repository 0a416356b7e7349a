// Remembers which optimized requests a server does not support, so that not every replication has
// to find out again. Entries expire, because the server may be upgraded or a proxy reconfigured.
//
// This only covers what depends on the app's code or on the contents of documents. The engine
// remembers the failures of its own choices (src/link.rs).
import type { PouchInstance } from '../../../pouchdb-internals/members.ts';

/**
 * How long a feature is avoided after the server has rejected it. One failed request in ten minutes
 * is cheap.
 */
const UNSUPPORTED_FEATURE_TTL_MS = 600_000;

/** `ownFeed` is disabled if a wrapper of `db.changes` changes its options. */
export type Feature = 'ownFeed' | 'compression' | 'optionalInfo' | 'attachmentLookup';

const capabilitiesByInstance = new WeakMap<PouchInstance, Capabilities>();

/** All replications through one of the app's instances share the result. */
export function capabilitiesOf(pouch: PouchInstance): Capabilities {
  const capabilities = capabilitiesByInstance.get(pouch) ?? new Capabilities();
  capabilitiesByInstance.set(pouch, capabilities);
  return capabilities;
}

export class Capabilities {
  /** Times are values of `performance.now()`. */
  readonly #disabledUntil = new Map<Feature, number>();
  #hasServedBulkGet = false;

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

  isDisabled(feature: Feature): boolean {
    return performance.now() < (this.#disabledUntil.get(feature) ?? 0);
  }

  disable(feature: Feature, durationMs = UNSUPPORTED_FEATURE_TTL_MS): void {
    this.#disabledUntil.set(feature, performance.now() + durationMs);
  }
}

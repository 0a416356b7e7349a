// Keeps the plugin's listeners on a PouchDB instance from causing a MaxListenersExceededWarning.
//
// Each replication and each call of `db.changes()` listens for `destroyed`, and an emitter warns
// about more than ten listeners. So the limit is raised while the plugin uses the instance.
import type { EventEmitter } from './members.ts';

/** A live feed listens for `destroyed`, and so does the query that it runs after each write. */
export const LISTENERS_PER_FEED = 2;

/** One sync needs no more listeners than PouchDB's own, so it leaves the instance unchanged. */
const LISTENERS_OF_ONE_SYNC = 6;

interface RaisedLimit {
  /** The limit that the app has chosen, or the default. */
  original: number;
  current: number;
  reservedCount: number;
}

const raisedLimits = new WeakMap<EventEmitter, RaisedLimit>();

/**
 * Raises the limit of `emitter` for `count` listeners.
 *
 * @returns A function that ends the reservation. The limit is restored when the last one ends,
 *   because PouchDB removes some listeners later than it is asked to.
 */
export function reserveListeners(emitter: EventEmitter, count: number): () => void {
  const actual = emitter.getMaxListeners?.();
  // 0 means that there is no limit.
  if (!actual) return () => {};
  const limit = raisedLimits.get(emitter) ?? {
    original: actual,
    current: actual,
    reservedCount: 0,
  };
  raisedLimits.set(emitter, limit);
  // The app has set another limit in the meantime.
  if (actual !== limit.current) limit.original = actual;
  limit.reservedCount += count;
  const needed =
    limit.reservedCount > LISTENERS_OF_ONE_SYNC ? limit.original + limit.reservedCount : 0;
  limit.current = Math.max(actual, needed);
  if (limit.current > actual) emitter.setMaxListeners?.(limit.current);

  let isReserved = true;
  return () => {
    if (!isReserved) return;
    isReserved = false;
    limit.reservedCount -= count;
    if (limit.reservedCount > 0) return;
    raisedLimits.delete(emitter);
    const isRaised =
      limit.current > limit.original && emitter.getMaxListeners?.() === limit.current;
    if (isRaised) emitter.setMaxListeners?.(limit.original);
  };
}

// Limits the number of long polls to one server.
//
// Over HTTP/1.1, a browser opens at most six connections to a server for all tabs of a site, and
// each long poll occupies one. Six live replications would block every other request. So only a few
// readers get a slot, and the others poll at intervals. HTTP/2 and Node have no such limit.
import { globals, isNodeBuild } from '../../../platform/environment.js';
import { getString } from '../../../util/guards.js';
import { holdLock } from '../../../util/web-locks.js';

/** Half of the browser's connections. The others remain for documents and for the app. */
const MAX_LONG_POLLS = 3;

/** The poll interval of a reader without a slot, which bounds how late it sees a change. */
const MIN_POLL_INTERVAL_MS = 4_000;

/**
 * Lengthens the interval if many readers poll, so that a server gets about three polls a second.
 */
const POLL_SPACING_MS = 330;

/** The names of the slots that this page holds. */
const heldSlots = new Set<string>();

const pollingReaders = new Set<object>();

/**
 * Tries to reserve a connection for a long poll. If that fails, `reader` is counted as polling
 * until it calls this again, or calls {@link stopPolling}.
 *
 * @returns A function that releases the slot, or `undefined` if all slots are in use.
 */
export async function tryAcquireSlot(
  reader: object,
  origin: string,
): Promise<(() => void) | undefined> {
  stopPolling(reader);
  if (isNodeBuild() || isMultiplexed(origin)) return () => {};
  for (let index = 0; index < MAX_LONG_POLLS; index++) {
    const release = await tryAcquireNamedSlot(`pouchdb-fast-sync ${index} ${origin}`);
    if (release) return release;
  }
  pollingReaders.add(reader);
  return undefined;
}

export function stopPolling(reader: object): void {
  pollingReaders.delete(reader);
}

/** Returns the delay until the next poll. Jitter separates readers that started together. */
export function nextPollDelayMs(): number {
  const intervalMs = Math.max(MIN_POLL_INTERVAL_MS, pollingReaders.size * POLL_SPACING_MS);
  return intervalMs * (0.75 + Math.random() / 4);
}

/** Detects HTTP/2 and later. For another origin, this requires the `Timing-Allow-Origin` header. */
function isMultiplexed(origin: string): boolean {
  const resources = globals.performance?.getEntriesByType?.('resource') ?? [];
  return resources.some((resource) => {
    const protocol = getString(resource, 'nextHopProtocol') ?? '';
    return /^h[23]/.test(protocol) && resource.name.startsWith(`${origin}/`);
  });
}

/** A Web Lock shows other tabs that the slot is taken. */
async function tryAcquireNamedSlot(name: string): Promise<(() => void) | undefined> {
  if (heldSlots.has(name)) return undefined;
  heldSlots.add(name);
  const controller = new AbortController();
  const release = () => {
    heldSlots.delete(name);
    controller.abort();
  };
  if (await holdLock(name, { ifAvailable: true }, controller)) return release;
  release();
  return undefined;
}

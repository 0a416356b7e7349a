// Limits the number of long polls to one server.
//
// Over HTTP/1.1, a browser opens at most six connections to a server for all tabs of a site, and
// each long poll occupies one. Six live replications would block every other request. So only a few
// readers get a slot, and the others poll at intervals. HTTP/2 and Node have no such limit.
//
// The remaining connection may be taken for minutes, by an upload that shows no progress. Requests
// that are queued behind it would time out, so they interrupt some of the long polls first.
import { globals, isNodeBuild } from '../platform/environment.ts';
import { startTimeout } from '../platform/timers.ts';
import { onAbort } from '../util/async.ts';
import { getString } from '../util/guards.ts';
import { originOf } from '../util/url.ts';
import { holdLock } from '../util/web-locks.ts';
import type { Send } from './types.ts';

/** All but one of the browser's connections. */
const MAX_LONG_POLLS = 5;

/** These slots are never revoked, so a queued request can get half of the connections. */
const PERMANENT_SLOTS = 3;

/** Slots are revoked after this share of `stallTimeout`, which leaves time for the response. */
const QUEUE_WAIT_SHARE = 0.5;

/** Limits that wait if the app has raised `stallTimeout`. */
const MAX_QUEUE_WAIT_MS = 10_000;

/** The poll interval of a reader without a slot, which bounds how late it sees a change. */
const MIN_POLL_INTERVAL_MS = 4_000;

/**
 * Lengthens the interval if many readers poll, so that a server gets about three polls a second.
 */
const POLL_SPACING_MS = 330;

/** The slots that this page holds, by their names. */
const heldSlots = new Map<string, AbortController>();

const pollingReaders = new Set<object>();

/**
 * Tries to reserve a connection for a long poll. If that fails, `reader` is counted as polling
 * until it calls this again, or calls {@link stopPolling}.
 *
 * @returns `undefined` if all slots are in use. Abort the controller to release the slot. If other
 *   code aborts it, the slot is revoked, and the long poll has to end.
 */
export async function tryAcquireSlot(
  reader: object,
  origin: string,
): Promise<AbortController | undefined> {
  stopPolling(reader);
  if (isNodeBuild() || isMultiplexed(origin)) return new AbortController();
  for (let index = 0; index < MAX_LONG_POLLS; index++) {
    const slot = await tryAcquireNamedSlot(slotName(origin, index));
    if (slot) return slot;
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

/**
 * Revokes slots if a request waits long for its response, because the browser may have queued it.
 * The long polls that replace the interrupted ones are queued behind it.
 */
export function withSlotRevocation(send: Send, stallTimeoutMs: number): Send {
  if (isNodeBuild()) return send;
  const delayMs = Math.min(stallTimeoutMs * QUEUE_WAIT_SHARE, MAX_QUEUE_WAIT_MS);
  return (url, init) => {
    if (url.includes('feed=longpoll')) return send(url, init);
    const timer = startTimeout(() => void revokeSlots(originOf(url)), delayMs);
    return send(url, init).finally(() => clearTimeout(timer));
  };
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
async function tryAcquireNamedSlot(name: string): Promise<AbortController | undefined> {
  if (heldSlots.has(name)) return undefined;
  const slot = new AbortController();
  heldSlots.set(name, slot);
  onAbort(slot.signal, () => heldSlots.delete(name));
  if (await holdLock(name, { ifAvailable: true }, slot)) return slot;
  slot.abort();
  return undefined;
}

/** Stealing a lock revokes the slot in another tab. Never rejects. */
async function revokeSlots(origin: string): Promise<void> {
  for (let index = PERMANENT_SLOTS; index < MAX_LONG_POLLS; index++) {
    const name = slotName(origin, index);
    const stolenLock = new AbortController();
    heldSlots.get(name)?.abort();
    await holdLock(name, { steal: true }, stolenLock);
    stolenLock.abort();
  }
}

function slotName(origin: string, index: number): string {
  return `pouchdb-fast-sync ${index} ${origin}`;
}

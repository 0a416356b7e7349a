// Reports browser events after which a waiting replication should retry at once: the network has
// changed, the page has become visible, or the device has woken from sleep. Node has no such
// events.
import { globals, isNodeBuild } from './environment.ts';
import { captureZone, startInterval } from './timers.ts';

/** Interval of the timer that detects sleep. Long enough not to affect battery life. */
const SLEEP_CHECK_INTERVAL_MS = 30_000;

/**
 * A longer gap between two checks means that the device was asleep. Browsers delay the timers of a
 * hidden page by up to a minute, which must not count.
 */
const MIN_SLEEP_MS = 100_000;

export interface ConnectivityChange {
  /** Connections that were open before the change are probably dead. */
  isNewNetwork: boolean;
}

type ConnectivityListener = (change: ConnectivityChange) => void;

const listeners = new Set<ConnectivityListener>();
let stopMonitoring: (() => void) | undefined;

/**
 * Adds a listener for connectivity changes, and returns a function that removes it. The listener
 * runs in the current zone.
 */
export function onConnectivityChange(listener: ConnectivityListener): () => void {
  // An Electron window has these events with either build of PouchDB.
  if ((isNodeBuild() && !globals.document) || !globals.addEventListener) return () => {};
  stopMonitoring ??= startMonitoring();
  const runInZone = captureZone();
  const boundListener: ConnectivityListener = (change) => runInZone(() => listener(change));
  listeners.add(boundListener);
  return () => {
    listeners.delete(boundListener);
    if (listeners.size > 0) return;
    stopMonitoring?.();
    stopMonitoring = undefined;
  };
}

function emit(change: ConnectivityChange): void {
  for (const listener of Array.from(listeners)) listener(change);
}

function startMonitoring(): () => void {
  const { document } = globals;
  const onOnline = () => emit({ isNewNetwork: true });
  const onOffline = () => emit({ isNewNetwork: false });
  const onVisibilityChange = () => {
    if (!document?.hidden) emit({ isNewNetwork: false });
  };
  globalThis.addEventListener('online', onOnline);
  globalThis.addEventListener('offline', onOffline);
  document?.addEventListener('visibilitychange', onVisibilityChange);

  let checkedAt = Date.now();
  const sleepCheck = startInterval(() => {
    const gapMs = Date.now() - checkedAt;
    checkedAt = Date.now();
    if (gapMs > MIN_SLEEP_MS) emit({ isNewNetwork: true });
  }, SLEEP_CHECK_INTERVAL_MS);

  return () => {
    globalThis.removeEventListener('online', onOnline);
    globalThis.removeEventListener('offline', onOffline);
    document?.removeEventListener('visibilitychange', onVisibilityChange);
    clearInterval(sleepCheck);
  };
}

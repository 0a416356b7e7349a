// Holds Web Locks, which all tabs and workers of an origin share.
// See https://www.w3.org/TR/web-locks/
import { globals } from '../platform/environment.ts';
import { onAbort, sleep } from './async.ts';

/** A lock that stays taken for this long is stolen, because its holder may be frozen. */
const MAX_LOCK_WAIT_MS = 5_000;

/**
 * Requests a lock, and holds it until `controller` aborts or the tab is closed. The controller is
 * aborted if another tab steals the lock.
 *
 * @returns False if `options.ifAvailable` is set and the lock is taken. Without Web Locks, which
 *   need a secure context and an origin that is not opaque, every request succeeds.
 */
export function holdLock(
  name: string,
  options: LockOptions,
  controller = new AbortController(),
): Promise<boolean> {
  const locks = globals.navigator?.locks;
  if (!locks) return Promise.resolve(true);
  return new Promise((resolve) => {
    let isHeld = false;
    const hold = (lock: Lock | null) => {
      isHeld = lock !== null;
      resolve(isHeld);
      return lock && new Promise<void>((release) => onAbort(controller.signal, release));
    };
    const onStolenOrDenied = () => (isHeld ? controller.abort() : resolve(true));
    locks.request(name, options, hold).catch(onStolenOrDenied);
  });
}

/** Runs `task` while holding a lock. The lock may be stolen, so `task` must be safe without it. */
export async function withLock<T>(
  name: string,
  mode: LockMode,
  task: () => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const timeout = sleep(MAX_LOCK_WAIT_MS, controller.signal);
  const isAcquired = await Promise.race([holdLock(name, { mode }, controller), timeout]);
  if (!isAcquired) await holdLock(name, { steal: true }, controller);
  try {
    return await task();
  } finally {
    controller.abort();
  }
}

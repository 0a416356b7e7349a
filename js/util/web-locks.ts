// Holds Web Locks, which all tabs and workers of an origin share.
// See https://www.w3.org/TR/web-locks/
import { globals } from '../platform/environment.js';
import { onAbort } from './async.js';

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

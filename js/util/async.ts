// Abort signals and abortable waits.
//
// React Native lacks `AbortSignal.any`, `signal.reason` and `signal.throwIfAborted`, so the plugin
// uses these helpers instead.
import { allowManyListeners } from '../platform/environment.ts';
import { startTimeout, type Timer } from '../platform/timers.ts';

/** Creates a controller whose signal can have any number of listeners without a warning in Node. */
export function createAbortController(): AbortController {
  const controller = new AbortController();
  allowManyListeners(controller.signal);
  return controller;
}

/**
 * Calls `listener` when `signal` aborts, or immediately if it already has.
 *
 * @returns A function that removes the listener.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  if (signal.aborted) listener();
  else signal.addEventListener('abort', listener);
  return () => signal.removeEventListener('abort', listener);
}

/** Creates a controller that also aborts when `parent` does. Aborting it leaves `parent` alone. */
export function createChildController(parent: AbortSignal): AbortController {
  const controller = createAbortController();
  const unlink = onAbort(parent, () => controller.abort());
  onAbort(controller.signal, unlink);
  return controller;
}

class CancelledError extends Error {}

/** The error of an operation that was aborted. PouchDB's replicator uses the same message. */
export function cancelledError(): Error {
  return new CancelledError('cancelled');
}

export function isCancelled(error: unknown): boolean {
  return error instanceof CancelledError;
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw cancelledError();
}

/** Resolves after `delayMs`, or as soon as `signal` aborts. Never rejects. */
export function sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Notifier().wait(signal, delayMs);
}

/**
 * Waits for work that cannot be aborted, but only for `graceMs` once `signal` has aborted. After
 * that, it calls `onExpiry` and rejects.
 */
export function withGracePeriod<T>(
  work: Promise<T>,
  { signal, graceMs, onExpiry }: { signal: AbortSignal; graceMs: number; onExpiry: () => void },
): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined;
    const expire = () => {
      onExpiry();
      reject(cancelledError());
    };
    const removeListener = onAbort(signal, () => {
      timer = startTimeout(expire, graceMs);
    });
    void work.then(resolve, reject).finally(() => {
      removeListener();
      clearTimeout(timer);
    });
  });
}

/** Lets tasks wait until another task reports a change, like a condition variable. */
export class Notifier {
  readonly #waiters = new Set<() => void>();

  /** Resolves at the next {@link notifyAll}, after `timeoutMs`, or when `signal` aborts. */
  wait(signal: AbortSignal | undefined, timeoutMs?: number): Promise<void> {
    if (signal?.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const finish = () => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', finish);
        this.#waiters.delete(finish);
        resolve();
      };
      const timer = timeoutMs === undefined ? undefined : startTimeout(finish, timeoutMs);
      signal?.addEventListener('abort', finish);
      this.#waiters.add(finish);
    });
  }

  notifyAll(): void {
    for (const finish of Array.from(this.#waiters)) finish();
  }
}

export interface Deferred<T> {
  readonly promise: Promise<T>;
  readonly resolve: (value: T) => void;
}

/** A promise with its `resolve` function. Older browsers have no `Promise.withResolvers`. */
export function createDeferred<T = void>(): Deferred<T> {
  let resolve: (value: T) => void = () => {};
  const promise = new Promise<T>((resolvePromise) => {
    resolve = resolvePromise;
  });
  return { promise, resolve };
}

/**
 * Marks a promise as handled and returns it. For work that starts early and is awaited later: the
 * error still reaches the code that awaits it, but is not reported as unhandled in the meantime.
 */
export function awaitLater<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {});
  return promise;
}

/**
 * Resolves when `promise` settles, whatever its outcome. Older Hermes has no `Promise.allSettled`.
 */
export function whenSettled(promise: Promise<unknown> | undefined): Promise<void> {
  const ignoreOutcome = () => {};
  return Promise.resolve(promise).then(ignoreOutcome, ignoreOutcome);
}

/** Calls a function that takes a Node-style callback, and returns a promise of its result. */
export function fromCallback<T>(
  call: (callback: (error: unknown, result?: T) => void) => void,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    call((error, result) => {
      const hasFailed = Boolean(error);
      if (hasFailed) reject(error);
      else resolve(result);
    });
  });
}

/** Settles like `promise`, or resolves with `undefined` after `timeoutMs` or once the signal aborts. */
export function resolveWithin<T>(
  promise: Promise<T>,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<T | undefined> {
  const timer = signal ? createChildController(signal) : createAbortController();
  const timeout = sleep(timeoutMs, timer.signal).then(() => undefined);
  return Promise.race([promise, timeout]).finally(() => timer.abort());
}

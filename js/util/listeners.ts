/** A listener of the app. Its parameters are not known statically. */
export type Listener = (...args: never[]) => unknown;

/**
 * Calls one of the app's listeners. If it throws, the error is printed to the console, and affects
 * neither the caller nor other listeners.
 */
export function callListener(listener: Listener, thisArg: unknown, args: unknown[]): void {
  try {
    Reflect.apply(listener, thisArg, args);
  } catch (error) {
    console.error('pouchdb-fast-sync: a listener threw', error);
  }
}

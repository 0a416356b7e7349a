/**
 * Calls one of the app's listeners. An error is logged, and affects neither the caller nor other listeners.
 * @param {Function} listener
 * @param {unknown} receiver the value of `this`
 * @param {unknown[]} args
 */
export function callListener(listener, receiver, args) {
  try {
    listener.apply(receiver, args);
  } catch (error) {
    console.error('pouchdb-fast-sync: a listener threw', error);
  }
}

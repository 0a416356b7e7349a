// Keeps track of what the tests are waiting for, so that a test that times out can name it. See
// name-pending-waits.mjs. The waits have no timers, which would advance the virtual clock.
//
// Pages import this module too, so it must not import Node's.

/**
 * For each wait that has not ended, the error with which its test fails if it times out. A polling
 * wait stops once its error is removed.
 *
 * @type {Set<Error>}
 */
export const pendingWaits = new Set();

/**
 * @template T
 * @param {string} description What is awaited, such as `the first upload`.
 * @param {(throwIfTimedOut: () => void) => PromiseLike<T>} wait
 * @returns {Promise<T>}
 */
export async function trackWait(description, wait) {
  const error = new Error(`The test timed out while waiting for ${description}`);
  pendingWaits.add(error);
  try {
    return await wait(() => {
      if (!pendingWaits.has(error)) throw error;
    });
  } finally {
    pendingWaits.delete(error);
  }
}

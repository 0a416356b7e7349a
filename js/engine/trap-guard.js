// A trap stops the WebAssembly in the middle of what it was doing: nothing of it is of use
// any more, to nobody. Whoever waits for it is told, and it is never called again.

/** The engine is gone. */
export class Trap extends Error {
  name = 'Trap';
}

/** @type {Set<(trap: Trap) => void>} */
const told = new Set();
/** @type {Trap | undefined} */
let trap;

/** @param {any} cause what was thrown */
function trapped(cause) {
  if (trap) return;
  trap = new Trap(`the engine trapped: ${cause?.message ?? cause}`);
  for (const tell of told) tell(trap);
  told.clear();
}

export function hasTrapped() {
  return trap !== undefined;
}

/**
 * @param {(trap: Trap) => void} tell
 * @returns {() => void} not any more
 */
export function whenTrapped(tell) {
  if (trap) tell(trap);
  else told.add(tell);
  return () => told.delete(tell);
}

/** Whatever the glue expects: a number, a list that it looks into, or something that is left out. */
const NOTHING = 0;

/**
 * The exports of the engine, none of which throws. Promises, timers and the collector of
 * garbage call them too, where nobody could catch.
 * @param {WebAssembly.Exports} exports
 */
export function guarded(exports) {
  let depth = 0;
  const guard =
    (/** @type {Function} */ call) =>
    (/** @type {any[]} */ ...args) => {
      // What the engine itself called must not return to it.
      if (trap && depth > 0) throw trap;
      if (trap) return NOTHING;
      depth += 1;
      try {
        return call(...args);
      } catch (error) {
        trapped(error);
        if (depth > 1) throw error;
        return NOTHING;
      } finally {
        depth -= 1;
      }
    };
  const own = Object.entries(exports).map(([name, value]) => [
    name,
    typeof value === 'function' ? guard(value) : value,
  ]);
  return Object.fromEntries(own);
}

/**
 * What the engine promises, which it never keeps once it has trapped.
 * @template T
 * @param {() => Promise<T>} call
 * @returns {Promise<T>}
 */
export function untilTrapped(call) {
  return new Promise((resolve, reject) => {
    const forget = whenTrapped(reject);
    Promise.resolve(call()).then(resolve, reject).finally(forget);
  });
}

// Catches WebAssembly traps, such as a Rust panic or running out of memory.
//
// After a trap, the instance's memory may be in any state, so it is never called again. Every
// replication that uses it restarts from its checkpoint, and continues without the engine.

type TrapListener = (error: Error) => void;

/** What an export returns after a trap. wasm-bindgen's glue accepts it in place of any result. */
const RESULT_AFTER_TRAP = 0;

const listeners = new Set<TrapListener>();
let trapError: Error | undefined;

/** The number of calls into the instance that are on the stack. */
let callDepth = 0;

export function hasTrapped(): boolean {
  return trapError !== undefined;
}

/**
 * Calls `listener` when the engine traps, or immediately if it already has.
 *
 * @returns A function that removes the listener.
 */
export function onTrap(listener: TrapListener): () => void {
  if (trapError) listener(trapError);
  else listeners.add(listener);
  return () => listeners.delete(listener);
}

/**
 * Wraps the functions of an instance so that they report a trap instead of throwing. The build
 * inserts this into wasm-bindgen's glue, which also calls them from promise callbacks, timers and
 * finalizers, where an exception could not be caught.
 */
export function guardExports(exports: WebAssembly.Exports): Record<string, unknown> {
  const guardedExports: Record<string, unknown> = { ...exports };
  for (const [name, value] of Object.entries(exports)) {
    if (typeof value !== 'function') continue;
    guardedExports[name] = (...args: unknown[]) =>
      callGuarded(() => Reflect.apply(value, undefined, args));
  }
  return guardedExports;
}

function callGuarded(call: () => unknown): unknown {
  // A nested call has WebAssembly frames below it. They must be unwound, not returned to.
  const isNested = callDepth > 0;
  if (trapError) {
    if (isNested) throw trapError;
    return RESULT_AFTER_TRAP;
  }
  callDepth += 1;
  try {
    return call();
  } catch (error) {
    trapError ??= new Error(`the engine trapped: ${String(error)}`);
    if (isNested) throw error;
    return RESULT_AFTER_TRAP;
  } finally {
    callDepth -= 1;
    // Listeners may call the instance, which throws as long as it is on the stack.
    if (!isNested) reportTrap();
  }
}

function reportTrap(): void {
  if (!trapError) return;
  for (const listener of listeners) listener(trapError);
  listeners.clear();
}

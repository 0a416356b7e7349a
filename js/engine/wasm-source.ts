// Holds the `wasm` option of `fastSync.with()` until the engine is loaded.
import type { WasmSource } from '../public-types.ts';

let wasmSource: WasmSource | undefined;

/** There is only one WebAssembly instance, so the first value applies to all replications. */
export function setWasmSource(source: WasmSource | undefined): void {
  wasmSource ??= source;
}

export function getWasmSource(): WasmSource | undefined {
  return wasmSource;
}

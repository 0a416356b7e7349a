// Loads the engine's JavaScript and WebAssembly when they are first needed.
import type { WasmSource } from '../public-types.js';

type EngineModule = typeof import('./engine-entry.js');

let wasmSource: WasmSource | undefined;

/** Sets the `wasm` option. There is only one instance, so the first value applies everywhere. */
export function setWasmSource(source: WasmSource | undefined): void {
  wasmSource ??= source;
}

/** Loads the engine's JavaScript, without compiling the WebAssembly. */
export function importEngine(): Promise<EngineModule> {
  return import('./engine-entry.js');
}

/** @throws if the code cannot be loaded, or WebAssembly is blocked. */
export async function loadEngine(): Promise<EngineModule> {
  const engine = await importEngine();
  await engine.instantiateEngine(wasmSource);
  return engine;
}

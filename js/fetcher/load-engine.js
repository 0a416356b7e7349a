// Loads and compiles the engine when it is first needed, once.

/**
 * What `fastSync.with({ wasm })` brought: bytes, a URL or a compiled module.
 * @type {{ wasm: any }}
 */
export const given = { wasm: undefined };

/** Its JavaScript alone. */
export const engineCode = () => import('./wasm-fetcher.js');

/** @throws where WebAssembly is refused */
export async function loadEngine() {
  const engine = await engineCode();
  await engine.ready(given.wasm);
  return engine;
}

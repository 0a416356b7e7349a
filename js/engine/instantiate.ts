// Compiles and instantiates the WebAssembly module, once per process or page.
import init, { initSync } from '../../pkg/engine.js';
import { isNodeBuild } from '../platform/environment.js';
import type { WasmSource } from '../public-types.js';
import { hasTrapped } from './trap-guard.js';

let instantiation: Promise<unknown> | undefined;

/**
 * @param source - Defaults to the bytes that are embedded in the package.
 * @throws if WebAssembly is blocked, the source is invalid, or the engine has trapped.
 */
export async function instantiateEngine(source?: WasmSource): Promise<void> {
  instantiation ??= instantiate(source);
  if (hasTrapped()) throw new Error('the engine trapped earlier');
  await instantiation;
}

async function instantiate(appSource: WasmSource | undefined): Promise<unknown> {
  const source = appSource ?? (await loadEmbeddedBytes());
  if (!source) throw new TypeError('fastSync: the slim build needs fastSync.with({ wasm })');
  // `init` refers to `Response`, which makes Node load its whole implementation of `fetch`.
  if (isNodeBuild() && source instanceof WebAssembly.Module) return initSync({ module: source });
  if (isNodeBuild() && isBufferView(source)) {
    return initSync({ module: await WebAssembly.compile(source) });
  }
  return init({ module_or_path: source });
}

/** The bytes are a chunk of their own, so that the first requests need not wait for them. */
async function loadEmbeddedBytes(): Promise<BufferSource | undefined> {
  const { bytes } = await import('../../pkg/engine-bytes.js');
  return bytes();
}

function isBufferView(source: WasmSource): source is ArrayBufferView<ArrayBuffer> {
  return ArrayBuffer.isView(source);
}

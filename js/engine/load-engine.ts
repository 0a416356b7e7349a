// Loads, compiles and instantiates the WebAssembly module, once per process or page. This is the
// only module that imports the engine's code, and the React Native build replaces it.
import type { Engine } from '../../pkg/engine.js';
import { decodeBase64, isBytes } from '../platform/binary.js';
import { isNodeBuild } from '../platform/environment.js';
import { gunzip } from '../platform/gzip.js';
import type { WasmSource } from '../public-types.js';
import { hasTrapped } from './trap-guard.js';
import { getWasmSource } from './wasm-source.js';

export type EngineClass = typeof Engine;

let instantiation: Promise<unknown> | undefined;

/** @throws if the code cannot be loaded, WebAssembly is blocked, or the engine has trapped. */
export async function loadEngine(): Promise<EngineClass> {
  const bindings = await importBindings();
  instantiation ??= instantiate(bindings);
  if (hasTrapped()) throw new Error('the engine trapped earlier');
  await instantiation;
  return bindings.Engine;
}

/** The bindings are a chunk of their own, because evaluating them fails without `TextDecoder`. */
function importBindings() {
  return import('../../pkg/engine.js');
}

async function instantiate(bindings: Awaited<ReturnType<typeof importBindings>>): Promise<unknown> {
  const { default: init, initSync } = bindings;
  const source = getWasmSource() ?? (await loadEmbeddedBytes());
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
  const { gzippedBase64 } = await import('../../pkg/engine-bytes.js');
  if (gzippedBase64 === undefined) return undefined;
  const wasm = await gunzip(decodeBase64(gzippedBase64));
  return isBytes(wasm) ? wasm : new Uint8Array(await wasm.arrayBuffer());
}

function isBufferView(source: WasmSource): source is ArrayBufferView<ArrayBuffer> {
  return ArrayBuffer.isView(source);
}

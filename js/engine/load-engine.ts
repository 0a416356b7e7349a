// Loads, compiles and instantiates the WebAssembly module, once per process or page. This is the
// only module that imports the engine's code, and the React Native build replaces it.
import type { Bindings, Engine } from '../../pkg/engine.js';
import { base64ToBytes, getTextCodecs } from '../platform/binary.js';
import { isNodeBuild } from '../platform/environment.js';
import { gunzip } from '../platform/gzip.js';
import type { WasmSource } from '../public-types.js';
import { guardExports, hasTrapped } from './trap-guard.js';
import { getWasmSource } from './wasm-source.js';

export type EngineClass = typeof Engine;

type EngineCode = typeof import('./engine-code.js');

let engineClass: Promise<EngineClass> | undefined;

/** The result of `engineClass`, once it has one. */
let loadedClass: EngineClass | undefined;

/** Returns the engine if it can be used without waiting. */
export function getLoadedEngine(): EngineClass | undefined {
  return hasTrapped() ? undefined : loadedClass;
}

/** @throws if the code cannot be loaded, WebAssembly is blocked, or the engine has trapped. */
export async function loadEngine(): Promise<EngineClass> {
  const code = await import('./engine-code.js');
  engineClass ??= createEngineClass(code);
  if (hasTrapped()) throw new Error('the engine trapped earlier');
  loadedClass = await engineClass;
  return loadedClass;
}

async function createEngineClass(code: EngineCode): Promise<EngineClass> {
  const textCodecs = getTextCodecs();
  if (!textCodecs) throw new Error('there is no TextDecoder');
  const bindings = code.createBindings({ guardExports, ...textCodecs });
  await instantiate(bindings, getWasmSource() ?? (await decodeEmbeddedBytes(code)));
  return bindings.Engine;
}

async function instantiate({ init, initSync }: Bindings, source: WasmSource): Promise<unknown> {
  const module = isBufferView(source) ? await WebAssembly.compile(source) : source;
  // `init` refers to `Response`, which makes Node load its whole implementation of `fetch`.
  if (isNodeBuild() && module instanceof WebAssembly.Module) {
    try {
      return initSync({ module });
    } catch {
      // Before Chromium 115, a page's main thread refuses to instantiate more than 4 kB
      // synchronously, and an Electron window may run PouchDB's Node build. Any other error occurs
      // again below.
    }
  }
  return init({ module_or_path: module });
}

async function decodeEmbeddedBytes({ gzippedBase64 }: EngineCode): Promise<BufferSource> {
  if (gzippedBase64 === undefined) {
    throw new TypeError('fastSync: the slim build needs fastSync.with({ wasm })');
  }
  return gunzip(base64ToBytes(gzippedBase64));
}

function isBufferView(source: WasmSource): source is ArrayBufferView<ArrayBuffer> {
  return ArrayBuffer.isView(source);
}

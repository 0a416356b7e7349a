// Compiles and instantiates the WebAssembly module, once per process or page. This is the only
// module that imports the engine's code, and the React Native build replaces it.
import { type Bindings, createBindings } from '../../pkg/engine.js';
import { gzippedBase64 } from '../../pkg/engine-bytes.js';
import { messageOf } from '../core/errors.ts';
import { Log } from '../core/log.ts';
import { base64ToBytes, getTextCodecs } from '../platform/binary.ts';
import { hasWebAssembly, isNodeBuild } from '../platform/environment.ts';
import { gunzip } from '../platform/gzip.ts';
import type { WasmSource } from '../public-types.ts';
import { resolveWithin } from '../util/async.ts';
import { isString } from '../util/guards.ts';
import { guardExports, hasTrapped } from './trap-guard.ts';
import { getWasmSource } from './wasm-source.ts';

/** How long to wait for a `wasm` URL. At 20 kB/s, the gzipped file takes less than half of this. */
const MAX_DOWNLOAD_WAIT_MS = 5_000;

/** Only the message tells a blocked module from an invalid one. Firefox uses the abbreviation. */
const CSP_ERROR_PATTERN = /Content.Security.Policy|\bCSP\b/i;

let loading: Promise<Bindings> | undefined;

/** Also set by a download that ends after `loading` has timed out. */
let loaded: Bindings | undefined;

/** Returns the engine if it can be used without waiting. */
export function getLoadedEngine(): Bindings | undefined {
  return hasTrapped() ? undefined : loaded;
}

/**
 * Returns the engine. The first call compiles it, which takes a few milliseconds.
 *
 * @param log - That of the first call gets the warning about a Content-Security-Policy.
 * @throws if WebAssembly is missing or blocked, the `wasm` option is invalid, its URL fails or has
 *   not loaded in time, or the engine has trapped.
 */
export async function loadEngine(log = new Log()): Promise<Bindings> {
  loading ??= loadOnce(log);
  const engine = loaded ?? (await loading);
  if (hasTrapped()) throw new Error('the engine trapped earlier');
  return engine;
}

async function loadOnce(log: Log): Promise<Bindings> {
  if (!hasWebAssembly) throw new Error('there is no WebAssembly');
  const source = getWasmSource() ?? (await decodeEmbeddedBytes());
  const starting = startEngine(source, log);
  const isUrl = isString(source) || source instanceof URL;
  const engine = await (isUrl ? resolveWithin(starting, MAX_DOWNLOAD_WAIT_MS) : starting);
  if (!engine) throw new Error('the engine is still being downloaded');
  return engine;
}

async function startEngine(source: WasmSource, log: Log): Promise<Bindings> {
  const textCodecs = getTextCodecs();
  if (!textCodecs) throw new Error('there is no TextDecoder');
  const bindings = createBindings({ guardExports, ...textCodecs });
  try {
    await instantiate(bindings, source);
  } catch (error) {
    if (!CSP_ERROR_PATTERN.test(messageOf(error))) throw error;
    log.warnAboutSetup(
      "The Content-Security-Policy blocks WebAssembly, so the sync uses PouchDB's own requests, " +
        "which are slower. Add 'wasm-unsafe-eval' to script-src.",
    );
    throw new Error('the Content-Security-Policy blocks WebAssembly', { cause: error });
  }
  loaded = bindings;
  return loaded;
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

async function decodeEmbeddedBytes(): Promise<BufferSource> {
  if (gzippedBase64 === undefined) {
    throw new TypeError('fastSync: the slim build needs fastSync.with({ wasm })');
  }
  return gunzip(base64ToBytes(gzippedBase64));
}

function isBufferView(source: WasmSource): source is ArrayBufferView<ArrayBuffer> {
  return ArrayBuffer.isView(source);
}

// Detects the runtime: Node, a page, a worker or React Native.
//
// Node's globals are read from `globalThis`, and its modules are never imported by name. Otherwise
// bundlers would add polyfills for them to browser builds.

/** The global object, typed so that every platform-specific member has to be checked. */
export const globals: Partial<typeof globalThis> = globalThis;

/** `browser` is set by the `process` polyfill of browserify and webpack. */
const nodeProcess: (Partial<NodeJS.Process> & { browser?: boolean }) | undefined = globals.process;

const hasNode = Boolean(nodeProcess?.versions?.node) && !nodeProcess?.browser;

/** False in React Native and in iOS Lockdown Mode. A page's CSP can still block compilation. */
export const hasWebAssembly = typeof WebAssembly === 'object';

/** Whether this code runs on a page's main thread, where long tasks block rendering and input. */
export const isMainThread =
  typeof globals.document === 'object' && typeof MessageChannel === 'function';

export const isBun = Boolean(nodeProcess?.versions?.['bun']);

/** The start of a message about a runtime for which {@link isSupportedRuntime} is false. */
export const UNSUPPORTED_RUNTIME = 'This browser or runtime is too old for the plugin';

/** False in the browsers before those of scripts/lib/oldest-browsers.mjs. */
export function isSupportedRuntime(): boolean {
  return typeof Object.hasOwn === 'function';
}

/** @throws unless {@link isSupportedRuntime} is true. */
export function assertSupportedRuntime(caller: string): void {
  if (!isSupportedRuntime()) throw new Error(`${caller}: ${UNSUPPORTED_RUNTIME}`);
}

let usesNodeBuild = hasNode && !globals.document;

/**
 * Whether PouchDB's Node build is in use. That build stores attachments as `Buffer`s, and has its
 * own `fetch` with a cookie jar. The result is a guess until {@link detectPouchBuild} is called.
 */
export function isNodeBuild(): boolean {
  return usesNodeBuild;
}

/**
 * Determines the build from PouchDB's HTTP adapter. Nothing else shows it: jsdom has a `document`
 * but runs the Node build, an Electron window can run either, and both can use IndexedDB.
 *
 * @param adapterHeaders - Headers that the adapter has created. The Node build uses the class of
 *   node-fetch, which adds the method `raw`.
 */
export function detectPouchBuild(adapterHeaders: object): void {
  usesNodeBuild = hasNode && 'raw' in adapterHeaders;
}

interface NodeModules {
  crypto: typeof import('node:crypto');
  events: typeof import('node:events');
  http: typeof import('node:http');
  https: typeof import('node:https');
  util: typeof import('node:util');
  zlib: typeof import('node:zlib');
}

/** Returns a built-in module of Node, or `undefined` on other platforms and before Node 20.16. */
export function getNodeModule<Name extends keyof NodeModules>(
  name: Name,
): NodeModules[Name] | undefined;
export function getNodeModule(name: string): object | undefined {
  return usesNodeBuild ? nodeProcess?.getBuiltinModule?.(name) : undefined;
}

/** Turns off Node's leak warning, which is printed once a signal has more than ten listeners. */
export function allowManyListeners(signal: AbortSignal): void {
  // `setMaxListeners` throws for jsdom's signals, which have no limit anyway.
  if (!globals.document) getNodeModule('events')?.setMaxListeners(0, signal);
}

/** Prevents a timer from keeping a Node process alive. Does nothing on other platforms. */
export function unrefTimer(timer: number | { unref?(): unknown }): void {
  if (typeof timer === 'object') timer.unref?.();
}

/**
 * On a page's main thread, continues in a new task so that the browser can handle input. Uses a
 * message because browsers throttle `setTimeout` in background tabs.
 */
export async function yieldToEventLoop(): Promise<void> {
  if (!isMainThread) return;
  const { port1, port2 } = new MessageChannel();
  await new Promise((resolve) => {
    port1.onmessage = resolve;
    port2.postMessage(null);
  });
  port1.close();
}

/**
 * Asks the browser to connect while the local database is being opened. CORS preflights have no
 * credentials, and use a connection of their own. No request is sent.
 */
export function preconnect(url: string): void {
  if (!isMainThread) return;
  addPreconnectHint(url, 'use-credentials');
  if (!url.startsWith(`${globals.origin}/`)) addPreconnectHint(url, 'anonymous');
}

function addPreconnectHint(url: string, crossOrigin: 'use-credentials' | 'anonymous'): void {
  const link = document.createElement('link');
  link.rel = 'preconnect';
  link.crossOrigin = crossOrigin;
  link.href = url;
  document.head?.append(link);
  link.remove();
}

// Recognizes a global `fetch` that is not the platform's own, and responses that it has rebuilt.
//
// Such a function has only ever seen PouchDB's requests. Capacitor's turns binary bodies into text,
// and an app's may encrypt JSON bodies and pass all others on.
import { globals } from '../platform/environment.ts';
import type { HttpResponse } from './types.ts';

/**
 * Whether the global `fetch` is implemented in JavaScript, or shadowed by another function. Sentry
 * and zone.js make their wrappers show the source text of the function that they observe, so they
 * count as that function. So does whatwg-fetch, which marks itself as a polyfill.
 */
export function isGlobalFetchReplaced(): boolean {
  const { fetch: globalFetch } = globals;
  const isPolyfill = globalFetch !== undefined && Reflect.get(globalFetch, 'polyfill') === true;
  if (!isPolyfill && !isNativeFunction(globalFetch, 'fetch')) return true;
  // PouchDB calls whatever has this name: a script may have declared it, or a bundler injected it.
  return fetch !== globalFetch;
}

/** Whether a function has created the response, instead of passing on that of the platform. */
export function isRebuiltResponse(response: HttpResponse): boolean {
  // The constructor sets neither the URL nor the type (Fetch Standard, section 5.5). Capacitor adds
  // the URL afterwards. A polyfill of `Response` never sets the type.
  if (!response.url) return true;
  return response.type === 'default' && isNativeFunction(globals.Response, 'Response');
}

function isNativeFunction(value: unknown, name: string): boolean {
  // A bound function or a `Proxy` shows `[native code]` too. It has no name there, except for a
  // bound function in Safari.
  if (typeof value !== 'function' || value.name.startsWith('bound ')) return false;
  const source = Function.prototype.toString.call(value).replace(/\s+/g, ' ');
  return source === `function ${name}() { [native code] }`;
}

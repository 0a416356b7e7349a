// The loaded engine, and what it has learned about each database. That lives as long as the app's
// PouchDB instance, so all replications through that instance share it.

import type { Bindings, Link } from '../../pkg/engine.js';
import { RestartRequiredError } from '../core/restarts.ts';
import type { NativeFetch } from '../http/types.ts';
import { getLoadedEngine } from './load-engine.ts';

/** A link refers to nothing in JavaScript, so the garbage collector frees it with its instance. */
const links = new WeakMap<object, Link>();

/** @throws {RestartRequiredError} if the engine has trapped. */
export function requireEngine(): Bindings {
  const engine = getLoadedEngine();
  if (!engine) throw new RestartRequiredError('routeUnusable', 'the engine has trapped');
  return engine;
}

/** @throws like {@link requireEngine}. */
export function linkOf(pouch: object): Link {
  const link = links.get(pouch) ?? new (requireEngine().Link)();
  links.set(pouch, link);
  return link;
}

/** Some runtimes stop following a signal once its `Request` is garbage collected. */
const requestsBySignal = new WeakMap<AbortSignal, Request>();

/** Calls the global `fetch` through web-sys. */
export const fetchWithEngine: NativeFetch = async (url, { method, body, signal }, headers) => {
  const request = requireEngine().buildRequest(url, method === 'POST', headers, body, signal);
  requestsBySignal.set(signal, request);
  return requireEngine().sendRequest(globalThis, request);
};

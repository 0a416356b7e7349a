// A second instance of PouchDB's HTTP adapter that sends its requests through the plugin's client.
//
// URLs, credentials, headers and error objects have to match those of PouchDB exactly. Instead of
// reimplementing them, the adapter's constructor is run again, on an object derived from the app's
// instance. The app's instance is not modified.
import type { AdapterInit, Fetch, HttpResponse } from '../../http/types.ts';
import type { HttpOrigin } from '../../pouchdb-internals/builtin-code.ts';
import { isPouchInstance, type PouchInstance } from '../../pouchdb-internals/members.ts';
import { whenSettled } from '../../util/async.ts';
import { originOf } from '../../util/url.ts';

export type AdapterFetch = (url: string, init: AdapterInit) => Promise<HttpResponse>;

/** What the adapter sends with every request. */
export interface Endpoint {
  /** The URL of the database, with a trailing slash and without credentials. */
  baseUrl: string;
  /** The headers that the adapter adds, such as `Authorization`. */
  headers: Headers;
}

/** Returns the headers that the adapter adds whatever the request, including the credentials. */
export function adapterHeadersOf({ headers }: Endpoint): [string, string][] {
  return Array.from(headers).filter(([name]) => !/^(accept|content-type)$/i.test(name));
}

/**
 * Returns an instance like `db` that never creates the database.
 *
 * @param fetch - Receives its requests. Defaults to the adapter's own `fetch`.
 */
export function createPrivateAdapter(
  db: PouchInstance,
  { adapter, options }: Omit<HttpOrigin, 'setup'>,
  fetch?: AdapterFetch,
): PouchInstance {
  // The adapter assigns its methods to this object. It gets its own properties first, because an
  // inherited setter, such as those of Vue 2, would change `db`.
  const ownProperties = Object.getOwnPropertyDescriptors({ ...db });
  const instance: unknown = Object.create(db, ownProperties);
  if (!isPouchInstance(instance)) throw new TypeError('fastSync: expected a PouchDB instance');
  adapter.call(instance, { ...options, fetch, skip_setup: true }, () => {});
  return instance;
}

/**
 * Returns the `fetch` that the adapter uses by default, for URLs with the origin of `baseUrl`. In
 * Node it holds the session cookies. `PouchDB.fetch` has other cookies if the adapter comes with
 * its own copy of pouchdb-fetch.
 */
export function createDefaultFetch(
  db: PouchInstance,
  { adapter }: HttpOrigin,
  baseUrl: string,
): Fetch {
  const server = originOf(baseUrl);
  // Without credentials, headers or a path prefix, the adapter leaves each request as it is.
  const instance = createPrivateAdapter(db, { adapter, options: { name: `${server}/db` } });
  return (url, init) => {
    if (!instance.fetch) throw new TypeError('The adapter has no fetch method');
    return instance.fetch(url.slice(server.length), init);
  };
}

/** Returns an instance that sends the same requests as `db`, and reports each response. */
export function createObservedAdapter(
  db: PouchInstance,
  origin: HttpOrigin,
  onResponse: (response: HttpResponse) => void,
): PouchInstance {
  let { fetch } = origin.options;
  return createPrivateAdapter(db, origin, async (url, init) => {
    fetch ??= createDefaultFetch(db, origin, url);
    const response = await fetch(url, init);
    onResponse(response);
    return response;
  });
}

/**
 * Finds the adapter's URL and headers by intercepting a request. Nothing is sent, and only
 * PouchDB's own code runs.
 *
 * @returns `undefined` if the adapter cannot build a request, for example with an invalid header.
 */
export function resolveEndpoint(
  db: PouchInstance,
  origin: HttpOrigin,
): Promise<Endpoint | undefined> {
  return new Promise((resolve) => {
    const intercept: AdapterFetch = (baseUrl, { headers }) => {
      resolve({ baseUrl, headers });
      // This never settles, because zone.js would report a rejection as unhandled.
      return new Promise(() => {});
    };
    const request = createPrivateAdapter(db, origin, intercept).fetch?.('', {});
    void whenSettled(request).then(() => resolve(undefined));
  });
}

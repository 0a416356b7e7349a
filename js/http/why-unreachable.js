// Why did a request fail? A browser does not tell its page. One to three small requests find it out.
//
// If a server answers 401 to a request that may carry stored credentials, the browser can ask the person for a password.
// So such a request is sent only after the server has accepted the same one without them.

/** How long (ms) all requests together may take. */
const LIMIT_MS = 15_000;

/** @typedef {{ code: 'fast_sync_cors' | 'fast_sync_blocked' | 'fast_sync_network', message: string }} Reason */

/**
 * @param {string} url without a password
 * @param {{ headers?: Record<string, string> | [string, string][], signal?: AbortSignal }} [options] `headers` of the request that failed
 * @returns {Promise<Reason | null>} null if nothing is wrong now, and outside of browsers
 */
export async function whyUnreachable(url, { headers, signal } = {}) {
  const { location, origin: page } = globalThis;
  if (!location || signal?.aborted) return null;
  const { origin } = new URL(url);
  const stop = new AbortController();
  const onAbort = () => stop.abort();
  const timer = setTimeout(onAbort, LIMIT_MS);
  signal?.addEventListener('abort', onAbort);
  let isRefused = false;
  const onRefused = (/** @type {any} */ { blockedURI }) => {
    isRefused ||= blockedURI.startsWith(origin);
  };
  globalThis.addEventListener('securitypolicyviolation', onRefused);
  const ask = (/** @type {RequestInit} */ init) =>
    fetch(url, { credentials: 'omit', cache: 'no-store', signal: stop.signal, ...init }).catch(
      () => null,
    );
  try {
    // Succeeds whenever there is a response, even if the page may not read it.
    if (!(await ask({ mode: 'no-cors' }))) {
      // The event comes after the failure.
      await new Promise((resolve) => setTimeout(resolve));
      return isRefused
        ? blocked(
            `The Content-Security-Policy of this page blocks ${origin}. Add it to connect-src.`,
          )
        : noResponse(new URL(url));
    }
    if (origin === page) return null;
    const response = await ask({ headers });
    const isReadable =
      response && (response.status === 401 || (await ask({ headers, credentials: 'include' })));
    return isReadable || stop.signal.aborted
      ? null
      : { code: 'fast_sync_cors', message: corsAdvice(origin, page) };
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', onAbort);
    globalThis.removeEventListener('securitypolicyviolation', onRefused);
  }
}

/** @param {URL} url @returns {Reason} */
function noResponse({ origin, protocol, hostname }) {
  const { location, navigator } = globalThis;
  if (navigator.onLine === false)
    return { code: 'fast_sync_network', message: 'This device is offline.' };
  if (
    location.protocol === 'https:' &&
    protocol === 'http:' &&
    !/^(localhost$|127\.|\[::1\])/.test(hostname)
  ) {
    return blocked(
      `This page was loaded over https, so the browser does not let it connect to ${origin}, which uses http.`,
    );
  }
  return {
    code: 'fast_sync_network',
    message: `${origin} cannot be reached. Is the server running, and is the address correct?`,
  };
}

/** @param {string} message @returns {Reason} */
function blocked(message) {
  return { code: 'fast_sync_blocked', message };
}

/** @param {string} origin of the server @param {string} page its origin, which is "null" for a file */
function corsAdvice(origin, page) {
  return (
    `${origin} responds, but its CORS settings do not let this page read the response. In CouchDB, set enable_cors = true in [chttpd], ` +
    `and in [cors] set origins = ${page === 'null' ? '*' : page}, credentials = true and headers = accept, authorization, content-type, origin, referer.`
  );
}

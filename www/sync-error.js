// Finds out why a sync failed, after the database had passed the page's check.
import { whyUnreachable } from '../js/http/why-unreachable.ts';
import { createHeaders, REQUEST_TIMEOUT_MS } from './database-check.js';

/** How Chromium, Firefox and Safari report a request whose response the page does not get. */
const FAILED_FETCH_PATTERN = /failed to fetch|network ?error|load failed/i;

/**
 * Explains why a sync failed, as a phrase without a final period.
 *
 * @param {Error & { status?: number }} error
 * @param {string} url
 * @param {import('./database-check.js').Auth | undefined} auth
 * @param {AbortSignal} signal
 */
export async function explainSyncError({ status, message }, url, auth, signal) {
  if (status === 401 || status === 403) {
    return `the server denied access during the sync (${status}): ${message}`;
  }
  if (status === 404) return 'the database no longer exists (404)';
  if (status >= 502 && status <= 504) return `the server or its proxy responded with ${status}`;
  if (FAILED_FETCH_PATTERN.test(message)) {
    return explainFailedFetch(url, createHeaders(auth), signal);
  }
  // PouchDB parses every response as JSON, and then reports only the parser's error.
  if (/\bJSON\b/.test(message)) return 'a response was not JSON, like the error page of a proxy';
  if (/quota/i.test(message)) return 'the browser has no storage left for this page';
  return message.replace(/\.$/, '');
}

/**
 * @param {string} url
 * @param {Record<string, string>} headers
 * @param {AbortSignal} signal
 */
async function explainFailedFetch(url, headers, signal) {
  const cause = await whyUnreachable(url, { headers, signal });
  // The check has shown that the CORS settings allow the same request.
  if (cause?.code === 'fast_sync_cors') {
    return 'the server’s responses can no longer be read, as when a proxy sends an error such as 502';
  }
  if (cause) return 'the connection to the server was lost';
  for (const method of ['POST', 'PUT']) {
    if (await isMethodBlocked(method, url, headers, signal)) {
      return `the CORS settings or a proxy block ${method} requests. In CouchDB, add ${method} to methods in [cors]`;
    }
  }
  return 'a request was interrupted, or a proxy responded to it with an error such as 502';
}

/**
 * Sends a request that cannot write anything. Any response, even an error, shows that the method
 * is allowed.
 *
 * @param {string} method
 * @param {string} url
 * @param {Record<string, string>} headers
 * @param {AbortSignal} signal
 */
async function isMethodBlocked(method, url, headers, signal) {
  try {
    await fetch(`${url.replace(/\/$/, '')}/_revs_diff`, {
      method,
      headers,
      body: '{}',
      credentials: 'omit',
      signal: AbortSignal.any([signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]),
    });
    return false;
  } catch (error) {
    return error instanceof TypeError;
  }
}

// Finds out why a page cannot reach a server. Browsers report an outage, a CORS error and a CSP
// violation the same way, but a few small requests can distinguish them.
import { globals } from '../platform/environment.ts';
import { startTimeout } from '../platform/timers.ts';
import type { UnreachableReason, WhyUnreachableOptions } from '../public-types.ts';
import { onAbort, sleep } from '../util/async.ts';
import { isGlobalFetchReplaced } from './replaced-fetch.ts';

/** The limit for all requests together. It bounds how long an error report can be delayed. */
const TIMEOUT_MS = 15_000;

/** Sends one request to the server, and returns `undefined` if it fails. */
type Probe = (init: RequestInit) => Promise<Response | undefined>;

/** Returns a response if the check succeeds. */
type Check = (probe: Probe) => Promise<Response | undefined>;

interface Checks {
  /** Whether the server responds. In `no-cors` mode, the page need not be allowed to read that. */
  connect: Check;
  /** Whether the page may read the server's responses. */
  read: Check;
  /** Whether the page may read the response to a request that needs no CORS preflight. */
  readWithoutPreflight?: Check;
}

/**
 * Implements the public function of the same name, which index.ts documents.
 *
 * If a server returns 401 for a request that may carry stored credentials, the browser can show a
 * login dialog. Such a request is therefore only sent after the same one without them was accepted.
 */
export function whyUnreachable(
  url: string,
  { headers, signal }: WhyUnreachableOptions = {},
): Promise<UnreachableReason | null> {
  return diagnose(url, signal, {
    async connect(probe) {
      const response = headers && (await probe({ headers, credentials: 'omit' }));
      return response ?? probe({ mode: 'no-cors', credentials: 'omit' });
    },
    async read(probe) {
      // PouchDB sends this header even with GET, so the CORS settings have to allow it.
      const allHeaders = new Headers(headers);
      allHeaders.set('content-type', 'application/json');
      const response = await probe({ headers: allHeaders, credentials: 'omit' });
      if (!response || response.status === 401) return response;
      return probe({ headers: allHeaders, credentials: 'include' });
    },
    readWithoutPreflight: (probe) => probe({ credentials: 'omit' }),
  });
}

/**
 * Like {@link whyUnreachable}, for a replication. Every request has all of its credentials, because
 * any other would be a failed login. Where that rules out `no-cors`, a CORS error is reported as an
 * outage.
 */
export function diagnoseWithCredentials(
  url: string,
  headers: [string, string][],
  signal: AbortSignal,
): Promise<UnreachableReason | null> {
  const mode = headers.length > 0 || mayLoseCredentialsWithoutCors() ? 'cors' : 'no-cors';
  return diagnose(url, signal, {
    connect: (probe) => probe({ mode, headers, credentials: 'include' }),
    read: (probe) => probe({ headers, credentials: 'include' }),
  });
}

/**
 * A `no-cors` request drops the headers that a wrapper of `fetch` or a service worker adds, and
 * with `Cross-Origin-Embedder-Policy: credentialless` also its cookies.
 */
function mayLoseCredentialsWithoutCors(): boolean {
  if (isGlobalFetchReplaced() || globalThis.crossOriginIsolated) return true;
  try {
    return Boolean(navigator.serviceWorker.controller);
  } catch {
    // Insecure pages and sandboxed frames have no service workers.
    return false;
  }
}

async function diagnose(
  url: string,
  signal: AbortSignal | undefined,
  { connect, read, readWithoutPreflight }: Checks,
): Promise<UnreachableReason | null> {
  if (!globals.location || signal?.aborted) return null;
  const serverUrl = new URL(url);
  const controller = new AbortController();
  const timer = startTimeout(() => controller.abort(), TIMEOUT_MS);
  const unlink = signal && onAbort(signal, () => controller.abort());
  const defaults: RequestInit = { cache: 'no-store', signal: controller.signal };
  const probe: Probe = (init) => fetch(url, { ...defaults, ...init }).catch(() => undefined);
  try {
    const connectionProblem = await checkConnection(serverUrl, () => connect(probe));
    if (connectionProblem) return connectionProblem;
    if (serverUrl.origin === globalThis.origin) return null;
    if (await read(probe)) return null;
    const response = await readWithoutPreflight?.(probe);
    return controller.signal.aborted ? null : explainUnreadableResponse(serverUrl, response);
  } finally {
    clearTimeout(timer);
    unlink?.();
  }
}

/** Returns `undefined` if the server sends any response. */
async function checkConnection(
  url: URL,
  connect: () => Promise<Response | undefined>,
): Promise<UnreachableReason | undefined> {
  let isBlockedByCsp = false;
  const onViolation = ({ blockedURI }: SecurityPolicyViolationEvent) => {
    isBlockedByCsp ||= blockedURI.startsWith(url.origin);
  };
  globalThis.addEventListener('securitypolicyviolation', onViolation);
  try {
    if (await connect()) return undefined;
    // Browsers dispatch the violation event after the request has failed.
    await sleep(0);
  } finally {
    globalThis.removeEventListener('securitypolicyviolation', onViolation);
  }
  if (!isBlockedByCsp) return explainMissingResponse(url);
  return {
    code: 'fast_sync_blocked',
    message: `The Content-Security-Policy of this page blocks ${url.origin}. Add it to connect-src.`,
  };
}

function explainMissingResponse({ origin, protocol, hostname }: URL): UnreachableReason {
  if (navigator.onLine === false) {
    return { code: 'fast_sync_network', message: 'This device is offline.' };
  }
  const isLoopback = /^(localhost$|127\.|\[::1\])/.test(hostname);
  const isMixedContent = location.protocol === 'https:' && protocol === 'http:' && !isLoopback;
  if (isMixedContent) {
    return {
      code: 'fast_sync_blocked',
      message:
        'This page was loaded over https, so the browser does not let it connect to ' +
        `${origin}, which uses http.`,
    };
  }
  return {
    code: 'fast_sync_network',
    message: `${origin} cannot be reached. Is the server running, and is the address correct?`,
  };
}

/** @param response - The response to a request without a preflight, if the page may read it. */
function explainUnreadableResponse(
  { origin }: URL,
  response: Response | undefined,
): UnreachableReason {
  if (response && response.status >= 500) {
    return {
      code: 'fast_sync_network',
      message: `${origin} responds with ${response.status}. If it is a proxy, is CouchDB running?`,
    };
  }
  // A proxy's error page usually has no CORS headers, and the browser then hides its status too.
  const cause = response
    ? 'its CORS settings do not let this page read the response.'
    : 'the browser hides the response from this page. Either a proxy sends an error such as 502 ' +
      'because CouchDB is down, or the CORS settings are wrong. To see which, open the URL in a ' +
      'new tab.';
  return { code: 'fast_sync_cors', message: `${origin} responds, but ${cause} ${corsAdvice()}` };
}

function corsAdvice(): string {
  // A page that was loaded from a file has the origin "null".
  const allowedOrigin = globalThis.origin === 'null' ? '*' : globalThis.origin;
  return (
    'For CORS in CouchDB, set enable_cors = true in [chttpd], ' +
    `and in [cors] set origins = ${allowedOrigin}, credentials = true and ` +
    'headers = accept, authorization, content-type, origin, referer.'
  );
}

// Prepares the errors of the plugin's own requests for the app.
import { hideMisparsedUrl, messageOf } from '../../../core/errors.js';
import { markAsNetworkError } from '../../../http/error-classes.js';
import type { Transport } from '../../../http/transport.js';
import { diagnoseWithCredentials } from '../../../http/why-unreachable.js';
import { isRecord } from '../../../util/guards.js';
import { canonicalUrl, hasMalformedCredentials, redactedUrl } from '../../../util/url.js';
import { adapterHeadersOf } from '../../common/private-adapter.js';
import type { Connection } from './metadata-requests.js';

/**
 * Rewrites an error in place before the app sees it. It removes parts of a password that PouchDB
 * has misparsed, and in a browser it adds the setting that blocks the request.
 */
export async function explainError(
  error: unknown,
  { pouch, origin, endpoint }: Connection,
  transport: Omit<Transport, 'send'>,
  signal: AbortSignal,
): Promise<void> {
  if (!isRecord(error)) return;
  const { usesGlobalFetch, hasResponded, isUnreachable } = transport;
  // Neither an error of the app's `fetch` nor that of a broken body says what it is.
  if (isUnreachable) markAsNetworkError(error);
  const url = redactedUrl(pouch);
  const mayBeMisparsed = url !== canonicalUrl(pouch) && !hasResponded;
  if ((hasMalformedCredentials(origin.options.name ?? '') || mayBeMisparsed) && error.url) {
    hideMisparsedUrl(error, url);
    return;
  }
  // If the server has responded before, the CORS settings are correct.
  if (error.code !== 'fast_sync_network' || hasResponded || !usesGlobalFetch) return;
  const headers = adapterHeadersOf(endpoint);
  const reason = await diagnoseWithCredentials(endpoint.baseUrl, headers, signal);
  // Apps recognize an outage by the platform's message. Only a wrong setting needs more words.
  if (!reason || reason.code === 'fast_sync_network') return;
  const message = `${messageOf(error.cause)}. ${reason.message}`;
  Object.assign(error, { code: reason.code, message, reason: message });
}

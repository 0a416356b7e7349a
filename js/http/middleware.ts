// Steps of the HTTP client. Each takes the function that sends a request, and returns another one.
import { isWrongPassword } from '../core/errors.ts';
import { readText, responseError } from './body.ts';
import { BufferedResponse } from './buffered-response.ts';
import type { Liveness } from './liveness.ts';
import type { LockoutGuard } from './lockout-guard.ts';
import { createHeadersLike, type Send } from './types.ts';

/**
 * Sends a request once the guard allows it, and tells the guard about its credentials.
 *
 * @param checkConnections - Returns the running check of the connections, after starting a due one.
 */
export function withLockoutGuard(
  send: Send,
  guard: LockoutGuard,
  liveness: Liveness,
  checkConnections: () => Promise<void> | undefined,
): Send {
  const { databaseUrl } = liveness;
  const sendAndRecord: Send = async (url, init) => {
    guard.assertNotRejected();
    // The app's `fetch` may append to the headers, so each try gets a copy.
    const headers = createHeadersLike(init.headers, Array.from(init.headers));
    const request = send(url, { ...init, headers });
    if (!init.signal.aborted) guard.recordHeaders(headers);
    const response = await request.catch((error: unknown) => {
      if (!init.settings.isOptional && !init.signal.aborted) guard.requireLogin();
      throw error;
    });
    // The app's `fetch` may have added a password asynchronously.
    guard.recordHeaders(headers);
    return response;
  };

  return async (url, init) => {
    const { deadline, context, signal } = init;
    // A probe stands in for a request that has a slot.
    const mayWait = !init.settings.isConnectionProbe;
    // Like PouchDB, request single documents and attachments without a limit. Below the database,
    // the paths of all other endpoints have a segment that starts with an underscore.
    const needsSlot = !guard.isAccepted || url.replace(databaseUrl, '/').includes('/_');
    const slot =
      mayWait && needsSlot ? await deadline.suspendDuring(guard.acquire(signal)) : undefined;
    try {
      // Nothing may be awaited between this loop and sending. Another request could start a check
      // in the meantime, and this one would then be sent over a connection that may be dead.
      while (mayWait && !signal.aborted) {
        const check = checkConnections();
        if (!check) break;
        await deadline.suspendDuring(check);
      }
      const response = await sendAndRecord(url, init);
      // A gateway may serve the root to everyone, or to no one.
      const isFromDatabase = url.startsWith(databaseUrl);
      if (isFromDatabase) guard.recordStatus(response.status);
      if (response.status !== 401) return response;
      slot?.hold();
      const text = await readText(response);
      const error = responseError(response, text, context);
      if (isWrongPassword(error)) guard.recordWrongPassword(error, isFromDatabase);
      return new BufferedResponse(response, text);
    } finally {
      slot?.release();
    }
  };
}

/** Reports each outcome. */
export function withLiveness(send: Send, liveness: Liveness): Send {
  return async (url, init) => {
    const { signal, deadline } = init;
    try {
      const response = await send(url, init);
      liveness.recordResponse(response.status, url);
      return response;
    } catch (error) {
      if (!signal.aborted || deadline.hasTimedOut) liveness.recordNoResponse();
      throw error;
    }
  };
}

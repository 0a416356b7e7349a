// Repeats a request that is no part of an attempt's plan, such as that for a checkpoint, as often
// and as late as the engine says.

import { requireEngine } from '../../engine/engine.ts';
import { hasErrorClass, isAppError, isThrottled, mayBeOutage } from '../../http/error-classes.ts';
import { sleep } from '../../util/async.ts';
import type { RepeatOptions } from '../database.ts';
import { describeFailure, isFinal } from './failures.ts';
import type { Server } from './server/server.ts';

/** @throws The error of the last try. */
export async function sendWithRepeats<T>(
  server: Server,
  request: () => Promise<T>,
  { kind, failures, competesWithUploads, signal }: RepeatOptions,
): Promise<T> {
  const url = server.liveness.databaseUrl;
  for (let tries = 1; ; tries++) {
    const sentAt = performance.now();
    try {
      const result = await request();
      failures?.recordSuccess(kind, url);
      return result;
    } catch (error) {
      if (signal.aborted || isFinal(error) || (tries === 1 && isAppError(error))) throw error;
      server.assertUsable();
      server.log.debug('A request failed', error);
      // The caller may expect any other status.
      const isUnavailable = mayBeOutage(error) || isThrottled(error);
      if (isUnavailable && !hasErrorClass(error, 'tooLarge')) failures?.record(kind, error, url);
      const failure = describeFailure(error, { server, kind, failures, competesWithUploads });
      const elapsedMs = performance.now() - sentAt;
      const delayMs = requireEngine().repeatDelay(failure, tries, elapsedMs, Math.random());
      if (delayMs !== undefined) await sleep(delayMs, signal);
      if (delayMs === undefined || signal.aborted) throw error;
    }
  }
}

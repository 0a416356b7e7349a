// Lets the planner repeat a request that cannot be split, such as that for a page of the feed.
import { isAppError } from '../../http/error-classes.ts';
import type { RepeatOptions } from '../database.ts';
import { Job } from './job.ts';
import type { Server } from './server/server.ts';

/**
 * Runs `request` until it succeeds, or the planner gives up. The first try does not wait for the
 * planner, so the first requests of a replication keep their order.
 *
 * @throws The error of the last try.
 */
export async function sendWithRepeats<T>(
  server: Server,
  request: () => Promise<T>,
  { kind, ...options }: RepeatOptions,
): Promise<T> {
  let latest = request();
  try {
    const result = await latest;
    options.failures?.recordSuccess(kind, server.liveness.databaseUrl);
    return result;
  } catch (error) {
    if (options.signal.aborted || isAppError(error)) throw error;
  }

  let isRepeat = false;
  const job = new Job<string>({
    ...options,
    server,
    settings: { kind: 'single' },
    requestKind: kind,
    send: async (planned) => {
      if (isRepeat) latest = request();
      isRepeat = true;
      await latest;
      planned.report(planned.items);
    },
  });
  // If the signal aborts, a try that is in flight still decides.
  await job.run([kind]).catch(server.log.ignoreFailureOf('Repeating a request'));
  return latest;
}

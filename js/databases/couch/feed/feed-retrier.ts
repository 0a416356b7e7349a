// Applies the rule in `failure-rule.ts`: adjusts the next request for a feed, and delays it. If a
// page with PouchDB's request has timed out, the rule only applies if a probe shows that the server
// is up.
import { hasStatus } from '../../../core/errors.js';
import { isTimeout } from '../../../http/error-classes.js';
import { type FailedTry, mayBeRateLimited } from '../../../http/retry.js';
import type { Notifier } from '../../../util/async.js';
import type { FeedOptions } from '../../common/changes-reader.js';
import type { Server } from '../server/server.js';
import { chooseStep, delayMsAfter, type RequestKind } from './failure-rule.js';
import type { FeedTimeouts } from './feed-timeouts.js';
import type { PageSizer } from './page-sizer.js';

interface FeedRetrierOptions extends Pick<FeedOptions, 'login' | 'log' | 'signal'> {
  source: Server;
  sizer: PageSizer;
  timeouts: FeedTimeouts;
  /** Is notified to end the delay before a retry. */
  pollRequested: Notifier;
}

export class FeedRetrier {
  readonly #options: FeedRetrierOptions;

  constructor(options: FeedRetrierOptions) {
    this.#options = options;
  }

  /**
   * Resolves when the next request may be sent.
   *
   * @throws The error, if the feed has failed.
   */
  async prepareRetry(kind: RequestKind, failedTry: FailedTry): Promise<void> {
    const { error, tries } = failedTry;
    const { source, login, sizer, timeouts, pollRequested, log, signal } = this.#options;
    if (signal.aborted || (login && !login.isAccepted)) throw error;
    // Later attempts avoid large pages too, unless the failure has nothing to do with the size.
    if (kind === 'largePage' && !hasStatus(error, 401)) source.capabilities.disable('largePages');
    const wasBuiltin = this.#isBuiltin(kind);
    // PouchDB has no timeout, so it would have waited for a server that is only slow.
    if (kind === 'page' && wasBuiltin && isTimeout(error)) {
      if (!(await source.health.isResponding())) throw error;
      timeouts.extendForPages();
    }

    const isLimited = mayBeRateLimited(failedTry, source.outages);
    const failure = { kind, error, tries, wasBuiltin, mayBeRateLimited: isLimited };
    switch (chooseStep(failure)) {
      case 'repeat':
        break;
      case 'shrink':
        sizer.shrink();
        break;
      case 'fallBack':
        if (!sizer.hasFallenBack)
          log.warn("Falling back to PouchDB's requests for the changes feed", error);
        sizer.fallBack();
        break;
      case 'halve':
        sizer.halve();
        break;
      case 'fail':
        throw error;
    }

    const delayMs = delayMsAfter(failure);
    log.debug(`Retrying a page of changes in ${delayMs} ms`, error);
    if (delayMs > 0) await pollRequested.wait(signal, delayMs);
  }

  /** A poll has no parameter that PouchDB's live feed lacks. A page has, until it falls back. */
  #isBuiltin(kind: RequestKind): boolean {
    const { hasFallenBack, isLargerThanBuiltin } = this.#options.sizer;
    const hasBuiltinParams = kind === 'poll' || hasFallenBack;
    return hasBuiltinParams && !isLargerThanBuiltin;
  }
}

/** Describes the failure of a request that is only tried once. */
export function firstTry(error: unknown): FailedTry {
  return { error, tries: 1, firstFailureAt: performance.now() };
}

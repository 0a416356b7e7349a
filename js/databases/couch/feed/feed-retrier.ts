// Applies the rule of http/retry.ts to a changes feed, and changes the request between its tries:
// it shrinks, falls back to PouchDB's request, and is then halved. So a feed only fails once the
// request that PouchDB would send has failed too, unless the server rejects the login or asks for a
// long delay.
import { hasStatus } from '../../../core/errors.js';
import {
  isNetworkError,
  isPermanent,
  isThrottled,
  isTimeout,
} from '../../../http/error-classes.js';
import { type FailedTry, withRetries } from '../../../http/retry.js';
import type { Notifier } from '../../../util/async.js';
import type { FeedOptions } from '../../common/changes-reader.js';
import type { Server } from '../server/server.js';
import type { ChangeBuffer } from './change-buffer.js';
import type { FeedTimeouts } from './feed-timeouts.js';
import type { PageSizer } from './page-sizer.js';

/** Pages are read until a feed has caught up, and polls after that. */
type RequestKind = 'page' | 'poll';

/** A feed that has caught up has no work to lose, and the app waits to hear of an outage. */
const MAX_TRIES = { page: 4, poll: 1 };

/** A network error may be a 429 without CORS headers, which smaller pages would make worse. */
const TRIES_BEFORE_HALVING = 3;

/** A server that throttles gets more tries, because small pages mean more requests. */
const THROTTLED_TRIES_BEFORE_FALLBACK = 5;

interface FeedRetrierOptions extends Pick<FeedOptions, 'login' | 'log' | 'signal'> {
  source: Server;
  buffer: ChangeBuffer;
  sizer: PageSizer;
  timeouts: FeedTimeouts;
  /** Is notified to end the delay before a retry. */
  pollRequested: Notifier;
}

export class FeedRetrier {
  readonly #options: FeedRetrierOptions;
  /** Counts as the first try of the next request, which therefore waits. */
  #throttling: { error: unknown } | undefined;

  constructor(options: FeedRetrierOptions) {
    this.#options = options;
  }

  /**
   * Runs `request` until it succeeds. The rows of a truncated response count as progress.
   *
   * @throws The error of the last try.
   */
  run<T>(kind: RequestKind, request: () => Promise<T>): Promise<T> {
    const { source, buffer, pollRequested, log, signal } = this.#options;
    let rowCount = 0;
    const countedRequest = () => {
      const throttling = this.#throttling;
      this.#throttling = undefined;
      rowCount = buffer.totalCount;
      return throttling ? Promise.reject(throttling.error) : request();
    };
    return withRetries(countedRequest, {
      kind: 'feed',
      maxTriesOf: (error) =>
        isThrottled(error) || isPermanent(error) ? undefined : MAX_TRIES[kind],
      hasProgressed: () => buffer.totalCount > rowCount,
      adapt: (failedTry) => this.#adapt(kind, failedTry),
      retryRequested: pollRequested,
      liveness: source.liveness,
      log,
      signal,
    });
  }

  /**
   * Call this if a large page or a long poll has failed. A page or a poll takes its place.
   *
   * @throws The error, if the feed has failed.
   */
  prepareReplacement(error: unknown): void {
    this.#throwIfFinal(error);
    if (isThrottled(error)) this.#throttling = { error };
  }

  async #adapt(kind: RequestKind, { error, tries, isLast }: FailedTry): Promise<boolean> {
    const { source, sizer, timeouts, log } = this.#options;
    this.#throwIfFinal(error);
    // A poll has no parameter that PouchDB's live feed lacks. A page has, until it falls back.
    const wasBuiltin = (kind === 'poll' || sizer.hasFallenBack) && !sizer.isLargerThanBuiltin;
    const isWaitedOut = wasBuiltin || (!isLast && tries < THROTTLED_TRIES_BEFORE_FALLBACK);
    if (isThrottled(error) && isWaitedOut) return false;
    if (wasBuiltin) {
      // PouchDB has no timeout, so it would have waited for a server that is only slow.
      if (kind === 'page' && isTimeout(error)) {
        if (!(await source.liveness.isResponding())) throw error;
        timeouts.extendForPages();
      }
      if (!isNetworkError(error) || tries >= TRIES_BEFORE_HALVING) sizer.halve();
      return false;
    }
    // One failure may be a closed connection.
    if (tries === 1 && !isLast && !isTimeout(error)) {
      sizer.shrink();
      return false;
    }
    if (!sizer.hasFallenBack)
      log.warn("Falling back to PouchDB's requests for the changes feed", error);
    sizer.fallBack();
    return true;
  }

  /** After a 401, any other request would count as another failed login. */
  #throwIfFinal(error: unknown): void {
    const { login, signal } = this.#options;
    if (signal.aborted || (login && !login.isAccepted) || hasStatus(error, 401)) throw error;
  }
}

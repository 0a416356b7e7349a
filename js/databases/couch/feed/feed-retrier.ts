// Prepares the next request for a changes feed after one has failed.
import { hasStatus } from '../../../core/errors.js';
import {
  isNetworkError,
  isPermanent,
  isThrottled,
  isTimeout,
  MAX_TRIES,
} from '../../../http/error-classes.js';
import { MAX_RETRY_DELAY_MS, retryDelay } from '../../../http/retry-delays.js';
import { mayBeRateLimited, type FailedTry } from '../../../http/retry.js';
import type { Notifier } from '../../../util/async.js';
import type { FeedOptions } from '../../common/changes-reader.js';
import type { Server } from '../server/server.js';
import type { FeedTimeouts } from './feed-timeouts.js';
import type { PageSizer } from './page-sizer.js';

/** Tries of a page before the feed fails. The last ones use PouchDB's request. */
const MAX_PAGE_TRIES = 4;

/**
 * Tries of a page before the fallback to PouchDB's request. One failure may be a closed connection.
 */
const TRIES_BEFORE_FALLBACK = 2;

/** The same for a server that throttles. It gets more, because small pages mean more requests. */
const THROTTLED_TRIES_BEFORE_FALLBACK = 5;

/**
 * Tries that end in a network error before PouchDB's page size is halved. The error may be a 429
 * without CORS headers, which smaller pages would make worse, so a delayed retry comes first.
 */
const TRIES_BEFORE_HALVING = 3;

interface FeedRetrierOptions extends Pick<FeedOptions, 'login' | 'log' | 'signal'> {
  source: Server;
  sizer: Pick<PageSizer, 'hasFallenBack' | 'isLargerThanBuiltin' | 'shrink' | 'fallBack' | 'halve'>;
  timeouts: Pick<FeedTimeouts, 'extendForPages'>;
  /** Is notified to end the delay before a retry. */
  pollRequested: Notifier;
}

export class FeedRetrier {
  readonly #options: FeedRetrierOptions;

  constructor(options: FeedRetrierOptions) {
    this.#options = options;
  }

  /**
   * Makes the next request for a page smaller, and waits until it may be sent.
   *
   * @throws The error, if the page should not be retried.
   */
  async afterPage(failedTry: FailedTry): Promise<void> {
    const { error, tries } = failedTry;
    const { source, login, signal, log, sizer, timeouts } = this.#options;
    if (login && !login.isAccepted) throw error;
    const wasBuiltinRequest = sizer.hasFallenBack && !sizer.isLargerThanBuiltin;
    // A gateway may reject a large `limit` or an unknown parameter with any status but 401.
    const isConclusive = hasStatus(error, 401) || (isPermanent(error) && wasBuiltinRequest);
    if (signal.aborted || isConclusive) throw error;
    if (isThrottled(error)) {
      if (tries >= THROTTLED_TRIES_BEFORE_FALLBACK) this.#fallBack(error);
      return this.#waitOutThrottling(error, tries);
    }
    if (isTimeout(error) && wasBuiltinRequest) {
      if (!(await source.health.isResponding())) throw error;
      timeouts.extendForPages();
    }
    // The first retry is immediate.
    const delayMs = retryDelay(error, tries - 1);
    const isLimited = mayBeRateLimited(failedTry, source.outages);
    const maxTries = isLimited ? MAX_TRIES.throttled : MAX_PAGE_TRIES;
    if ((tries >= maxTries && wasBuiltinRequest) || delayMs > MAX_RETRY_DELAY_MS) throw error;

    if (wasBuiltinRequest) {
      if (!isNetworkError(error) || tries >= TRIES_BEFORE_HALVING) sizer.halve();
    } else if (isTimeout(error) || isPermanent(error) || tries >= TRIES_BEFORE_FALLBACK) {
      this.#fallBack(error);
    } else {
      sizer.shrink();
    }
    log.debug(`Retrying a page of changes in ${delayMs} ms`, error);
    await this.#sleep(delayMs);
  }

  async afterLargePage(error: unknown): Promise<void> {
    const { source, log, signal } = this.#options;
    if (signal.aborted || hasStatus(error, 401)) throw error;
    log.debug('A large page of changes failed; continuing with ordinary ones', error);
    source.capabilities.disable('largePages');
    if (isThrottled(error)) await this.#waitOutThrottling(error, 1);
  }

  async afterLongPoll(error: unknown): Promise<void> {
    // A normal request would be rejected too, and would count as another failed login.
    if (this.#options.signal.aborted || hasStatus(error, 401)) throw error;
    if (isThrottled(error)) await this.#waitOutThrottling(error, 1);
    this.#fallBack(error);
  }

  async afterPoll({ error, tries }: FailedTry): Promise<void> {
    const mayBeTooLarge = this.#options.sizer.isLargerThanBuiltin && !hasStatus(error, 401);
    if (this.#options.signal.aborted) throw error;
    if (isThrottled(error)) await this.#waitOutThrottling(error, tries);
    else if (mayBeTooLarge) this.#fallBack(error);
    else throw error;
  }

  /** @throws `error`, if the server has throttled too often or asks for too long a delay. */
  async #waitOutThrottling(error: unknown, tries: number): Promise<void> {
    const delayMs = retryDelay(error, tries);
    if (tries >= MAX_TRIES.throttled || delayMs > MAX_RETRY_DELAY_MS) throw error;
    this.#options.log.debug(`Retrying a page of changes in ${delayMs} ms`, error);
    await this.#sleep(delayMs);
  }

  #fallBack(cause: unknown): void {
    const { sizer } = this.#options;
    if (!sizer.hasFallenBack) {
      this.#options.log.warn("Falling back to PouchDB's requests for the changes feed", cause);
    }
    sizer.fallBack();
  }

  async #sleep(delayMs: number): Promise<void> {
    const { pollRequested, signal } = this.#options;
    if (delayMs > 0) await pollRequested.wait(signal, delayMs);
  }
}

// Keeps the requests of one `sync` or `replicate` call from locking the account. CouchDB 3.5 locks
// an account after five failed logins, and every request with a wrong password counts as one.
import { startTimeout } from '../platform/timers.js';
import { onAbort } from '../util/async.js';
import { Limiter, type Release } from '../util/limiter.js';

/**
 * Limit on consecutive 401 responses plus requests that may still get one. It is one below
 * CouchDB's lockout threshold.
 */
const MAX_UNCONFIRMED_REQUESTS = 4;

/** The same limit while this device has never reached the database, when a typo is most likely. */
const MAX_UNCONFIRMED_FIRST_REQUESTS = 2;

/**
 * Once the credentials have worked, a request without a response stops counting after this time. It
 * must be a long poll or an upload, because servers reject a password sooner.
 */
const MAX_REJECTION_DELAY_MS = 2_000;

export interface RequestOutcome {
  /** `undefined` if there was no response. */
  status?: number;
  /** The error to report for later requests, if the response proves that the password is wrong. */
  wrongPasswordError?: Error;
}

/** The permission to send one request. */
export interface Slot {
  /** Keeps the slot until the request ends or is aborted, however long that takes. */
  hold(): void;
  /** Reports the outcome of the request, and frees the slot. */
  release(outcome: RequestOutcome): void;
}

/** Whether a request sends a password, so that it can count as a failed login. */
export function usesBasicAuth(headers: Headers): boolean {
  return /^basic /i.test(headers.get('authorization') ?? '');
}

export class LockoutGuard {
  readonly #stallTimeoutMs: number;
  #limit = MAX_UNCONFIRMED_FIRST_REQUESTS;
  #hasAuthenticated = false;
  #consecutiveRejections = 0;
  #totalRejections = 0;
  #wrongPasswordError: Error | undefined;
  readonly #limiter = new Limiter(() => Math.max(1, this.#limit - this.#consecutiveRejections));

  constructor(stallTimeoutMs: number) {
    this.#stallTimeoutMs = stallTimeoutMs;
  }

  /** Whether the server has accepted the credentials, and has not rejected them since. */
  get isAccepted(): boolean {
    return this.#hasAuthenticated && this.#consecutiveRejections === 0;
  }

  /** Whether another 401 would exceed the limit. */
  get isExhausted(): boolean {
    return this.#consecutiveRejections >= this.#limit;
  }

  /** Applies the limit for credentials that have worked before. */
  raiseLimit(): void {
    this.#limit = MAX_UNCONFIRMED_REQUESTS;
  }

  /**
   * Waits until a request may be sent. Beyond the limit, requests are still sent one at a time,
   * because a 401 may concern only one path, or a token that has since been renewed.
   *
   * @throws if `signal` aborts, or if the limit is reached and the password is known to be wrong.
   */
  async acquire(signal: AbortSignal): Promise<Slot> {
    const release = await this.#limiter.acquire({ signal });
    if (this.isExhausted && this.#wrongPasswordError) {
      release();
      throw this.#wrongPasswordError;
    }
    return this.#trackRequest(release, signal);
  }

  /**
   * Frees the slot when the request ends, is aborted, or has taken too long to be a failed login.
   */
  #trackRequest(release: Release, signal: AbortSignal): Slot {
    const rejectionsBefore = this.#totalRejections;
    let removeAbortListener = () => {};
    const free = () => {
      clearTimeout(timer);
      removeAbortListener();
      // Deferred, so that requests that are aborted together do not make room for each other.
      void Promise.resolve().then(release);
    };
    const timer = startTimeout(free, this.#maxSlotTimeMs);
    removeAbortListener = onAbort(signal, () => {
      // The server has probably rejected this request too.
      if (this.#consecutiveRejections > 0) this.#consecutiveRejections += 1;
      free();
    });
    return {
      hold: () => clearTimeout(timer),
      release: (outcome) => {
        this.#record(outcome, rejectionsBefore);
        free();
      },
    };
  }

  /** How long a request without a response counts toward the limit. */
  get #maxSlotTimeMs(): number {
    if (!this.#hasAuthenticated) return this.#stallTimeoutMs;
    return Math.min(MAX_REJECTION_DELAY_MS, this.#stallTimeoutMs / 10);
  }

  /** @param rejectionsBefore - The total number of 401 responses when the request was sent. */
  #record({ status, wrongPasswordError }: RequestOutcome, rejectionsBefore: number): void {
    if (status === 401) {
      this.#consecutiveRejections += 1;
      this.#totalRejections += 1;
      this.#wrongPasswordError ??= wrongPasswordError;
      return;
    }
    // Other errors may come from a proxy that never checked the credentials.
    const provesAuthentication = status !== undefined && (status < 400 || status === 404);
    if (!provesAuthentication) return;
    this.#hasAuthenticated = true;
    this.raiseLimit();
    // The password may have changed after this request was sent.
    if (rejectionsBefore !== this.#totalRejections) return;
    this.#consecutiveRejections = 0;
    this.#wrongPasswordError = undefined;
  }
}

// Keeps the requests of one call from locking the account. CouchDB 3.5 locks an account after five
// failed logins, and every request with a wrong password counts as one. So requests with a password
// are sent one at a time until it has been accepted, and none is sent after it has been rejected.
import { startTimeout } from '../platform/timers.ts';
import { Notifier, onAbort, throwIfAborted } from '../util/async.ts';

/**
 * Limit on the requests that may still get a 401, one below CouchDB's lockout threshold. A password
 * can change at any time, and the browser or the app's `fetch` may add one that the plugin cannot see.
 */
export const MAX_UNCONFIRMED_REQUESTS = 4;

/**
 * Once the credentials have worked, a request without a response stops counting after this time. It
 * must be a long poll or an upload, because servers reject a password sooner.
 */
const MAX_REJECTION_DELAY_MS = 2_000;

/** The permission to send one request. */
export interface Slot {
  /** Keeps the slot until the request ends or is aborted, however long that takes. */
  hold(): void;
  release(): void;
}

/** Whether a request sends a password, so that it can count as a failed login. */
export function usesBasicAuth(headers: Headers): boolean {
  return /^basic /i.test(headers.get('authorization') ?? '');
}

export class LockoutGuard {
  /** How long a request without a response counts toward the limit. */
  #maxSlotTimeMs: number;
  readonly #stallTimeoutMs: number;
  /** Only a request shows whether the app's `fetch` adds a password. */
  #hasSentRequest = false;
  #hasSentPassword = false;
  #isAccepted = false;
  #wrongPasswordError: Error | undefined;
  /** The requests that have a slot, and then those that wait for one. */
  #queue: object[] = [];
  readonly #changed = new Notifier();

  constructor(stallTimeoutMs: number) {
    this.#stallTimeoutMs = stallTimeoutMs;
    this.#maxSlotTimeMs = stallTimeoutMs;
  }

  /** Whether the database has accepted the credentials, with no 401 or interruption since. */
  get isAccepted(): boolean {
    return this.#isAccepted;
  }

  /** Whether the requests may have a password that the database has yet to accept. */
  get #isLoggingIn(): boolean {
    const mayUsePassword = this.#hasSentPassword || !this.#hasSentRequest;
    return mayUsePassword && !this.#isAccepted;
  }

  get hasSentPassword(): boolean {
    return this.#hasSentPassword;
  }

  /**
   * Waits until a request may be sent. The slot is also freed when the request is aborted, or has
   * taken too long to be a failed login.
   *
   * @throws if `signal` aborts.
   */
  async acquire(signal: AbortSignal): Promise<Slot> {
    const request = {};
    this.#queue.push(request);
    const hasSlot = () =>
      this.#queue.indexOf(request) < (this.#isLoggingIn ? 1 : MAX_UNCONFIRMED_REQUESTS);
    const leaveQueue = () => {
      this.#queue = this.#queue.filter((other) => other !== request);
      this.#changed.notifyAll();
    };
    while (!hasSlot() && !signal.aborted) await this.#changed.wait(signal);

    let removeAbortListener = () => {};
    const release = () => {
      clearTimeout(timer);
      removeAbortListener();
      // Deferred, so that requests that are aborted together do not make room for each other.
      void Promise.resolve().then(leaveQueue);
    };
    const timer = startTimeout(release, this.#maxSlotTimeMs);
    removeAbortListener = onAbort(signal, release);
    throwIfAborted(signal);
    return { hold: () => clearTimeout(timer), release };
  }

  /** @throws The server's error, if it has rejected the password. */
  assertNotRejected(): void {
    if (this.#wrongPasswordError) throw this.#wrongPasswordError;
  }

  /** @param headers - Those that `fetch` has received, and may have changed. */
  recordHeaders(headers: Headers): void {
    this.#hasSentRequest = true;
    this.#hasSentPassword ||= usesBasicAuth(headers);
    this.#changed.notifyAll();
  }

  /** Records the status of a response from the database. */
  recordStatus(status: number): void {
    if (status === 401) this.requireLogin();
    // Other errors may come from a proxy that never checked the credentials.
    if (status >= 400 && status !== 404) return;
    this.#isAccepted = true;
    this.#maxSlotTimeMs = Math.min(MAX_REJECTION_DELAY_MS, this.#stallTimeoutMs / 10);
  }

  /** Makes all later requests fail with `error`, unless it may only concern the server's root. */
  recordWrongPassword(error: Error, isFromDatabase: boolean): void {
    if (isFromDatabase || this.#isLoggingIn) this.#wrongPasswordError = error;
    this.#hasSentPassword = true;
  }

  /** Call this if the password may have changed, for example while the device was offline. */
  requireLogin(): void {
    this.#isAccepted = false;
  }
}

// Lets the first request for a feed show that a password is valid, in place of PouchDB's `GET /db`.
// No other request may be sent until then, because each would count as a failed login.
import { createDeferred, resolveWithin } from '../../../util/async.js';

/** A push waits for the login too, and must not depend on a feed that is slow or stuck. */
const MAX_WAIT_MS = 3_000;

export class FeedLogin {
  /** Resolves with the failure, or with `undefined` once the password is accepted. */
  readonly outcome: Promise<{ error: unknown } | undefined>;
  /** Resolves with the error, if there is one. */
  readonly #response = createDeferred<unknown>();
  #isAccepted = false;

  /** @param signal - Makes the login fail. */
  constructor(signal: AbortSignal) {
    const timely = resolveWithin(this.#response.promise, MAX_WAIT_MS, signal);
    this.outcome = timely.then((error) => (this.#isAccepted ? undefined : { error }));
  }

  get isAccepted(): boolean {
    return this.#isAccepted;
  }

  /** Call this when the headers of a successful response have arrived. */
  accept(): void {
    this.#isAccepted = true;
    this.#response.resolve(undefined);
  }

  /** Does nothing after {@link accept}. */
  fail(error: unknown): void {
    this.#response.resolve(error);
  }
}

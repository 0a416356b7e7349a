// Lets the first request for a feed show that a password is valid, in place of PouchDB's `GET /db`.
// No other request may be sent until then, because each would count as a failed login.
import { cancelledError, createDeferred, onAbort } from '../../util/async.js';

export class FeedLogin {
  readonly #outcome = createDeferred<{ error: unknown } | undefined>();
  #isAccepted = false;

  /** @param signal - Makes the login fail. */
  constructor(signal: AbortSignal) {
    onAbort(signal, () => this.fail(cancelledError()));
  }

  /** Resolves with the failure, or with `undefined` once the password is accepted. */
  get outcome(): Promise<{ error: unknown } | undefined> {
    return this.#outcome.promise;
  }

  get isAccepted(): boolean {
    return this.#isAccepted;
  }

  /** Call this when the headers of a successful response have arrived. */
  accept(): void {
    this.#isAccepted = true;
    this.#outcome.resolve(undefined);
  }

  /** Does nothing after {@link accept}. */
  fail(error: unknown): void {
    this.#outcome.resolve({ error });
  }
}

// Keeps an attempt from writing a checkpoint after a request has failed.
//
// The server may have been restored meanwhile, from a backup that has the last checkpoint, but not
// what the attempt has read or uploaded since. It then reuses its sequences, so a later checkpoint
// would skip changes for good. PouchDB is protected by stopping at the first failed request.
import { RestartRequiredError } from '../../core/restarts.ts';
import type { RequestFailures } from '../../http/request-failures.ts';

/** Belongs to one attempt. */
export class OutageGuard {
  readonly #failures: RequestFailures;
  #earlierCount = Infinity;

  constructor(failures: RequestFailures) {
    this.#failures = failures;
  }

  get isInDoubt(): boolean {
    return this.#failures.outageCount > this.#earlierCount;
  }

  /** Call this when the attempt starts to rely on the server. Earlier failures do not count. */
  start(): void {
    this.#earlierCount = this.#failures.outageCount;
  }

  /** Returns the error that ends an attempt which is in doubt. */
  createError(): RestartRequiredError {
    return new RestartRequiredError('interrupted', undefined, this.#failures.outageError);
  }

  /** @throws {RestartRequiredError} if no checkpoint may be written. */
  check(): void {
    if (this.isInDoubt) throw this.createError();
  }
}

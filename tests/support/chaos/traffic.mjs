// Checks how many requests of one replication the server receives, at once and while it refuses them.

/** @import { Oracle } from './oracle.mjs' */
/** @import { ObservedRequest } from './server.mjs' */

/** Allows for the requests in flight, and for their retries and fallbacks. */
const BASE_REFUSED_REQUESTS = 50;
/** Each error that the app has received allows for the requests of another attempt. */
const REFUSED_REQUESTS_PER_ERROR = 10;

export class TrafficChecker {
  #oracle;
  #canAbort;
  #mayDeferFiles;
  /** @type {ObservedRequest[]} */
  #openUploads = [];
  #refusedCount = 0;
  #errorCount = 0;

  /**
   * @param {object} params
   * @param {Oracle} params.oracle
   * @param {boolean} params.canAbort If `false`, a request stays open after its timeout.
   * @param {boolean} params.mayDeferFiles Whether the `filesLast` option can have an effect.
   */
  constructor({ oracle, canAbort, mayDeferFiles }) {
    this.#oracle = oracle;
    this.#canAbort = canAbort;
    this.#mayDeferFiles = mayDeferFiles;
  }

  /** Records that the app was told of a failed attempt. */
  recordError() {
    if (this.#refusedCount > 0) this.#errorCount += 1;
  }

  /** @param {ObservedRequest} request A request whose headers have just arrived. */
  checkRequest(request) {
    if (request.refusalStatus) this.#countRefusal();
    if (!request.isUpload) return;
    const maxUploads = this.#mayDeferFiles ? 2 : 1;
    this.#openUploads = this.#openUploads.filter((upload) => upload.isOpen());
    if (this.#canAbort && this.#openUploads.length >= maxUploads)
      this.#oracle.report({ kind: 'parallel-uploads', detail: 'the previous one is still open' });
    this.#openUploads = [...this.#openUploads, request].slice(-maxUploads);
  }

  #countRefusal() {
    this.#refusedCount += 1;
    const limit = BASE_REFUSED_REQUESTS + this.#errorCount * REFUSED_REQUESTS_PER_ERROR;
    if (this.#refusedCount !== limit + 1) return;
    this.#oracle.report({
      kind: 'too-many-refused',
      detail: `more than ${limit} requests, with ${this.#errorCount} errors reported`,
    });
  }
}

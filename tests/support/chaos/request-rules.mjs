// Checks that writes look like PouchDB's, and that the server sees no additional failed login. The
// built-in replicator's requests are checked too, which shows that the rules describe PouchDB.

/** @import { Violation } from './oracle.mjs' */
/** @import { ObservedRequest } from './server.mjs' */

const READ = /^(GET|HEAD) |^POST \/[^/]+\/(_changes|_revs_diff|_bulk_get|_all_docs|_find)(\?|$)/;
/** An upload, a checkpoint, and the creation of a database. */
const BUILTIN_WRITE = /^POST \/[^/]+\/_bulk_docs$|^PUT \/[^/]+\/(_local\/[^/?]+)?$/;

/** Checks the requests of one device. */
export class RequestRules {
  #onViolation;
  #mayCompress = false;
  #allowedRootRejections = 0;

  /** @param {(violation: Violation) => void} onViolation */
  constructor(onViolation) {
    this.#onViolation = onViolation;
  }

  /** Records that an app has opted in to `compressUploads`. */
  allowCompression() {
    this.#mayCompress = true;
  }

  /** Records an attempt in one direction. PouchDB starts each with a `GET /`. */
  recordAttempt() {
    this.#allowedRootRejections += 1;
  }

  /** Records that the plugin has got a 401 for `GET /`, from a gateway that hides the root. */
  checkRootRejection() {
    this.#allowedRootRejections -= 1;
    if (this.#allowedRootRejections >= 0) return;
    this.#onViolation({ kind: 'failed-login', detail: 'more 401s for `GET /` than attempts' });
  }

  /** @param {ObservedRequest} request */
  checkForm({ method, url, headers }) {
    const line = `${method} ${url}`;
    if (READ.test(line)) return;
    const { 'content-type': type, 'content-encoding': encoding } = headers;
    const hasUsualBody = type === 'application/json' && (!encoding || this.#mayCompress);
    if (BUILTIN_WRITE.test(line) && hasUsualBody) return;
    const detail = `${line} (${type}, ${encoding ?? 'not compressed'})`;
    this.#onViolation({ kind: 'unusual-write', detail });
  }
}

// CouchDB's error responses. Request handlers throw these, and the server sends them as JSON.

/** An error that is sent to the client with an HTTP status and the body `{ error, reason }`. */
export class CouchError extends Error {
  #extraFields;

  /**
   * @param {number} status
   * @param {string} error CouchDB's name for the error, such as `not_found`.
   * @param {string} reason
   * @param {object} [extraFields] Additional fields of the JSON body.
   */
  constructor(status, error, reason, extraFields = {}) {
    super(`${error}: ${reason}`);
    this.status = status;
    this.error = error;
    this.reason = reason;
    /** @type {Record<string, string>} */
    this.headers = {};
    this.#extraFields = extraFields;
  }

  toJSON() {
    return { error: this.error, reason: this.reason, ...this.#extraFields };
  }
}

/** @param {string} reason */
export const badRequest = (reason) => new CouchError(400, 'bad_request', reason);

/** @param {string} reason */
export const unauthorized = (reason) => new CouchError(401, 'unauthorized', reason);

/** @param {string} reason */
export const forbidden = (reason) => new CouchError(403, 'forbidden', reason);

/** @param {string} reason */
export const notFound = (reason) => new CouchError(404, 'not_found', reason);

export const databaseMissing = () => notFound('Database does not exist.');

export const conflict = () => new CouchError(409, 'conflict', 'Document update conflict.');

export const tooLarge = () => new CouchError(413, 'too_large', 'the request entity is too large');

/** @param {string} allowedMethods Separated by commas. */
export function methodNotAllowed(allowedMethods) {
  const error = new CouchError(405, 'method_not_allowed', `Only ${allowedMethods} allowed`);
  error.headers.Allow = allowedMethods;
  return error;
}

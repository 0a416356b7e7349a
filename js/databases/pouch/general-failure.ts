// Tells the failure of a whole server from that of single documents, on the plain route.
import { hasStatus } from '../../core/errors.js';
import { hasErrorClass } from '../../http/error-classes.js';

/** If the requests for more documents than this all fail, the cause is not in the documents. */
const MAX_ISOLATED_FAILURES = 10;

/**
 * Returns an error which shows that the server is down or refuses the user, if there is one.
 *
 * @param errors - One for each document whose request has failed.
 * @param docCount - The number of documents that were requested.
 */
export function findGeneralFailure(errors: unknown[], docCount: number): unknown {
  if (errors.length === docCount && docCount > MAX_ISOLATED_FAILURES) return errors[0];
  return errors.find(
    (error) =>
      hasStatus(error, 401) || hasErrorClass(error, 'network', 'throttled', 'gatewayError'),
  );
}

// Checks a `_revs_diff` response against its request.
// See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
import { badShapeError, type RequestContext } from '../core/errors.js';
import { getProperty, isArray, isRecord, isString } from '../util/guards.js';
import { createDictionary } from './revisions.js';
import type { RevsDiff, RevsDiffRequest } from './types.js';

/** @throws {FastSyncError} if the response is not about the requested documents. */
export function parseRevsDiff(
  response: unknown,
  request: RevsDiffRequest,
  context: RequestContext,
): RevsDiff {
  const invalid = (reason: string) => badShapeError(context, reason);
  if (!isRecord(response)) throw invalid('the response is not an object');
  const diff = createDictionary<RevsDiff[string]>();
  for (const [id, entry] of Object.entries(response)) {
    const missing = getProperty(entry, 'missing');
    const requested = Object.hasOwn(request, id) ? request[id] : undefined;
    if (!isArray(missing) || getProperty(entry, 'error'))
      throw invalid('an entry has an error, or no `missing`');
    if (!requested) throw invalid('the response names a document that was not sent');
    diff[id] = { missing: toRequestedRevs(missing, requested) };
  }
  // PHP encodes an empty object as `[]`, which PouchDB accepts. It confirms no revision.
  if (isArray(response)) {
    for (const [id, missing] of Object.entries(request)) diff[id] = { missing };
  }
  return diff;
}

/**
 * CouchDB normalizes some revisions, such as those in upper case, which would then appear to be
 * present. If the response names a revision that was not requested, all requested ones are missing.
 */
function toRequestedRevs(missing: unknown[], requested: string[]): string[] {
  const hasUnknownRev = missing.some((rev) => !isString(rev) || !requested.includes(rev));
  return hasUnknownRev ? requested : missing.filter(isString);
}

// Prepares `_bulk_docs` requests, and checks their responses against them.
// See https://docs.couchdb.org/en/stable/api/database/bulk-api.html#db-bulk-docs
import { badShapeError, inspectError, type RequestContext } from '../core/errors.ts';
import { getNumber, getString, isArray, isRecord } from '../util/guards.ts';
import { attachmentsOf, revisionOf } from './revisions.ts';
import type { Attachment, BulkDocsResult, Doc } from './types.ts';

/** The fields of an attachment that PouchDB uploads (`cleanDocs` in pouchdb-core). */
const UPLOADED_FIELDS = ['data', 'digest', 'content_type', 'length', 'revpos', 'stub'];

/** Returns copies of the attachments without the fields that PouchDB does not upload. */
export function uploadedAttachmentsOf(doc: Doc): [string, Attachment][] {
  return attachmentsOf(doc).map(([name, attachment]) => {
    const fields = Object.entries(attachment).filter(([field]) => UPLOADED_FIELDS.includes(field));
    return [name, Object.fromEntries(fields)];
  });
}

/**
 * Returns an error result for each revision that the response does not confirm. With
 * `new_edits: false`, CouchDB only lists the documents that it has rejected. Other servers list
 * all.
 *
 * @throws {FastSyncError} if the response is not about these documents.
 */
export function findRejections(
  body: unknown,
  docs: Doc[],
  context: RequestContext,
): BulkDocsResult[] {
  if (!isArray(body)) throw badShapeError(context, 'the response is not a list of documents');
  const rejections = new Map<Doc, BulkDocsResult>();
  for (const row of body) {
    const leaves = docs.filter(({ _id }) => _id === getString(row, 'id'));
    if (!isRecord(row) || leaves.length === 0) {
      throw badShapeError(context, 'the response names a document that was not sent');
    }
    const namedLeaf = leaves.find(({ _rev }) => _rev === row.rev);
    if (isConfirmation(row, namedLeaf)) continue;
    const unconfirmed = badShapeError(context, `the result is ${JSON.stringify(row)}`);
    for (const doc of namedLeaf ? [namedLeaf] : leaves) {
      const result = row.error
        ? toPouchError(row, doc)
        : toErrorResult(revisionOf(doc), unconfirmed);
      rejections.set(doc, result);
    }
  }
  return Array.from(rejections.values());
}

/** Couchbase Sync Gateway confirms a revision by naming it, without `ok`. */
function isConfirmation(row: Record<string, unknown>, namedLeaf: Doc | undefined): boolean {
  if (row.error || (getNumber(row, 'status') ?? 0) >= 400) return false;
  if (row.ok) return !row.rev || namedLeaf !== undefined;
  const suggestsFailure = ['ok', 'error', 'reason'].some((name) => name in row);
  return namedLeaf !== undefined && !suggestsFailure;
}

/** Converts the error of a request for a single document to the format of a `bulkDocs` result. */
export function toErrorResult(
  { id, rev }: { id: string; rev?: string },
  error: unknown,
): BulkDocsResult {
  const { status, code, ...fields } = inspectError(error);
  // PouchDB only reports an error's own properties, and the platform's errors inherit their name.
  const name = isRecord(error) && Object.hasOwn(error, 'name') ? fields.name : 'Error';
  // PouchDB has no usable message for a proxy's error page, so that one can name the document.
  const isErrorPage = code === 'fast_sync_status' && name === 'Error';
  const message = isErrorPage ? `${id}: ${fields.message}` : fields.message;
  return {
    id,
    ...(rev && { rev }),
    error: name || 'error',
    name,
    status,
    reason: isErrorPage ? message : (fields.reason ?? message),
    message,
    code,
  };
}

/** Adds the properties that apps read, like `generateErrorFromResponse` in pouchdb-errors. */
function toPouchError(row: Record<string, unknown>, doc: Doc): BulkDocsResult {
  const status = row.error === 'conflict' ? 409 : (getNumber(row, 'status') ?? 500);
  const name = getString(row, 'error');
  return {
    ...row,
    id: doc._id,
    rev: doc._rev,
    name,
    status,
    message: row.reason,
    stack: new Error().stack,
  };
}

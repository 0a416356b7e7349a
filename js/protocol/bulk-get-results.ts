// Validates `_bulk_get` responses, and matches their results to the requested revisions.
// See https://docs.couchdb.org/en/stable/api/database/bulk-api.html#db-bulk-get
import { badShapeError, isMissingRevision, type RequestContext } from '../core/errors.ts';
import { getProperty, getString, isArrayOf, isRecord, isString } from '../util/guards.ts';
import { descendsFrom } from './revisions.ts';
import type { BulkGetResult, BulkGetRow, Doc, RevisionRef } from './types.ts';

/** What a response says about one requested revision. */
export type RevisionOutcome =
  /** With `latest=true`, `docs` may be the leaves that descend from the revision. */
  | { type: 'found'; docs: Doc[] }
  /** The source reports that it does not have the revision. A replica may just lack it for now. */
  | { type: 'missing' }
  /** All rows are about other requested revisions, as from a gateway that hides this one. */
  | { type: 'omitted' }
  | { type: 'error'; error: unknown };

export interface RevisionRead {
  revision: RevisionRef;
  outcome: RevisionOutcome;
}

export function isDoc(value: unknown): value is Doc {
  return isRecord(value) && isString(value._id) && isString(value._rev);
}

function isBulkGetRow(value: unknown): value is BulkGetRow {
  if (!isRecord(value)) return false;
  if (value.ok) return isDoc(value.ok);
  // A gateway may hide a document by removing it from its row.
  const isEmptied = Object.keys(value).every((name) => name === 'ok');
  return isEmptied || Boolean(value.missing ?? value.error);
}

export function docsOf(rows: readonly BulkGetRow[]): Doc[] {
  return rows.map(({ ok }) => ok).filter((doc): doc is Doc => Boolean(doc));
}

export function isBulkGetResult(value: unknown): value is BulkGetResult {
  return (
    isRecord(value) && isString(value.id) && isArrayOf(value.docs, isBulkGetRow) && !value.error
  );
}

/**
 * Returns the `results` of a response.
 *
 * @throws {FastSyncError} if they are invalid, or one holds another document than it names.
 */
export function parseBulkGetResults(body: unknown, context: RequestContext): BulkGetResult[] {
  const results = getProperty(body, 'results');
  if (getProperty(body, 'error') || !isArrayOf(results, isBulkGetResult))
    throw badShapeError(context, 'the response has no valid `results`');
  const wrong = results.find(({ id, docs }) => docs.some(({ ok }) => ok && ok._id !== id));
  if (wrong) throw badShapeError(context, `the result for ${wrong.id} holds another document`);
  return results;
}

/**
 * Matches a response regardless of how its rows are grouped or ordered, using the documents'
 * histories. A leaf that descends from several of the revisions is only returned for the first.
 *
 * @returns A function that returns the outcomes for some of the requested revisions.
 */
export function matchByDocument(
  results: readonly BulkGetResult[],
  requested: readonly RevisionRef[],
): (revisions: readonly RevisionRef[]) => RevisionRead[] {
  const rowsById = new Map<string, BulkGetRow[]>();
  for (const { id, docs } of results) rowsById.set(id, rowsById.get(id)?.concat(docs) ?? docs);
  const returnedDocs = new Set<Doc>();
  let unansweredOutcome: RevisionOutcome | undefined;

  const outcomeOf = ({ id, rev }: RevisionRef): RevisionOutcome => {
    const rows = rowsById.get(id) ?? [];
    let docs: Doc[] | undefined;
    for (const { ok: doc } of rows) {
      if (!doc || !descendsFrom(doc, rev)) continue;
      docs ??= [];
      if (!returnedDocs.has(doc)) docs.push(doc);
      returnedDocs.add(doc);
    }
    if (docs) return { type: 'found', docs };
    const failedRow = rows.find((row) => isFailedRow(row) && isRowFor(row, rev));
    if (failedRow)
      return isErrorRow(failedRow)
        ? { type: 'error', error: failedRow.error }
        : { type: 'missing' };
    unansweredOutcome ??= outcomeOfUnanswered(rowsById, requested);
    return unansweredOutcome;
  };
  return (revisions) => revisions.map((revision) => ({ revision, outcome: outcomeOf(revision) }));
}

/** A row that matches no requested revision may report the failure of any of them. */
function outcomeOfUnanswered(
  rowsById: ReadonlyMap<string, BulkGetRow[]>,
  requested: readonly RevisionRef[],
): RevisionOutcome {
  const matched = new Set(
    requested.flatMap(({ id, rev }) => rowsById.get(id)?.filter((row) => isRowFor(row, rev)) ?? []),
  );
  const rows = Array.from(rowsById.values()).flat();
  const unmatched = rows.find((row) => !matched.has(row));
  if (!unmatched) return { type: 'omitted' };
  return { type: 'error', error: unmatched.error ?? 'the response is about another revision' };
}

function isRowFor(row: BulkGetRow, rev: string): boolean {
  return row.ok ? descendsFrom(row.ok, rev) : (revOf(row) ?? rev) === rev;
}

function revOf(row: BulkGetRow): string | undefined {
  return row.ok?._rev ?? row.missing ?? getString(row.error, 'rev');
}

function isFailedRow({ ok, missing, error }: BulkGetRow): boolean {
  return !ok && Boolean(missing ?? error);
}

function isErrorRow({ error }: BulkGetRow): boolean {
  return Boolean(error) && !isMissingRevision(error);
}

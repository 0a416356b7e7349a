// Reads the documents of a push from the local database: with stubs, then their attachments, and
// just before their upload once more those that were edited meanwhile.

import type { Outcome, Report } from '../../pkg/engine.js';
import { totalStubBytes } from '../databases/common/attachments.ts';
import { type FetchResult, mergeResults, toResult } from '../databases/common/fetch-result.ts';
import type { PlannedRequest } from '../databases/couch/planned-request.ts';
import { findLargeUploads } from '../databases/couch/upload/upload-stubs.ts';
import { followEdits } from '../databases/local/current-leaves.ts';
import { asPouchDatabase, serverOf } from '../databases/open.ts';
import { addAttachments, announceFiles } from '../databases/pouch/pouch-documents.ts';
import { isWrapped } from '../pouchdb-internals/wrappers.ts';
import { matchByDocument } from '../protocol/bulk-get-results.ts';
import { attachmentsOf } from '../protocol/revisions.ts';
import type { Doc, RevisionRef } from '../protocol/types.ts';
import { totalJsonLength } from '../util/json.ts';
import { flatMap } from '../util/lists.ts';
import type { Host } from './host.ts';
import type { Row } from './rows.ts';
import type { TransferContext } from './types.ts';
import { isReadFailure, isWithheldByApp } from './undelivered.ts';

const NOTHING: FetchResult = { docs: [], undelivered: [] };

/** A revision that cannot be read counts as done, until {@link refreshRows} has looked at it. */
export async function readRows(
  request: PlannedRequest<Row>,
  host: Host,
  skipsFiles: boolean,
): Promise<void> {
  const { source, events } = host.context;
  const rows = request.items;
  const revisions = flatMap(rows, ({ missing = [] }) => missing);
  const readsOf = matchByDocument(
    await asPouchDatabase(source).readRevisions(revisions),
    revisions,
  );
  for (const row of rows) row.fetched = toResult(readsOf(row.missing ?? []));
  const docs = flatMap(rows, docsOf);
  const byteCount = totalJsonLength(docs);
  const largeIds = await announce(docs, host, skipsFiles);
  events.notify({ type: 'documentsRead', count: rows.length, byteCount });
  request.report(rows, (row) => outcomeAfterRead(row, largeIds), byteCount);
}

export async function readAttachmentsOfRows(
  request: PlannedRequest<Row>,
  host: Host,
): Promise<void> {
  const rows = request.items;
  const options = {
    ...host.context,
    source: asPouchDatabase(host.context.source),
    signal: request.signal,
  };
  const { docs, undelivered } = await addAttachments(flatMap(rows, docsOf), options);
  if (undelivered.length > 0) {
    for (const row of rows) {
      const own = docsOf(row);
      const unread = undelivered.filter(({ revision }) =>
        own.some(({ _id }) => _id === revision.id),
      );
      row.fetched = {
        docs: own.filter((doc) => docs.includes(doc)),
        undelivered: [...(row.fetched?.undelivered ?? []), ...unread],
      };
    }
  }
  request.report(rows);
}

/**
 * Replaces documents that were edited or made private since they were listed.
 *
 * @returns What the engine has to know about each row, if anything.
 */
export async function refreshRows(
  rows: Row[],
  host: Host,
  { skipsFiles, signal }: { skipsFiles: boolean; signal: AbortSignal },
): Promise<(Report | undefined)[]> {
  const { context, sideTransfers, startSeq } = host;
  const source = asPouchDatabase(context.source);
  const refresh = followEdits(source, {
    options: context.options,
    changes: rows.map(({ change }) => change),
    startSeq,
    compare: (documents) => sideTransfers.compare(documents, signal),
    onReplaced: (seq) => (host.comparesUpToSeq = Math.max(host.comparesUpToSeq, seq)),
  });
  const read = mergeResults(rows.map(({ fetched = NOTHING }) => fetched));
  const current = (await refresh?.(read)) ?? read;
  const findings = new Map<Row, Report>();
  if (current !== read) {
    const [oldDocs, currentDocs] = [new Set(read.docs), new Set(current.docs)];
    const newDocs = current.docs.filter((doc) => !oldDocs.has(doc));
    const largeIds = await announce(newDocs, host, skipsFiles);
    const small = newDocs.filter(({ _id }) => !largeIds.has(_id));
    const added = await addAttachments(small, { ...context, source, refresh, signal });
    const undelivered = [...current.undelivered, ...added.undelivered];
    for (const row of rows) {
      const { id } = row.change;
      const addedDocs = added.docs.filter(({ _id }) => _id === id);
      if (addedDocs.length > 0) findings.set(row, 'edited');
      if (largeIds.has(id)) findings.set(row, 'largeFile');
      row.fetched = {
        docs: [...docsOf(row).filter((doc) => currentDocs.has(doc)), ...addedDocs],
        undelivered: undelivered.filter(({ revision }) => revision.id === id),
      };
    }
  }
  return rows.map((row) => {
    const failure = row.fetched?.undelivered.find(isReadFailure);
    if (!failure) return findings.get(row);
    return isWithheldByApp(failure, context) ? 'withheld' : 'unreadable';
  });
}

/** Reads a revision with stubs, unless it is unknown what a wrapper would make of it. */
export async function readAncestor(
  { source, target }: TransferContext,
  revision: RevisionRef,
): Promise<Doc | undefined> {
  return isWrapped(target.pouch, 'bulkDocs') ? undefined : source.readUntransformed?.(revision);
}

function docsOf({ fetched = NOTHING }: Row): Doc[] {
  return fetched.docs;
}

/** Announces the files of some documents. Returns the IDs of those whose upload would be large. */
async function announce(
  docs: Doc[],
  { context, signal }: Host,
  skipsFiles: boolean,
): Promise<Set<string>> {
  const { events } = context;
  const server = skipsFiles ? serverOf(context.target) : undefined;
  const lookup = {
    docs,
    signal,
    readAncestor: (revision: RevisionRef) => readAncestor(context, revision),
  };
  const large = server ? await findLargeUploads(server, lookup) : [];
  const largeIds = new Set(large.map(({ revision }) => revision.id));
  for (const lacking of large) events.notify({ type: 'filesExpected', lacking });
  announceFiles(
    docs.filter(({ _id }) => !largeIds.has(_id)),
    (event) => events.notify(event),
  );
  return largeIds;
}

function outcomeAfterRead(row: Row, largeIds: Set<string>): Outcome {
  const stubs = flatMap(docsOf(row), attachmentsOf);
  if (stubs.length === 0) return 'done';
  // A wrapper may have renamed the document, which then cannot be read again.
  const isLarge = largeIds.has(row.change.id);
  return {
    sizes: [totalStubBytes(stubs)],
    compressibleBytes: 0,
    docBytes: 0,
    allowsBulk: true,
    isLarge,
  };
}

// Sends a planned download, and records what arrives for each of its documents.

import pLimit from 'p-limit';
import { matchByDocument } from '../../../protocol/bulk-get-results.ts';
import type { BulkGetResult } from '../../../protocol/types.ts';
import { awaitLater } from '../../../util/async.ts';
import { flatMap } from '../../../util/lists.ts';
import type { Database } from '../../database.ts';
import { BulkAttachmentRequest } from '../attachments/bulk-attachments.ts';
import { findSharingDocs } from '../attachments/shared-downloads.ts';
import type { PlannedRequest } from '../planned-request.ts';
import type { DownloadContext, ResultsPart } from '../streamed-request.ts';
import type { DocumentDownload } from './document-download.ts';
import { readRevisions } from './read-revisions.ts';

/** Documents that are looked up in the target at once. */
const MAX_CONCURRENT_LOOKUPS = 20;

type Request = PlannedRequest<DocumentDownload>;

interface Context extends Omit<DownloadContext, 'planned'> {
  target: Database;
  /** Attachments that the target has are not downloaded. */
  mayReuse: boolean;
}

export async function download(planned: Request, context: Context): Promise<void> {
  const { method, attachment, bulkGetPath } = planned.plan;
  const isBulk = method === 'multipartAttachments' || method === 'inlineAttachments';
  if (isBulk && bulkGetPath) return readAttachments(planned, bulkGetPath, context);
  if (attachment === undefined) return readDocs(planned, context);
  const outcome = await planned.item.fetchAttachment(attachment, { ...context, planned });
  planned.report(planned.items, () => outcome);
}

async function readDocs(planned: Request, context: Context): Promise<void> {
  const revisions = flatMap(planned.items, (document) => document.revisions);
  // The engine confirms an omission by requesting the document alone, from all replicas.
  const isOmissionFinal = planned.items.length === 1 && planned.plan.method !== 'readOneReplica';
  const pending = new Set(planned.items);
  const allResults: BulkGetResult[] = [];
  const reports: Promise<void>[] = [];

  const onPart = ({ results, byteCount, isLast }: ResultsPart) => {
    allResults.push(...results);
    const readsOf = matchByDocument(isLast ? allResults : results, revisions);
    const answered: DocumentDownload[] = [];
    for (const document of pending) {
      const reads = readsOf(document.revisions);
      // Only the whole response shows that it lacks a revision.
      if (!isLast && reads.some(({ outcome }) => outcome.type !== 'found')) continue;
      document.recordRead(reads, { isOmissionFinal });
      pending.delete(document);
      answered.push(document);
    }
    if (answered.some(({ isRead }) => !isRead)) context.stats.recordRetry();
    reports.push(awaitLater(reportDocs(planned, answered, byteCount, context)));
  };
  try {
    await readRevisions(revisions, { ...context, planned, onPart });
  } finally {
    await Promise.all(reports);
  }
}

async function reportDocs(
  planned: Request,
  documents: DocumentDownload[],
  byteCount: number,
  { target, mayReuse, onDownload }: Context,
): Promise<void> {
  const incomplete = documents.filter(({ isRead, lacksAttachments }) => isRead && lacksAttachments);
  if (mayReuse) {
    const lookUp = (document: DocumentDownload) => document.lookUpIn(target);
    await pLimit(MAX_CONCURRENT_LOOKUPS).map(incomplete, lookUp);
  }
  const sharingDocs = findSharingDocs(incomplete.flatMap(({ docs }) => docs));
  for (const document of incomplete) {
    document.recordSharing(sharingDocs);
    for (const lacking of document.listLackingFiles())
      onDownload?.({ type: 'filesExpected', lacking });
  }
  onDownload?.({ type: 'documentsRead', count: documents.length, byteCount });
  planned.report(documents, ({ outcome }) => outcome, byteCount);
}

async function readAttachments(planned: Request, path: string, context: Context): Promise<void> {
  const docs = planned.items.flatMap((document) => document.docsWithFiles);
  const request = new BulkAttachmentRequest(docs, { ...context, planned });
  let isComplete = false;
  try {
    await request.send(path);
    isComplete = true;
  } finally {
    const answered: DocumentDownload[] = [];
    for (const document of planned.items) {
      const [received] = document.docsWithFiles.map((doc) => request.received.get(doc));
      if (received) document.recordBulk(received);
      if (received || isComplete) answered.push(document);
    }
    planned.report(answered, ({ outcome }) => outcome);
  }
}

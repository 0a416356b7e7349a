// Adds the attachment data to documents that were fetched without the engine. As in PouchDB, each
// attachment is read with a request or call of its own, unless the target has it or it arrives in
// bulk.
import type { Database } from '../../database/database.js';
import { FastSyncError, isLoginFailure, isMissingRevision } from '../../errors.js';
import { isThrottled } from '../../http/retry-policy.js';
import type { BinaryData } from '../../platform/binary.js';
import { hasSafeDocumentPath } from '../../protocol/paths.js';
import { attachmentsOf } from '../../protocol/revisions.js';
import type { Attachment, Doc } from '../../protocol/types.js';
import type { StatsCollector } from '../../stats.js';
import type { BulkDownloader } from './bulk-download.js';
import { AttachmentDownload } from './download.js';
import { isTransient, type AttachmentScheduler } from './scheduler.js';
import { findUnreadable, readAttachment, tryToReuse, type DataByStub } from './stubs.js';

/**
 * If more documents in a row use up their retries, the server is assumed to fail for all of them.
 */
const MAX_CONSECUTIVE_FAILURES = 10;

export interface IndividualFetchOptions {
  source: Database;
  /** A local target. Attachments that it already has are copied instead of downloaded. */
  reuseFrom: Database | undefined;
  /** Is tried before GETs, unless the app has replaced `getAttachment`. */
  bulkDownloader: BulkDownloader | undefined;
  scheduler: AttachmentScheduler;
  stats: StatsCollector;
}

export interface IndividualFetchResult {
  /** The documents whose attachments all have data, in their original order. */
  complete: Doc[];
  /** The source no longer has these revisions: they were edited and compacted in the meantime. */
  missing: Doc[];
  failed: { doc: Doc; error: unknown }[];
}

/**
 * Replaces the attachment stubs of `docs` with data, in place. A document whose attachments cannot
 * be read does not affect the others.
 *
 * @throws if the source is down, throttles or rejects the credentials, or the scheduler is aborted.
 */
export async function fetchAttachmentsIndividually(
  docs: Doc[],
  options: IndividualFetchOptions,
): Promise<IndividualFetchResult> {
  const { source, reuseFrom, bulkDownloader, scheduler, stats } = options;
  const server = source.isHttp && source.isUnmodified('getAttachment') ? source : undefined;
  const docsWithStubs = docs.filter((doc) => attachmentsOf(doc).length > 0);
  const unreadable = await findUnreadable(source, docsWithStubs);
  const available: DataByStub = new Map();
  const missing: Doc[] = [];
  const failed: IndividualFetchResult['failed'] = [];
  let consecutiveFailures = 0;

  async function affectsAllDocs(error: unknown): Promise<boolean> {
    if (scheduler.isAborted || isLoginFailure(error) || isThrottled(error)) return true;
    if (!source.isRemote || !isTransient(error)) return false;
    consecutiveFailures += 1;
    return consecutiveFailures > MAX_CONSECUTIVE_FAILURES || !(await server?.isResponding());
  }

  async function readFromSource(
    doc: Doc,
    name: string,
    stub: Attachment,
  ): Promise<BinaryData | string> {
    const reused = available.get(stub);
    if (reused) return reused.data;
    if (!unreadable.includes(stub))
      return scheduler.run(() => readAttachment(source.pouch, doc, name));
    // The `indexeddb` adapter returns the data of a revision that has never won with its stub.
    if (stub.data !== undefined) return stub.data;
    const message = `The database has lost the data of ${JSON.stringify(name)}`;
    throw new FastSyncError(message, { code: 'fast_sync_attachment', status: 404 });
  }

  async function tryToComplete(doc: Doc): Promise<boolean> {
    if (attachmentsOf(doc).length === 0) return true;
    const download = server && new AttachmentDownload(doc, { source: server, scheduler, stats });
    try {
      await fillStubs(doc, (name, stub) =>
        download
          ? download.fetch(name, stub, available.get(stub))
          : readFromSource(doc, name, stub),
      );
      consecutiveFailures = 0;
      return true;
    } catch (error) {
      if (await affectsAllDocs(error)) throw error;
      const isMissing = download
        ? download.isRevisionMissing
        : await isRevisionMissing(source, doc);
      if (isMissing) missing.push(doc);
      else failed.push({ doc, error });
      return false;
    }
  }

  if (source.isRemote && reuseFrom) {
    await Promise.all(docsWithStubs.map((doc) => readUnchanged(reuseFrom, doc, available)));
  }
  if (server) await bulkDownloader?.download(docsWithStubs, available);
  const isComplete = await Promise.all(docs.map(tryToComplete));
  return { complete: docs.filter((_, index) => isComplete[index]), missing, failed };
}

async function fillStubs(
  doc: Doc,
  fetchData: (name: string, stub: Attachment) => Promise<BinaryData | string>,
): Promise<void> {
  await Promise.all(
    attachmentsOf(doc).map(async ([name, attachment]) => {
      attachment.data = await fetchData(name, attachment);
      delete attachment.stub;
      delete attachment.length;
    }),
  );
}

/** Reads the attachments that the target's winning revision has with the same name and digest. */
async function readUnchanged(target: Database, doc: Doc, available: DataByStub): Promise<void> {
  try {
    const winner = await target.pouch.get(doc._id);
    for (const [name, stub] of attachmentsOf(doc)) {
      if (!stub.digest || winner._attachments?.[name]?.digest !== stub.digest) continue;
      const data = await tryToReuse(target, winner, name);
      if (data) available.set(stub, { data });
    }
  } catch (error) {
    // Whatever was not read is downloaded. Usually the target simply does not have the document.
    if (!isMissingRevision(error)) target.log.debug('Reading local attachments failed', error);
  }
}

async function isRevisionMissing(source: Database, doc: Doc): Promise<boolean> {
  // If a proxy may have altered the path, a 404 does not mean that the revision is missing.
  if (source.isRemote && !hasSafeDocumentPath(doc._id)) return false;
  return source.pouch.get(doc._id, { rev: doc._rev }).then(() => false, isMissingRevision);
}

// Reads attachments as PouchDB's replicator does: with `getAttachment` for each one that the target
// lacks. It retries no request.

import pLimit from 'p-limit';
import { FastSyncError, isMissingRevision, revisionError, throwIfSet } from '../../core/errors.ts';
import { DEFAULT_CONCURRENCY } from '../../core/options.ts';
import {
  concernsAllRequests,
  isNetworkError,
  markAsNetworkError,
} from '../../http/error-classes.ts';
import { isHtml } from '../../http/types.ts';
import { type BinaryData, byteLengthOf } from '../../platform/binary.ts';
import { hasSafeDocumentPath } from '../../protocol/paths.ts';
import { attachmentsOf, generationOf, revisionOf } from '../../protocol/revisions.ts';
import type { Attachment, Doc, RevisionRef } from '../../protocol/types.ts';
import type { Options } from '../../public-types.ts';
import { throwIfAborted } from '../../util/async.ts';
import { getProperty } from '../../util/guards.ts';
import {
  findReusable,
  findUnreadable,
  readAttachment,
  setAttachmentData,
  startsAsHtml,
  toLackingFiles,
} from '../common/attachments.ts';
import {
  type DownloadEvent,
  type FetchResult,
  mergeResults,
  missingOf,
  type Refresh,
  type Undelivered,
} from '../common/fetch-result.ts';
import type { Database } from '../database.ts';
import type { PouchSource } from './pouch-source.ts';

/** How often a document may be replaced while its attachments are read. Then the attempt ends. */
const MAX_REFRESHES = 5;

interface AttachmentOptions {
  source: PouchSource;
  target: Database;
  pluginOptions: Options;
  /** Take the data from a local target if that has it, instead of downloading it. */
  mayReuse?: boolean;
  /** An edit and a compaction may remove a local revision before its attachments are read. */
  refresh?: Refresh | undefined;
  signal: AbortSignal;
}

/** The target may have the attachments of an edit, so those are not reported as files. */
export function announceFiles(docs: Doc[], onDownload: (event: DownloadEvent) => void): void {
  for (const doc of docs.filter(({ _attachments }) => _attachments)) {
    const lacking = toLackingFiles(doc, attachmentsOf(doc));
    const isLarge = lacking.isLarge && generationOf(doc._rev) === 1;
    onDownload({ type: 'filesExpected', lacking: { ...lacking, isLarge } });
  }
}

/** Replaces the stubs with data, in place. Without `refresh`, the documents keep their order. */
export async function addAttachments(
  docs: Doc[],
  options: AttachmentOptions,
): Promise<FetchResult> {
  const { refresh } = options;
  let result = await readAttachments(docs, options);
  for (let tries = 0; refresh && tries < MAX_REFRESHES; tries++) {
    const missing = missingOf(result);
    if (missing.length === 0) break;
    const others = result.undelivered.filter(({ reason }) => reason !== 'missing');
    const current = await refresh({ docs: [], undelivered: missing });
    const kept = { docs: result.docs, undelivered: [...others, ...current.undelivered] };
    result = mergeResults([kept, await readAttachments(current.docs, options)]);
  }
  return result;
}

async function readAttachments(docs: Doc[], options: AttachmentOptions): Promise<FetchResult> {
  const { source, target, pluginOptions, signal } = options;
  const docsWithStubs = docs.filter((doc) => attachmentsOf(doc).length > 0);
  const unreadable = await findUnreadable(source, docsWithStubs);
  const mayReuse = options.mayReuse && source.isRemote && !target.isRemote;
  // PouchDB requests all attachments of a batch at once.
  const limit = pLimit(
    pluginOptions.concurrency ?? (source.isRemote ? Infinity : DEFAULT_CONCURRENCY),
  );
  const errors = new Map<Doc, Error>();

  const complete = async (doc: Doc) => {
    const stubs = attachmentsOf(doc);
    const reusable = mayReuse ? await findReusable(target, doc._id, stubs) : undefined;
    const read = async ([name, stub]: [string, Attachment]) => {
      const stored = unreadable.includes(stub)
        ? dataOfUnreadable(name, stub)
        : await reusable?.get(stub)?.();
      setAttachmentData(stub, stored ?? (await limit(readData, doc, name, stub, options)));
    };
    await Promise.all(stubs.map(read)).catch((error: unknown) =>
      errors.set(doc, attachmentError(doc, error)),
    );
  };
  await Promise.all(docsWithStubs.map(complete));
  throwIfAborted(signal);
  if (source.isRemote) throwIfSet(Array.from(errors.values()).find(concernsAllRequests));
  const undelivered = await Promise.all(
    Array.from(errors, ([doc, error]) => toUndelivered(source, revisionOf(doc), error)),
  );
  return { docs: docs.filter((doc) => !errors.has(doc)), undelivered };
}

async function readData(
  doc: Doc,
  name: string,
  stub: Attachment,
  { source, signal }: AttachmentOptions,
): Promise<BinaryData> {
  throwIfAborted(signal);
  const read = () => readAttachment(source.pouch, doc, name);
  if (!source.isRemote) return read();
  const data = await source.call(read);
  await rejectPortalPage(source, data, stub);
  return data;
}

/** A captive portal responds with status 200, and a stored attachment is never corrected. */
async function rejectPortalPage(
  source: PouchSource,
  data: BinaryData,
  stub: Attachment,
): Promise<void> {
  // PouchDB sets `type` to the response's content type, on a `Buffer` too.
  const isLabelledAsHtml = isHtml(String(getProperty(data, 'type')));
  if (!isLabelledAsHtml || byteLengthOf(data) === stub.length) return;
  if (!isHtml(stub.content_type) && (await startsAsHtml(data)))
    throw new Error('the response is an HTML page');
  // The attachment may be decrypted. A portal would make this request fail.
  await source.info();
}

/** The revision may have been edited and compacted since it was read. */
async function toUndelivered(
  source: PouchSource,
  revision: RevisionRef,
  error: Error,
): Promise<Undelivered> {
  const { id, rev } = revision;
  // If a proxy may have altered the path, a 404 does not mean that the revision is missing.
  const mayBeMissing = !source.isRemote || hasSafeDocumentPath(id);
  const isMissing =
    mayBeMissing && (await source.pouch.get(id, { rev }).then(() => false, isMissingRevision));
  return isMissing ? { reason: 'missing', revision } : { reason: 'failed', revision, error };
}

/** The `indexeddb` adapter returns the data of a revision that has never won with its stub. */
function dataOfUnreadable(name: string, { data }: Attachment): BinaryData | string {
  if (data !== undefined) return data;
  const message = `The database has lost the data of ${JSON.stringify(name)}`;
  throw new FastSyncError(message, { code: 'fast_sync_attachment', status: 404 });
}

/** PouchDB's HTTP adapter throws the response itself, which has no message. */
function attachmentError(doc: Doc, cause: unknown): Error {
  const error = revisionError(revisionOf(doc), cause, 'fast_sync_attachment');
  if (isNetworkError(cause)) markAsNetworkError(error);
  return error;
}

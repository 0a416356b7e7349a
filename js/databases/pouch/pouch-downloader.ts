// Downloads documents as PouchDB's replicator does: with `bulkGet`, and then with `getAttachment`
// for each attachment that the target lacks. It retries no request.
import pLimit, { type LimitFunction } from 'p-limit';
import pMap from 'p-map';
import { FastSyncError, isMissingRevision, revisionError, throwIfSet } from '../../core/errors.js';
import { BUILTIN_BATCH_SIZE, DEFAULT_CONCURRENCY, isLargeBatchSize } from '../../core/options.js';
import {
  concernsAllRequests,
  isNetworkError,
  markAsNetworkError,
} from '../../http/error-classes.js';
import { isHtml } from '../../http/types.js';
import { type BinaryData, byteLengthOf } from '../../platform/binary.js';
import { hasSafeDocumentPath } from '../../protocol/paths.js';
import { attachmentsOf, groupRevisions, revisionOf } from '../../protocol/revisions.js';
import type { Attachment, Doc, RevisionRef } from '../../protocol/types.js';
import { throwIfAborted } from '../../util/async.js';
import { getProperty } from '../../util/guards.js';
import { readAttachment, setAttachmentData } from '../common/attachment-stubs.js';
import type {
  Downloader,
  DownloaderOptions,
  FetchJob,
  FetchResult,
  Refresh,
  Undelivered,
} from '../common/downloader.js';
import { maxBufferBytesOf } from '../common/read-sizer.js';
import { restoreAttachments } from '../common/repair-attachments.js';
import { findReusable } from '../common/reuse-attachments.js';
import { startsAsHtml } from '../common/sniff-html.js';
import type { DownloadContext } from '../database.js';
import { PouchFetchJob } from './fetch-job.js';
import type { PouchSource } from './pouch-source.js';
import { RevisionQueue } from './revision-queue.js';

type PouchContext = DownloadContext & { source: PouchSource };

export class PouchDownloader implements Downloader {
  readonly #context: PouchContext;
  readonly #signal: AbortSignal;
  readonly #queue: RevisionQueue;
  /** PouchDB requests all attachments of a batch at once. */
  readonly #limitDocs: LimitFunction;
  readonly #limitAttachments: LimitFunction;
  readonly #isTargetEmpty: () => boolean;

  constructor(context: PouchContext, options: DownloaderOptions) {
    const { isTargetEmpty = () => false, batchSize, signal } = options;
    const { source, pluginOptions } = context;
    const defaultConcurrency = source.isRemote ? Infinity : DEFAULT_CONCURRENCY;
    const readsWholeBatches = source.isRemote && isLargeBatchSize(batchSize);
    this.#context = context;
    this.#signal = signal;
    this.#queue = new RevisionQueue(source, maxBufferBytesOf(pluginOptions), signal, {
      readsWholeBatches,
    });
    this.#limitDocs = pLimit(readsWholeBatches ? Infinity : BUILTIN_BATCH_SIZE);
    this.#limitAttachments = pLimit(pluginOptions.concurrency ?? defaultConcurrency);
    this.#isTargetEmpty = isTargetEmpty;
  }

  enqueue(revisions: readonly RevisionRef[], refresh?: Refresh): FetchJob {
    throwIfAborted(this.#signal);
    const documents = groupRevisions(revisions);
    this.#queue.enqueue(documents);
    return new PouchFetchJob(documents, {
      context: this.#context,
      fetchNext: (maxCount, waitForAll) => this.#queue.take(maxCount, waitForAll),
      complete: (docs) => this.addAttachments(docs),
      refresh,
    });
  }

  /** Replaces the stubs with data, in place. The result keeps the order of the documents. */
  addAttachments(docs: Doc[]): Promise<FetchResult> {
    const { source, target } = this.#context;
    const mayReuse = source.isRemote && !target.isRemote && !this.#isTargetEmpty();
    return this.#complete(docs, { mayReuse });
  }

  restoreAttachments(docs: Doc[]): Promise<boolean> {
    return restoreAttachments(this.#context.target, docs, async (doc) => {
      const result = await this.#complete([doc], { mayReuse: false });
      return result.docs[0];
    });
  }

  async #complete(docs: Doc[], { mayReuse }: { mayReuse: boolean }): Promise<FetchResult> {
    const { source, target } = this.#context;
    const docsWithStubs = docs.filter((doc) => attachmentsOf(doc).length > 0);
    const unreadable = await source.findUnreadableAttachments(docsWithStubs);
    const errors = new Map<Doc, Error>();
    const completeDoc = async (doc: Doc) => {
      const stubs = attachmentsOf(doc);
      const reusable = mayReuse ? await findReusable(target, doc._id, stubs) : undefined;
      try {
        await pMap(stubs, async ([name, stub]) => {
          const stored = unreadable.includes(stub)
            ? dataOfUnreadable(name, stub)
            : await reusable?.get(stub)?.();
          setAttachmentData(stub, stored ?? (await this.#read(doc, name, stub)));
        });
      } catch (error) {
        errors.set(doc, attachmentError(doc, error));
      }
    };
    await Promise.all(docsWithStubs.map((doc) => this.#limitDocs(completeDoc, doc)));
    throwIfAborted(this.#signal);
    if (source.isRemote) throwIfSet(Array.from(errors.values()).find(concernsAllRequests));
    const undelivered = await pMap(Array.from(errors), ([doc, error]) =>
      this.#toUndelivered(revisionOf(doc), error),
    );
    return { docs: docs.filter((doc) => !errors.has(doc)), undelivered };
  }

  #read(doc: Doc, name: string, stub: Attachment): Promise<BinaryData> {
    const { source } = this.#context;
    return this.#limitAttachments(async () => {
      throwIfAborted(this.#signal);
      const read = () => readAttachment(source.pouch, doc, name);
      if (!source.isRemote) return read();
      const data = await source.call(read);
      await this.#rejectPortalPage(data, stub);
      return data;
    });
  }

  /** A captive portal responds with status 200, and a stored attachment is never corrected. */
  async #rejectPortalPage(data: BinaryData, stub: Attachment): Promise<void> {
    // PouchDB sets `type` to the response's content type, on a `Buffer` too.
    const isLabelledAsHtml = isHtml(String(getProperty(data, 'type')));
    if (!isLabelledAsHtml || byteLengthOf(data) === stub.length) return;
    if (!isHtml(stub.content_type) && (await startsAsHtml(data)))
      throw new Error('the response is an HTML page');
    // The attachment may be decrypted. A portal would make this request fail.
    await this.#context.source.info();
  }

  async #toUndelivered(revision: RevisionRef, error: Error): Promise<Undelivered> {
    if (await this.#isMissing(revision)) return { reason: 'missing', revision };
    return { reason: 'failed', revision, error };
  }

  /** Whether the revision was edited and compacted since it was read. */
  async #isMissing({ id, rev }: RevisionRef): Promise<boolean> {
    const { source } = this.#context;
    // If a proxy may have altered the path, a 404 does not mean that the revision is missing.
    if (source.isRemote && !hasSafeDocumentPath(id)) return false;
    return source.pouch.get(id, { rev }).then(() => false, isMissingRevision);
  }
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

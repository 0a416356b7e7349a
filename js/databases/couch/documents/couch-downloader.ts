// Downloads the documents of one attempt from a server. All of them are items of one job, so the
// planner prefetches across batches, and one buffer covers documents and attachments.
import pMap from 'p-map';
import { BUILTIN_BATCH_SIZE } from '../../../core/options.ts';
import { canGunzip } from '../../../platform/gzip.ts';
import { matchByDocument } from '../../../protocol/bulk-get-results.ts';
import { averageDocBytes } from '../../../protocol/database-info.ts';
import {
  attachmentsOf,
  groupRevisions,
  revisionOf,
  toDocLeaves,
} from '../../../protocol/revisions.ts';
import type {
  BulkGetResult,
  DatabaseInfo,
  Doc,
  DocLeaves,
  RevisionRef,
} from '../../../protocol/types.ts';
import { awaitLater, throwIfAborted } from '../../../util/async.ts';
import { flatMap } from '../../../util/lists.ts';
import { restoreAttachments, totalStubBytes } from '../../common/attachments.ts';
import type {
  DownloadContext,
  Downloader,
  DownloaderOptions,
  FetchJob,
  FetchResult,
} from '../../common/downloader.ts';
import { maxBufferBytesOf } from '../../common/read-sizer.ts';
import { BulkAttachmentRequest } from '../attachments/bulk-attachments.ts';
import { findSharingDocs } from '../attachments/shared-downloads.ts';
import { defaultDownloadLimits, defaultReadSettings, Job } from '../job.ts';
import type { PlannedRequest } from '../planned-request.ts';
import type { Server } from '../server/server.ts';
import type { ResultsPart } from '../streamed-request.ts';
import { DocumentDownload } from './document-download.ts';
import { readRevisions } from './read-revisions.ts';

/** Documents that are looked up in the target at once. */
const MAX_CONCURRENT_LOOKUPS = 20;

type Context = DownloadContext & { source: Server };
type Request = PlannedRequest<DocumentDownload>;

export class CouchDownloader implements Downloader {
  readonly #context: Context;
  readonly #options: DownloaderOptions;
  /** Is opened for the first revisions. By then, responses have shown what the server supports. */
  #job: Promise<Job<DocumentDownload>> | undefined;

  constructor(context: Context, options: DownloaderOptions) {
    this.#context = context;
    this.#options = options;
  }

  enqueue(revisions: readonly RevisionRef[]): FetchJob {
    throwIfAborted(this.#options.signal);
    const { source } = this.#context;
    const documents = groupRevisions(revisions);
    const queueing = awaitLater(this.#addToJob(documents));
    let remainingCount = documents.length;
    return {
      get hasMore() {
        return remainingCount > 0;
      },
      async next(waitForAll) {
        const job = await queueing;
        const downloads = await job.next(remainingCount, waitForAll);
        // The app may have replaced a method since these were prefetched.
        source.assertUsable();
        remainingCount -= downloads.length;
        const result: FetchResult = { docs: [], undelivered: [] };
        for (const download of downloads) download.moveTo(result);
        return result;
      },
    };
  }

  restoreAttachments(docs: Doc[]): Promise<boolean> {
    return restoreAttachments(this.#context.target, docs, (doc) => this.#complete(doc));
  }

  async #addToJob(documents: DocLeaves[]): Promise<Job<DocumentDownload>> {
    this.#job ??= this.#openJob(documents.length);
    const job = await this.#job;
    job.enqueue(documents.map((document) => new DocumentDownload(document, this.#context.source)));
    return job;
  }

  async #openJob(firstCount: number): Promise<Job<DocumentDownload>> {
    const { source, pluginOptions, stats, failures } = this.#context;
    const { readsLatest = false, batchSize } = this.#options;
    const [info, isCouchDB] = await Promise.all([
      this.#waitForInfo(firstCount),
      !readsLatest && (source.identity.hasCouchDBFeed || source.isCouchDB()),
    ]);
    const job: Job<DocumentDownload> = new Job({
      server: source,
      settings: {
        kind: 'read',
        ...defaultReadSettings(source),
        isLowPriority: this.#options.isLowPriority ?? false,
        concurrency: pluginOptions.concurrency,
        maxBufferBytes: maxBufferBytesOf(pluginOptions),
        reportedDocBytes: info && averageDocBytes(info),
        maxDocs: batchSize,
        isCouchDB,
        // Multipart responses hold attachments as CouchDB stores them, which may be gzipped.
        allowsMultipart: (isCouchDB || readsLatest) && canGunzip(),
      },
      send: async (request) => {
        if (isCouchDB || this.#isFeedValid(job)) await this.#send(request, job);
      },
      onItemFailure: (download, error) => download.recordFailure(error),
      batchSize,
      stats,
      failures,
      signal: this.#options.signal,
    });
    return job;
  }

  /**
   * Returns the information with the size of the documents. If the feed was the login, or a push has
   * requested it, that arrives a round trip after the first rows, so only a backlog waits for it.
   */
  async #waitForInfo(docCount: number): Promise<DatabaseInfo | undefined> {
    const { source } = this.#context;
    const { hasCouchDBFeed } = source.identity;
    const isTargetEmpty = this.#options.isTargetEmpty?.();
    if (docCount <= BUILTIN_BATCH_SIZE && (hasCouchDBFeed || !isTargetEmpty))
      return source.infoCache.latest;
    // The CORS preflight fits into that wait.
    if (hasCouchDBFeed && isTargetEmpty && !source.infoCache.latest) source.prepareReads();
    return source.infoCache.cached();
  }

  /**
   * Ends the job if a restore may have removed its revisions, so that the feed is read again, as by
   * PouchDB. Asking for them with `latest=true` would crash express-pouchdb, because PouchDB
   * throws an uncatchable error for a revision that a document lacks (pouchdb-merge).
   */
  #isFeedValid(job: Job<DocumentDownload>): boolean {
    try {
      this.#options.checkFeed?.();
      return true;
    } catch (error) {
      job.end(error);
      return false;
    }
  }

  async #send(planned: Request, job: Job<DocumentDownload>): Promise<void> {
    const { method, attachment, bulkGetPath } = planned.plan;
    const isBulk = method === 'multipartAttachments' || method === 'inlineAttachments';
    if (isBulk && bulkGetPath) return this.#readAttachments(planned, bulkGetPath);
    if (attachment === undefined) return this.#readDocs(planned, job);
    const outcome = await planned.item.fetchAttachment(attachment, { ...this.#context, planned });
    planned.report(planned.items, () => outcome);
  }

  async #readDocs(planned: Request, job: Job<DocumentDownload>): Promise<void> {
    const revisions = flatMap(planned.items, (download) => download.revisions);
    // The planner confirms an omission by requesting the document alone, from all replicas.
    const isOmissionFinal = planned.items.length === 1 && planned.plan.method !== 'readOneReplica';
    const pending = new Set(planned.items);
    const allResults: BulkGetResult[] = [];
    const reports: Promise<void>[] = [];
    const onPart = ({ results, byteCount, isLast }: ResultsPart) => {
      allResults.push(...results);
      const outcomeOf = matchByDocument(isLast ? allResults : results, revisions);
      const answered: DocumentDownload[] = [];
      for (const download of pending) {
        const reads = download.revisions.map((revision) => ({
          revision,
          outcome: outcomeOf(revision),
        }));
        // Only the whole response shows that it lacks a revision.
        if (!isLast && reads.some(({ outcome }) => outcome.type !== 'found')) continue;
        download.recordRead(reads, { isOmissionFinal });
        pending.delete(download);
        answered.push(download);
      }
      if (answered.some(({ isRead }) => !isRead)) this.#context.stats.recordRetry();
      reports.push(awaitLater(this.#reportDocs(planned, answered, byteCount)));
    };
    const onWrapperError = (error: unknown) => job.end(error);
    try {
      await readRevisions(revisions, { ...this.#context, planned, onPart, onWrapperError });
    } finally {
      await Promise.all(reports);
    }
  }

  async #reportDocs(
    planned: Request,
    downloads: DocumentDownload[],
    byteCount: number,
  ): Promise<void> {
    const { target, onDownload } = this.#context;
    const incomplete = downloads.filter(
      ({ isRead, lacksAttachments }) => isRead && lacksAttachments,
    );
    if (!target.isRemote && !this.#options.isTargetEmpty?.()) {
      const lookUp = (download: DocumentDownload) => download.lookUpIn(target);
      await pMap(incomplete, lookUp, { concurrency: MAX_CONCURRENT_LOOKUPS });
    }
    const sharingDocs = findSharingDocs(incomplete.flatMap(({ docs }) => docs));
    for (const download of incomplete) {
      download.recordSharing(sharingDocs);
      const leaves = download.listLackingFiles();
      for (const lacking of leaves) onDownload?.({ type: 'filesExpected', lacking });
      if (this.#options.skipsFiles && leaves.some(({ isLarge }) => isLarge)) download.skip(leaves);
    }
    onDownload?.({ type: 'documentsRead', count: downloads.length, byteCount });
    planned.report(downloads, ({ plannerOutcome }) => plannerOutcome, byteCount);
  }

  async #readAttachments(planned: Request, path: string): Promise<void> {
    const docs = planned.items.flatMap((download) => download.docsWithFiles);
    const request = new BulkAttachmentRequest(docs, { ...this.#context, planned });
    let isComplete = false;
    try {
      await request.send(path);
      isComplete = true;
    } finally {
      const answered: DocumentDownload[] = [];
      for (const download of planned.items) {
        const [received] = download.docsWithFiles.map((doc) => request.received.get(doc));
        if (received) download.recordBulk(received);
        if (received || isComplete) answered.push(download);
      }
      planned.report(answered, ({ plannerOutcome }) => plannerOutcome);
    }
  }

  /** Downloads the attachments of a stored revision, in a job that passes the prefetched ones. */
  async #complete(doc: Doc): Promise<Doc | undefined> {
    const { source, stats, failures } = this.#context;
    const stubs = attachmentsOf(doc);
    const revision = revisionOf(doc);
    const download = new DocumentDownload(toDocLeaves(revision), source);
    download.recordRead([{ revision, outcome: { type: 'found', docs: [doc] } }]);
    const job = new Job<(typeof stubs)[number]>({
      server: source,
      settings: { kind: 'attachment', ...defaultDownloadLimits() },
      sizeOf: (stub) => totalStubBytes([stub]),
      send: async (planned) => {
        await download.fetchAttachment(stubs.indexOf(planned.item), { ...this.#context, planned });
        planned.report(planned.items);
      },
      stats,
      failures,
      signal: this.#options.signal,
    });
    await job.run(stubs);
    return download.lacksAttachments ? undefined : doc;
  }
}

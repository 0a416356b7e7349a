// Completes the attachments of documents that the engine has fetched.
//
// Most attachment data arrives with the documents in a multipart response. For the remaining stubs,
// either the target already has the data, or it is downloaded separately.
import pMap from 'p-map';
import type { Database } from '../../database/database.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { inspectError, isMissingRevision, requestError, summarizeError } from '../../errors.js';
import type { Log } from '../../log.js';
import { attachmentsOf, generationOf } from '../../protocol/revisions.js';
import type { Attachment, BulkGetEntry, Doc } from '../../protocol/types.js';
import type { StatsCollector } from '../../stats.js';
import { createAbortController, onAbort } from '../../util/async.js';
import type { AttachmentBuffer } from './buffer.js';
import { AttachmentDownload } from './download.js';
import { receiveBase64, type ReceivedData } from './integrity.js';
import { isTransient, type AttachmentScheduler } from './scheduler.js';
import { removeTransferFields, setAttachmentData, tryToReuse } from './stubs.js';

/**
 * Documents that are completed at once. It bounds reads of the target; the scheduler limits
 * requests.
 */
const MAX_CONCURRENT_DOCS = 20;

export interface ResolverOptions {
  source: HttpDatabase;
  target: Database;
  scheduler: AttachmentScheduler;
  /** While this returns true, the target is not searched for attachments. */
  isTargetEmpty: () => boolean;
  /** Read the data of attachments that the target has, instead of leaving a stub. */
  needsAllData: boolean;
  stats: StatsCollector;
  log: Log;
}

export class AttachmentResolver {
  readonly #options: ResolverOptions;
  /** The data of multipart parts, until {@link resolveStubs} stores it in the stubs. */
  readonly #parts = new WeakMap<Attachment, ReceivedData>();
  /** Documents that lack the data of an attachment, and must not be written. */
  readonly #incompleteDocs = new WeakSet<Doc>();

  constructor(options: ResolverOptions) {
    this.#options = options;
  }

  /** Whether {@link resolveStubs} has failed for this document. */
  isIncomplete(doc: Doc): boolean {
    return this.#incompleteDocs.has(doc);
  }

  /**
   * Sets `atts_since` of each entry to the target's winning revision, so that the source omits the
   * attachments that have not changed since. Never rejects.
   */
  async addAttsSince(entries: BulkGetEntry[]): Promise<void> {
    if (!this.#mayTargetHaveAttachments) return;
    const { target, log } = this.#options;
    try {
      const { rows } = await target.pouch.allDocs({ keys: entries.map(({ id }) => id) });
      for (const [index, entry] of entries.entries()) {
        const winner = rows[index]?.value;
        if (winner && !winner.deleted) entry.atts_since = [winner.rev];
      }
    } catch (error) {
      log.debug('Reading local revisions failed; downloading all attachments', error);
    }
  }

  /** Keeps a multipart part for {@link resolveStubs}, unless it is invalid. Never rejects. */
  async acceptPart(stub: Attachment, buffer: AttachmentBuffer, encoding: string): Promise<void> {
    try {
      this.#parts.set(stub, await buffer.finishStored(stub, encoding));
    } catch (error) {
      this.#options.log.warn('An attachment in a multipart response is invalid', error);
    }
  }

  /**
   * Resolves the remaining stubs of a response, in place. Never rejects: use {@link isIncomplete}
   * to find the documents for which that has failed.
   *
   * @param entries - The entries of the request.
   * @param onActivity - Is called at intervals while downloads make progress.
   */
  async resolveStubs(
    docs: Doc[],
    entries: readonly BulkGetEntry[],
    signal: AbortSignal,
    onActivity: () => void,
  ): Promise<void> {
    const docsWithAttachments = docs.filter((doc) => attachmentsOf(doc).length > 0);
    if (docsWithAttachments.length === 0) return;
    const downloads = createAbortController();
    onAbort(signal, () => downloads.abort());
    const attsSinceById = new Map(entries.map(({ id, atts_since }) => [id, atts_since?.[0]]));

    const resolveOrMark = async (doc: Doc) => {
      try {
        await this.#resolveDoc(doc, attsSinceById.get(doc._id), downloads.signal);
      } catch (error) {
        this.#options.log.debug('Fetching the attachments of a document failed', error);
        // Its retries are used up. The fallback fetcher finds out whether others are affected too.
        if (isTransient(error)) downloads.abort();
        this.#incompleteDocs.add(doc);
      }
    };
    const work = pMap(docsWithAttachments, resolveOrMark, {
      concurrency: MAX_CONCURRENT_DOCS,
    });
    await this.#options.scheduler.reportActivityDuring(work, onActivity);
  }

  /**
   * Downloads the attachments that were left as stubs, because the target has lost their data
   * since.
   *
   * @returns Whether there were any stubs.
   * @throws {FastSyncError} with the code `fast_sync_attachment` if a download fails.
   */
  async downloadStubs(docs: Doc[]): Promise<boolean> {
    const docsWithStubs = docs.filter((doc) => stubsOf(doc).length > 0);
    const downloadAll = (doc: Doc) => {
      const download = this.#createDownload(doc);
      return Promise.all(
        stubsOf(doc).map(async ([name, stub]) =>
          setAttachmentData(stub, await download.fetch(name, stub)),
        ),
      );
    };
    try {
      await pMap(docsWithStubs, downloadAll, { concurrency: MAX_CONCURRENT_DOCS });
    } catch (error) {
      const context = { operation: 'Fetching attachments', url: this.#options.source.baseUrl };
      const { status } = inspectError(error);
      throw requestError(context, summarizeError(error), { code: 'fast_sync_attachment', status });
    }
    return docsWithStubs.length > 0;
  }

  get #mayTargetHaveAttachments(): boolean {
    return !this.#options.target.isRemote && !this.#options.isTargetEmpty();
  }

  #createDownload(doc: Doc, signal?: AbortSignal): AttachmentDownload {
    const { source, scheduler, stats } = this.#options;
    return new AttachmentDownload(doc, { source, scheduler, stats, signal });
  }

  /** @param attsSince - The revision of the target that the request named. */
  async #resolveDoc(doc: Doc, attsSince: string | undefined, signal: AbortSignal): Promise<void> {
    const download = this.#createDownload(doc, signal);
    const storeReceived = async ([name, attachment]: [string, Attachment]) => {
      const received = this.#receivedDataOf(attachment);
      if (received) setAttachmentData(attachment, await download.fetch(name, attachment, received));
    };
    await Promise.all(attachmentsOf(doc).map(storeReceived));
    const stubs = attachmentsOf(doc).filter(([, { data }]) => data === undefined);
    if (stubs.length === 0) return;

    const targetDoc = await this.#readFromTarget(doc._id, attsSince);
    const existingByName = new Map(targetDoc ? attachmentsOf(targetDoc) : []);
    const resolveStub = async ([name, stub]: [string, Attachment]) => {
      const existing = existingByName.get(name);
      // Only the digest shows that the bytes are equal. PouchDB keeps `revpos` after a rename.
      const isUnchanged = targetDoc && existing?.digest && existing.digest === stub.digest;
      if (isUnchanged && !this.#options.needsAllData) {
        keepAsStub(stub, existing, doc._rev);
        return;
      }
      const data = isUnchanged
        ? await tryToReuse(this.#options.target, targetDoc, name)
        : undefined;
      setAttachmentData(stub, data ?? (await download.fetch(name, stub)));
    };
    await Promise.all(stubs.map(resolveStub));
  }

  /** A server may respond to a multipart request with JSON, which holds the data as base64. */
  #receivedDataOf(attachment: Attachment): ReceivedData | undefined {
    const { data } = attachment;
    return typeof data === 'string' ? receiveBase64(data, attachment) : this.#parts.get(attachment);
  }

  async #readFromTarget(id: string, rev: string | undefined): Promise<Doc | undefined> {
    if (!this.#mayTargetHaveAttachments) return undefined;
    try {
      return await this.#options.target.pouch.get(id, rev ? { rev } : {});
    } catch (error) {
      if (!isMissingRevision(error))
        this.#options.log.debug('Reading a local document failed', error);
      return undefined;
    }
  }
}

function stubsOf(doc: Doc): [string, Attachment][] {
  return attachmentsOf(doc).filter(([, { stub, data }]) => stub && data === undefined);
}

/** Makes a stub refer to data that the target already has. */
function keepAsStub(stub: Attachment, existing: Attachment, rev: string): void {
  removeTransferFields(stub);
  stub.stub = true;
  stub.length = existing.length;
  // The built-in replicator writes the data again, for which PouchDB sets `revpos` to this.
  stub.revpos = generationOf(rev);
}

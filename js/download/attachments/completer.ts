// Replaces the attachment stubs of fetched documents with data, whichever fetcher they come from.
// The data is taken from the first of these that has it: the engine's multipart responses, the
// target, a bulk request, and as in PouchDB a request or call for the single attachment.
import pMap from 'p-map';
import type { Database } from '../../database/database.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { FastSyncError, isLoginFailure, isMissingRevision } from '../../errors.js';
import { isThrottled, isTransient, markAsNetworkError } from '../../http/retry-policy.js';
import type { BinaryData } from '../../platform/binary.js';
import { isWrapped } from '../../pouchdb/wrappers.js';
import { hasSafeDocumentPath } from '../../protocol/paths.js';
import { attachmentsOf } from '../../protocol/revisions.js';
import type { Attachment, Doc } from '../../protocol/types.js';
import { whenSettled } from '../../util/async.js';
import { maxBufferBytesOf } from '../read-sizer.js';
import type { FetcherOptions } from '../types.js';
import { BulkDownloader } from './bulk-download.js';
import { AttachmentDownload } from './download.js';
import { attachmentKey, lackingAttachments, type ReceivedAttachments } from './received.js';
import { AttachmentScheduler } from './scheduler.js';
import { readAttachment, setAttachmentData, tryToReuse } from './stubs.js';

/**
 * If more documents in a row use up their retries, the server is assumed to fail for all of them.
 */
const MAX_CONSECUTIVE_FAILURES = 10;

/** Documents that are looked up in the target at once. */
const MAX_CONCURRENT_LOOKUPS = 20;

export interface CompletionResult {
  /** The documents that can be written, in their original order. */
  complete: Doc[];
  /** The source no longer has these revisions: they were edited and compacted in the meantime. */
  missing: Doc[];
  failed: { doc: Doc; error: unknown }[];
}

export class AttachmentCompleter {
  readonly #options: FetcherOptions;
  readonly #scheduler: AttachmentScheduler;
  #bulkDownloader: BulkDownloader | undefined;
  /** Attachments whose data was copied from the target. */
  readonly #reused = new WeakSet<Attachment>();
  /** Settles once all calls so far only have single attachments left to request. */
  #preparation: Promise<unknown> = Promise.resolve();
  /** The documents that have used up their retries since the last success. */
  readonly #failingIds = new Set<string>();

  constructor(options: FetcherOptions) {
    const { pluginOptions, signal, stats, log } = options;
    const { concurrency } = pluginOptions;
    this.#options = options;
    this.#scheduler = new AttachmentScheduler({ concurrency, signal, stats, log });
  }

  /**
   * Completes `docs` in place. A document whose attachments cannot be read does not affect others.
   *
   * @param prefetched - Is used as far as it is intact.
   * @throws if the source is down, throttles or refuses all requests, or the signal aborts.
   */
  async complete(docs: Doc[], prefetched: ReceivedAttachments): Promise<CompletionResult> {
    const received = new Map(prefetched);
    // Requests keep the order of the calls. A later large one would otherwise take an earlier slot.
    const preparation = Promise.all([this.#preparation, this.#prepare(docs, received)]);
    this.#preparation = whenSettled(preparation);
    await preparation;
    return this.#readRemaining(docs, received);
  }

  /** Gets the data that needs no request of its own. */
  async #prepare(docs: Doc[], received: ReceivedAttachments): Promise<void> {
    const incomplete = docs.filter((doc) => lackingAttachments(doc, received).length > 0);
    if (this.#options.mayReuseAttachments()) {
      const reuse = (doc: Doc) => this.#reuseFromTarget(doc, received);
      await pMap(incomplete, reuse, { concurrency: MAX_CONCURRENT_LOOKUPS });
    }
    await this.#downloadInBulk(incomplete, received);
  }

  /** Like {@link complete}, for attachments that the target is known to lack. */
  readFromSource(docs: Doc[]): Promise<CompletionResult> {
    return this.#readRemaining(docs, new Map());
  }

  /** The source, if the plugin sends the requests for attachments itself. */
  get #server(): HttpDatabase | undefined {
    return this.#options.source.server;
  }

  /** Completes the attachments that the target's winning revision has with the same name. */
  async #reuseFromTarget(doc: Doc, received: ReceivedAttachments): Promise<void> {
    const { target } = this.#options;
    const winner = await readWinner(target, doc._id);
    if (!winner) return;
    for (const [name, stub] of lackingAttachments(doc, received)) {
      const existing = winner._attachments?.[name];
      // Only the digest shows that the bytes are equal. PouchDB keeps `revpos` after a rename.
      if (!existing?.digest || existing.digest !== stub.digest) continue;
      const data = await tryToReuse(target, winner, name);
      if (!data) continue;
      setAttachmentData(stub, data);
      this.#reused.add(stub);
    }
  }

  /** A custom `fetch`, methods and wrappers, and a failing source, only get PouchDB's requests. */
  async #downloadInBulk(docs: Doc[], received: ReceivedAttachments): Promise<void> {
    const { pluginOptions, batcher } = this.#options;
    const source = this.#options.source.server;
    if (!source || source.transport.mayTransformBodies || isWrapped(source.pouch, 'bulkGet'))
      return;
    if (batcher.isDegraded || source.capabilities.isDisabled('bulkGet')) return;

    // A response holds all attachments of a document, even those that are not needed.
    const needsAll = (doc: Doc) =>
      attachmentsOf(doc).every(
        ([name, stub]) => !this.#reused.has(stub) && !received.has(attachmentKey(doc, name)),
      );
    const maxBufferBytes = maxBufferBytesOf(pluginOptions);
    this.#bulkDownloader ??= new BulkDownloader({
      source,
      scheduler: this.#scheduler,
      maxBufferBytes,
    });
    await this.#bulkDownloader.download(docs.filter(needsAll), received);
  }

  async #readRemaining(docs: Doc[], received: ReceivedAttachments): Promise<CompletionResult> {
    const { source, stats, signal } = this.#options;
    const server = this.#server;
    const scheduler = this.#scheduler;
    const docsWithStubs = docs.filter((doc) => attachmentsOf(doc).length > 0);
    const unreadable = await source.findUnreadableAttachments(docsWithStubs);
    const missing: Doc[] = [];
    const failed: CompletionResult['failed'] = [];

    const affectsAllDocs = async (doc: Doc, error: unknown) => {
      if (signal.aborted || isLoginFailure(error) || isThrottled(error)) return true;
      if (!source.isRemote) return false;
      if (!isTransient(error)) return source.server?.isRefusing();
      this.#failingIds.add(doc._id);
      return this.#failingIds.size > MAX_CONSECUTIVE_FAILURES || !(await server?.isResponding());
    };

    const tryToComplete = async (doc: Doc) => {
      const download =
        server && new AttachmentDownload(doc, { source: server, scheduler, stats, signal });
      const readData = (name: string, stub: Attachment) => {
        if (download) return download.fetch(name, stub, received.get(attachmentKey(doc, name)));
        if (unreadable.includes(stub)) return dataOfUnreadable(name, stub);
        return this.#callSource(doc, name, stub);
      };
      const stubs = attachmentsOf(doc).filter(([, stub]) => !this.#reused.has(stub));
      try {
        await Promise.all(
          stubs.map(async ([name, stub]) => setAttachmentData(stub, await readData(name, stub))),
        );
        this.#failingIds.clear();
      } catch (error) {
        if (await affectsAllDocs(doc, error)) throw error;
        const isMissing = download?.isRevisionMissing ?? (await isRevisionMissing(source, doc));
        if (isMissing) missing.push(doc);
        else failed.push({ doc, error });
      }
    };

    await Promise.all(docsWithStubs.map(tryToComplete));
    const incomplete = new Set([...missing, ...failed.map(({ doc }) => doc)]);
    return { complete: docs.filter((doc) => !incomplete.has(doc)), missing, failed };
  }

  #callSource(doc: Doc, name: string, stub: Attachment): Promise<BinaryData> {
    const { source } = this.#options;
    const read = () => readAttachment(source.pouch, doc, name);
    if (!source.isRemote) return this.#scheduler.run(read);
    const request = async () => {
      try {
        return await read();
      } catch (error) {
        markAsNetworkError(error);
        throw error;
      }
    };
    return this.#scheduler.run(request, stub.length);
  }
}

async function readWinner(target: Database, id: string): Promise<Doc | undefined> {
  try {
    return await target.pouch.get(id);
  } catch (error) {
    if (!isMissingRevision(error)) target.log.debug('Reading a local document failed', error);
    return undefined;
  }
}

/** The `indexeddb` adapter returns the data of a revision that has never won with its stub. */
function dataOfUnreadable(name: string, { data }: Attachment): BinaryData | string {
  if (data !== undefined) return data;
  const message = `The database has lost the data of ${JSON.stringify(name)}`;
  throw new FastSyncError(message, { code: 'fast_sync_attachment', status: 404 });
}

async function isRevisionMissing(source: Database, doc: Doc): Promise<boolean> {
  // If a proxy may have altered the path, a 404 does not mean that the revision is missing.
  if (source.isRemote && !hasSafeDocumentPath(doc._id)) return false;
  return source.pouch.get(doc._id, { rev: doc._rev }).then(() => false, isMissingRevision);
}

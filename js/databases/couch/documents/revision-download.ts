// What has arrived for one revision, from its first request until it is delivered.
//
// Its documents arrive with stubs. The data of each comes from the target if that has the same
// bytes, and otherwise from the request that the planner chooses.
import { inspectError, revisionError } from '../../../core/errors.js';
import type { LackingFiles } from '../../../core/progress.js';
import type { BinaryData } from '../../../platform/binary.js';
import { isWrapped } from '../../../pouchdb-internals/wrappers.js';
import type { RevisionOutcome } from '../../../protocol/bulk-get-results.js';
import { attachmentsOf, isCompressibleType } from '../../../protocol/revisions.js';
import type { Attachment, Doc, RevisionRef } from '../../../protocol/types.js';
import { totalJsonLength } from '../../../util/json.js';
import { setAttachmentData, totalStubBytes } from '../../common/attachment-stubs.js';
import type { DownloaderOptions, FetchResult } from '../../common/downloader.js';
import { addOutcome } from '../../common/fetch-results.js';
import { toLackingFiles } from '../../common/lacking-files.js';
import { findReusable, type ReadFromTarget } from '../../common/reuse-attachments.js';
import type { Database } from '../../database.js';
import { AttachmentDownload, type SharedResponses } from '../attachments/attachment-download.js';
import type { ReceivedAttachments } from '../attachments/bulk-attachments.js';
import { integrityCheckerOf } from '../attachments/integrity.js';
import type { Outcome } from '../planned-request.js';
import type { Server } from '../server/server.js';
import type { DownloadContext } from '../streamed-request.js';

const UNREAD: RevisionOutcome = { type: 'error', error: 'the revision was not read' };

interface LackingAttachment {
  readonly doc: Doc;
  readonly name: string;
  readonly stub: Attachment;
  readonly shared: SharedResponses;
  /** Set if the target has the same bytes. */
  readFromTarget?: ReadFromTarget;
  isComplete?: boolean;
}

export class RevisionDownload {
  readonly revision: RevisionRef;
  readonly #source: Server;
  /** What the latest response has said. */
  #outcome: RevisionOutcome = UNREAD;
  /** The planner refers to these by their positions. */
  #lacking: LackingAttachment[] = [];
  #attachmentError: unknown;
  #sharesAttachment = false;
  /** Set if the download has ended early. These files are then delivered instead of documents. */
  #deferredFiles: LackingFiles[] | undefined;

  constructor(revision: RevisionRef, source: Server) {
    this.revision = revision;
    this.#source = source;
  }

  /** The revision, or the leaves that have replaced it. */
  get docs(): Doc[] {
    return this.#outcome.type === 'found' ? this.#outcome.docs : [];
  }

  get lacksAttachments(): boolean {
    return this.#lacking.some(({ isComplete }) => !isComplete);
  }

  /** What the planner has to know to choose the next request. */
  get plannerOutcome(): Outcome {
    if (this.#deferredFiles) return 'done';
    if (this.#outcome.type !== 'found') return this.#outcome.type;
    if (!this.lacksAttachments) return 'done';
    const stubs = this.#lacking.map(({ name, stub }): [string, Attachment] => [name, stub]);
    const compressible = stubs.filter(([, stub]) => isCompressibleType(stub.content_type));
    return {
      sizes: stubs.map((entry) => totalStubBytes([entry])),
      compressibleBytes: totalStubBytes(compressible),
      docBytes: this.#allowsBulk ? totalJsonLength(this.docs) : 0,
      allowsBulk: this.#allowsBulk,
    };
  }

  /**
   * Adds the outcome to `result`, and releases the documents, because the error of an earlier request
   * may still refer to this object. A document is only added with the data of all its attachments.
   */
  moveTo(result: FetchResult): void {
    const { revision } = this;
    if (this.#deferredFiles) {
      for (const lacking of this.#deferredFiles)
        result.undelivered.push({ reason: 'deferred', ...lacking });
    } else if (!this.lacksAttachments) {
      addOutcome(result, revision, this.#outcome);
    } else if (this.#lacking.some(({ shared }) => shared.isRevisionMissing)) {
      // It may have been edited and compacted in the meantime.
      result.undelivered.push({ reason: 'missing', revision });
    } else {
      const error = revisionError(revision, this.#attachmentError, 'fast_sync_attachment');
      result.undelivered.push({ reason: 'failed', revision, error });
    }
    this.recordRead(UNREAD);
  }

  recordRead(outcome: RevisionOutcome): void {
    this.#outcome = outcome;
    this.#lacking = [];
    for (const doc of this.docs) {
      if (!doc._attachments) continue;
      const shared: SharedResponses = { unchecked: new Map() };
      for (const [name, stub] of attachmentsOf(doc))
        this.#lacking.push({ doc, name, stub, shared });
    }
  }

  recordFailure(error: unknown): void {
    if (this.lacksAttachments) this.#attachmentError = error;
    else this.#outcome = { type: 'error', error };
  }

  /** Only GETs are shared, so the attachments of these documents are not requested in bulk. */
  recordSharing(sharingDocs: Set<Doc>): void {
    this.#sharesAttachment = this.docs.some((doc) => sharingDocs.has(doc));
  }

  /** Finds the attachments that need no download. Never rejects. */
  async lookUpIn(target: Database): Promise<void> {
    const reusable = await findReusable(target, this.revision.id, this.docs.flatMap(attachmentsOf));
    for (const attachment of this.#lacking)
      attachment.readFromTarget = reusable.get(attachment.stub);
  }

  /** Returns the attachments that need a download. Call this after {@link lookUpIn}. */
  listLackingFiles(): LackingFiles[] {
    return this.docs.map((doc) => toLackingFiles(doc, this.#neededBy(doc)));
  }

  /** Ends the download without the attachments. */
  defer(deferred: LackingFiles[]): void {
    this.#deferredFiles = deferred;
  }

  /** Ends the download without a result if no attachment is needed, and returns whether it has. */
  skipUnless(isNeeded: NonNullable<DownloaderOptions['isNeeded']>): boolean {
    if (this.#lacking.some(({ stub }) => isNeeded(this.revision, stub.digest))) return false;
    this.#deferredFiles = [];
    return true;
  }

  /** Stores the intact data of a response with all attachments. */
  recordBulk(received: ReceivedAttachments): void {
    const checker = integrityCheckerOf(this.#source);
    for (const attachment of this.#lacking) {
      const data = received.get(attachment.name);
      if (!data) continue;
      if (checker.accepts(attachment.stub, data)) complete(attachment, data.data);
      else attachment.shared.unchecked.set(attachment.name, data);
    }
    this.#lacking = this.#lacking.filter(({ isComplete }) => !isComplete);
  }

  /** @throws if a request fails, and a retry may help. */
  async fetchAttachment(position: number, context: DownloadContext): Promise<Outcome> {
    const attachment = this.#lacking[position];
    if (!attachment) throw new RangeError(`There is no attachment at position ${position}`);
    const { doc, name, stub, shared } = attachment;
    const download = new AttachmentDownload(doc, shared, context);
    try {
      const reused = await attachment.readFromTarget?.();
      complete(attachment, reused ?? (await download.fetch(name, stub)));
      return 'done';
    } catch (error) {
      if (inspectError(error).code !== 'fast_sync_attachment') throw error;
      this.recordFailure(error);
      return 'missing';
    }
  }

  #neededBy(doc: Doc): [string, Attachment][] {
    const needed = this.#lacking.filter((entry) => entry.doc === doc && !entry.readFromTarget);
    return needed.map(({ name, stub }) => [name, stub]);
  }

  /** A custom `fetch` and wrappers only get PouchDB's requests. */
  get #allowsBulk(): boolean {
    const { transport, pouch } = this.#source;
    if (transport.mayTransformBodies || isWrapped(pouch, 'bulkGet')) return false;
    if (this.#sharesAttachment) return false;
    const needed = this.#lacking.filter(({ readFromTarget }) => !readFromTarget);
    return this.docs.length === 1 && needed.length === this.docs.flatMap(attachmentsOf).length;
  }
}

function complete(attachment: LackingAttachment, data: BinaryData): void {
  setAttachmentData(attachment.stub, data);
  attachment.isComplete = true;
}

// What has arrived for one document, from its first request until it is delivered. It is one item
// of the engine, so its missing leaves share a request, and are retried and delivered together.
//
// They arrive with stubs. The data of each comes from the target if that has the same
// bytes, and otherwise from the request that the engine chooses.
import type { Outcome } from '../../../../pkg/engine.js';
import { inspectError, revisionError } from '../../../core/errors.ts';
import type { BinaryData } from '../../../platform/binary.ts';
import { isWrapped } from '../../../pouchdb-internals/wrappers.ts';
import type { RevisionRead } from '../../../protocol/bulk-get-results.ts';
import { attachmentsOf, isCompressibleType, revisionOf } from '../../../protocol/revisions.ts';
import type {
  Attachment,
  Doc,
  DocLeaves,
  LackingFiles,
  RevisionRef,
} from '../../../protocol/types.ts';
import { totalJsonLength } from '../../../util/json.ts';
import { flatMap } from '../../../util/lists.ts';
import {
  findReusable,
  type ReadFromTarget,
  setAttachmentData,
  toLackingFiles,
  totalStubBytes,
} from '../../common/attachments.ts';
import { type FetchResult, toResult, type Undelivered } from '../../common/fetch-result.ts';
import type { Database } from '../../database.ts';
import { AttachmentDownload, type SharedResponses } from '../attachments/attachment-download.ts';
import type { ReceivedAttachments } from '../attachments/bulk-attachments.ts';
import { integrityCheckerOf } from '../attachments/integrity.ts';
import type { Server } from '../server/server.ts';
import type { DownloadContext } from '../streamed-request.ts';

const UNREAD_ERROR = 'the revision was not read';

/** The first of these outcomes that any revision has is that of its document. */
const SHORTFALLS = ['error', 'missing', 'omitted'] as const;

interface LackingAttachment {
  readonly doc: Doc;
  readonly name: string;
  readonly stub: Attachment;
  readonly shared: SharedResponses;
  /** Set if the target has the same bytes. */
  readFromTarget?: ReadFromTarget;
  isComplete?: boolean;
}

export class DocumentDownload {
  readonly revisions: readonly RevisionRef[];
  readonly #id: string;
  readonly #source: Server;
  /** What the latest response has said about each revision. */
  #reads: RevisionRead[] = [];
  /** Why the document is not complete according to that response, if it is not. */
  #shortfall: (typeof SHORTFALLS)[number] | undefined;
  /** The engine refers to these by their positions. */
  #lacking: LackingAttachment[] = [];
  #attachmentError: unknown;
  #sharesAttachment = false;

  constructor({ id, leaves }: DocLeaves, source: Server) {
    this.#id = id;
    this.revisions = leaves;
    this.#source = source;
    this.#recordError(UNREAD_ERROR);
  }

  /** The revisions, or the leaves that have replaced them. */
  get docs(): Doc[] {
    return flatMap(this.#reads, ({ outcome }) => (outcome.type === 'found' ? outcome.docs : []));
  }

  /** Those of {@link docs} that have attachments. */
  get docsWithFiles(): Doc[] {
    return this.docs.filter((doc) => attachmentsOf(doc).length > 0);
  }

  get isRead(): boolean {
    return this.#shortfall === undefined;
  }

  get lacksAttachments(): boolean {
    return this.#lacking.some(({ isComplete }) => !isComplete);
  }

  /** What the engine has to know to choose the next request. */
  get outcome(): Outcome {
    if (this.#shortfall) return this.#shortfall;
    if (!this.lacksAttachments) return 'done';
    const stubs = this.#lacking.map(({ name, stub }): [string, Attachment] => [name, stub]);
    const compressible = stubs.filter(([, stub]) => isCompressibleType(stub.content_type));
    return {
      sizes: stubs.map((entry) => totalStubBytes([entry])),
      compressibleBytes: totalStubBytes(compressible),
      docBytes: this.#allowsBulk ? totalJsonLength(this.docsWithFiles) : 0,
      allowsBulk: this.#allowsBulk,
      isLarge: this.listLackingFiles().some(({ isLarge }) => isLarge),
    };
  }

  /**
   * Returns the result, and releases the documents, because the error of an earlier request may still
   * refer to this object. A document is only returned with all its leaves and their attachments.
   */
  finish(): FetchResult {
    const lacking = this.#lacking.find(({ isComplete }) => !isComplete);
    const isUnread = this.#shortfall === 'error' || this.#shortfall === 'missing';
    const reads = this.#reads.filter(
      ({ outcome }) => !isUnread || outcome.type === this.#shortfall,
    );
    const result = lacking
      ? { docs: [], undelivered: [this.#describeFailure(revisionOf(lacking.doc))] }
      : toResult(reads);
    this.#recordError(UNREAD_ERROR);
    return result;
  }

  /**
   * @param reads - One for each revision.
   * @param options.isOmissionFinal - The other leaves do not wait for one that is omitted.
   */
  recordRead(reads: RevisionRead[], { isOmissionFinal = false } = {}): void {
    this.#reads = reads;
    const has = (type: string) => this.#reads.some(({ outcome }) => outcome.type === type);
    this.#shortfall = SHORTFALLS.find(has);
    if (this.#shortfall === 'omitted' && isOmissionFinal && has('found'))
      this.#shortfall = undefined;
    this.#lacking = [];
    if (this.#shortfall === 'error' || this.#shortfall === 'missing') return;
    for (const doc of this.docs) {
      if (!doc._attachments) continue;
      const shared: SharedResponses = { unchecked: new Map() };
      for (const [name, stub] of attachmentsOf(doc))
        this.#lacking.push({ doc, name, stub, shared });
    }
  }

  recordFailure(error: unknown): void {
    if (this.lacksAttachments) this.#attachmentError = error;
    else this.#recordError(error);
  }

  /** Only GETs are shared, so the attachments of these documents are not requested in bulk. */
  recordSharing(sharingDocs: Set<Doc>): void {
    this.#sharesAttachment = this.docs.some((doc) => sharingDocs.has(doc));
  }

  /** Finds the attachments that need no download. Never rejects. */
  async lookUpIn(target: Database): Promise<void> {
    const reusable = await findReusable(target, this.#id, this.docs.flatMap(attachmentsOf));
    for (const attachment of this.#lacking)
      attachment.readFromTarget = reusable.get(attachment.stub);
  }

  /** Returns the attachments that need a download. Call this after {@link lookUpIn}. */
  listLackingFiles(): LackingFiles[] {
    return this.docs.map((doc) => toLackingFiles(doc, this.#neededBy(doc)));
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

  #recordError(error: unknown): void {
    const outcome = { type: 'error', error } as const;
    this.recordRead(this.revisions.map((revision) => ({ revision, outcome })));
  }

  #describeFailure(revision: RevisionRef): Undelivered {
    // It may have been edited and compacted in the meantime.
    if (this.#lacking.some(({ shared }) => shared.isRevisionMissing))
      return { reason: 'missing', revision };
    const error = revisionError(revision, this.#attachmentError, 'fast_sync_attachment');
    return { reason: 'failed', revision, error };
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
    const docs = this.docsWithFiles;
    return docs.length === 1 && needed.length === docs.flatMap(attachmentsOf).length;
  }
}

function complete(attachment: LackingAttachment, data: BinaryData): void {
  setAttachmentData(attachment.stub, data);
  attachment.isComplete = true;
}

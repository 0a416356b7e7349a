// Sends the `_bulk_docs` requests of one write to a server.
//
// Attachments that the server has are sent as stubs. If that fails, the document is sent as PouchDB
// would send it, before any later one.

import { RestartRequiredError } from '../../../core/restarts.ts';
import { isPermanent } from '../../../http/error-classes.ts';
import { retryAfterOf } from '../../../http/retry-after.ts';
import { findRejections } from '../../../protocol/bulk-docs.ts';
import type { BulkDocsResult, Doc, WholeDocument } from '../../../protocol/types.ts';
import type { WriteTally } from '../../common/write.ts';
import type { PlannedRequest } from '../planned-request.ts';
import type { Server } from '../server/server.ts';
import { type CompressionOptions, type SendUpload, withCompression } from './compression.ts';
import { UploadEncoder } from './upload-encoding.ts';
import { copyWithStubs, type LookupRequest, removeCopies } from './upload-stubs.ts';

const OPERATION = 'Writing documents';

type UploaderOptions = CompressionOptions & Omit<LookupRequest, 'docs'>;

export class Uploader {
  readonly #target: Server;
  readonly #tally: WriteTally;
  readonly #options: UploaderOptions;
  readonly #encoder = new UploadEncoder();
  /**
   * Copies with stubs, by their originals. A copy is removed unless the server accepts it, so that
   * the app only sees the errors and denials of the original.
   */
  #stubCopies = new Map<Doc, Doc>();

  constructor(target: Server, tally: WriteTally, options: UploaderOptions) {
    this.#target = target;
    this.#tally = tally;
    this.#options = options;
  }

  /** Call this before the first request. Never rejects. */
  async replaceWithStubs(): Promise<void> {
    const docs = this.#tally.documents.flat();
    this.#stubCopies = await copyWithStubs(this.#target, { ...this.#options, docs });
  }

  /** Returns the bytes that a document adds to a request. */
  measure(leaves: WholeDocument): number {
    return leaves.reduce((sum, doc) => sum + this.#encoder.measure(this.#asSent(doc)), 0);
  }

  /** Records the response in the tally. Documents that have to be sent again stay unresolved. */
  async send(docs: Doc[], request: PlannedRequest): Promise<void> {
    const rejections = await this.#post(
      docs.map((doc) => this.#asSent(doc)),
      request,
    );
    const rejected = docs.filter(({ _id }) => rejections.some(({ id }) => id === _id));
    if (!this.dropStubsOf(rejected)) return this.#tally.recordResponse(docs, rejections);
    // The other rejections may follow from that of a stub, so those documents are sent again too.
    this.#tally.recordResponse(
      docs.filter((doc) => !rejected.includes(doc)),
      [],
    );
    this.#options.stats.recordRetry();
  }

  /** Sends these documents with their data from now on. Returns false if none had stubs. */
  dropStubsOf(docs: readonly Doc[]): boolean {
    const hadStubs = docs.some((doc) => this.#stubCopies.has(doc));
    for (const { _id } of docs) removeCopies(this.#stubCopies, _id);
    return hadStubs;
  }

  /** The same for all documents, if stubs may have caused this error. */
  async dropStubsAfter(error: unknown): Promise<boolean> {
    const target = this.#target;
    const unsent = Array.from(this.#stubCopies.keys()).filter((doc) =>
      this.#tally.isUnresolved(doc),
    );
    const isFinal = error instanceof RestartRequiredError || retryAfterOf(error) !== undefined;
    if (unsent.length === 0 || isFinal) return false;
    // A permanent error includes the 412 for a stub, before CouchDB 3.5.4.
    const isServerWell = isPermanent(error)
      ? !(await target.isRefusing())
      : await target.liveness.isResponding();
    if (isServerWell) target.log.debug('An upload with stubs failed; uploading their data', error);
    return isServerWell && this.dropStubsOf(unsent);
  }

  #asSent(doc: Doc): Doc {
    return this.#stubCopies.get(doc) ?? doc;
  }

  /** Returns the results of the rejected documents. */
  async #post(docs: Doc[], request: PlannedRequest): Promise<BulkDocsResult[]> {
    const target = this.#target;
    const send: SendUpload = async (content, headers) => {
      const body = Array.isArray(content) ? content.join('') : content;
      const settings = { operation: OPERATION, isUpload: true, headers };
      const response = await request.postJson('_bulk_docs', body, settings);
      this.#options.stats.recordBytesSent(body.length);
      return findRejections(response, docs, { operation: OPERATION, url: target.baseUrl });
    };
    const body = await this.#encoder.encode(docs);
    return withCompression({ target, docs, body, send }, this.#options);
  }
}

// Uploads documents to a server. The planner divides them into requests, and keeps their order. Its
// items are whole documents, so no request has only some of their leaves.
//
// Attachments that the server has are sent as stubs. If that fails, the document is sent as PouchDB
// would send it, before any later one.
import { isDenial } from '../../../core/errors.js';
import { BUILTIN_BATCH_SIZE } from '../../../core/options.js';
import { RestartRequiredError } from '../../../core/restarts.js';
import { isPermanent } from '../../../http/error-classes.js';
import { retryAfterOf } from '../../../http/retry-after.js';
import { findRejections, splitAtDesignDocs } from '../../../protocol/bulk-docs.js';
import type { BulkDocsResult, Doc, WholeDocument } from '../../../protocol/types.js';
import type {
  SendUpload,
  TransferSettings,
  WriteFunction,
  WriteRequest,
  WriteTally,
} from '../../common/write.js';
import { Job } from '../job.js';
import type { PlannedRequest } from '../planned-request.js';
import type { Server } from '../server/server.js';
import { UploadEncoder } from './upload-encoding.js';
import { copyWithStubs, removeCopies } from './upload-stubs.js';

const OPERATION = 'Writing documents';

/** Ends a job, so that the next one sends the original of a copy, or leaves out the deletions. */
class OutdatedJobError extends Error {}

type UploadJob = Job<WholeDocument>;
type PlannedUpload = PlannedRequest<WholeDocument>;

export function createUploadFunction(target: Server, settings: TransferSettings): WriteFunction {
  return async (tally, request) => {
    const stubCopies = await copyWithStubs(tally.unsent.flat(), target, request);
    const upload = new Upload({ ...settings, ...request, target, tally, stubCopies });
    const batchSize = settings.options.batch_size ?? BUILTIN_BATCH_SIZE;
    for (const documents of splitAtDesignDocs(tally.unsent, batchSize))
      await upload.sendInOrder(documents);
  };
}

interface UploadOptions extends TransferSettings, WriteRequest {
  target: Server;
  tally: WriteTally;
  /**
   * Copies with stubs, by their originals. A copy is removed unless the server accepts it, so that
   * the app only sees the errors and denials of the original.
   */
  stubCopies: Map<Doc, Doc>;
}

/** The upload of one group of documents. It records the responses in their tally. */
class Upload {
  readonly #options: UploadOptions;
  /** The documents that were sent again after an error row. */
  readonly #retriedDocs = new Set<Doc>();
  readonly #encoder = new UploadEncoder();

  constructor(options: UploadOptions) {
    this.#options = options;
  }

  /** Each round resolves documents, or removes copies with stubs. */
  async sendInOrder(documents: WholeDocument[]): Promise<void> {
    const { tally, stubCopies, signal, log } = this.#options;
    const remaining = () => documents.filter((leaves) => tally.maySend(leaves));
    while (remaining().length > 0) {
      try {
        await this.#runJob(remaining());
      } catch (error) {
        if (error instanceof OutdatedJobError) continue;
        const hasStubs = remaining().some(([doc]) => stubCopies.has(doc));
        if (!hasStubs || signal.aborted || !(await this.#mayOriginalsSucceed(error))) throw error;
        log.debug('An upload with stubs failed; uploading their data', error);
        stubCopies.clear();
      }
    }
  }

  async #mayOriginalsSucceed(error: unknown): Promise<boolean> {
    if (error instanceof RestartRequiredError || retryAfterOf(error) !== undefined) return false;
    // This includes the 412 for a stub, before CouchDB 3.5.4.
    if (isPermanent(error)) return !(await this.#options.target.isRefusing());
    return this.#options.target.liveness.isResponding();
  }

  async #runJob(documents: WholeDocument[]): Promise<void> {
    const { target, tally, stubCopies, isLowPriority = false, stats, signal } = this.#options;
    const job: UploadJob = new Job({
      server: target,
      settings: { kind: 'write', isLowPriority },
      sizeOf: (leaves) =>
        leaves.reduce((sum, doc) => sum + this.#encoder.measure(stubCopies.get(doc) ?? doc), 0),
      send: async (request) => {
        const isCurrent = request.items.every((leaves) => tally.maySend(leaves));
        if (isCurrent) await this.#send(job, request);
        else job.end(new OutdatedJobError());
      },
      onItemFailure: (leaves, error) => {
        if (stubCopies.has(leaves[0])) this.#discardCopies(job, leaves);
        else tally.recordFailure(leaves, error);
      },
      stats,
      signal,
    });
    await job.run(documents);
  }

  async #send(job: UploadJob, request: PlannedUpload): Promise<void> {
    const { target, tally, stubCopies, stats } = this.#options;
    const { failureCount } = target;
    const docs = request.items.flat();
    const rejections = await this.#postBulkDocs(job, request);
    const rejectedDocs = selectRejected(docs, rejections);
    const hasRejectedCopy = rejectedDocs.some((doc) => stubCopies.has(doc));
    // One error row does not show that a document keeps failing, so later ones wait for a retry.
    const errorRows = rejections.filter((row) => !isDenial(row));
    const hasNewError = selectRejected(docs, errorRows).some((doc) => !this.#retriedDocs.has(doc));

    if (hasRejectedCopy || hasNewError) {
      // The other rejections may follow from that one, so those documents are sent again too.
      const acceptedDocs = docs.filter((doc) => !rejectedDocs.includes(doc));
      tally.recordUpload(acceptedDocs, [], failureCount);
      stats.recordRetry();
      if (hasRejectedCopy) this.#discardCopies(job, rejectedDocs);
      else for (const doc of rejectedDocs) this.#retriedDocs.add(doc);
    } else {
      tally.recordUpload(docs, rejections, failureCount);
    }
    request.report(request.items, ([doc]) => (tally.isUnresolved(doc) ? 'error' : 'done'));
  }

  /** Returns the results of the rejected documents. */
  async #postBulkDocs(job: UploadJob, request: PlannedUpload): Promise<BulkDocsResult[]> {
    const { target, wrapUpload, stubCopies, stats, signal } = this.#options;
    const docs = request.items.flat().map((doc) => stubCopies.get(doc) ?? doc);
    const send: SendUpload = async ({ body: content, headers }) => {
      const body = Array.isArray(content) ? content.join('') : content;
      const settings = { operation: OPERATION, isUpload: true, headers };
      const response = await request.postJson('_bulk_docs', body, settings);
      stats.recordBytesSent(body.length);
      return findRejections(response, docs, { operation: OPERATION, url: target.baseUrl });
    };
    const body = await this.#encoder.encode(docs);
    const abandon = (error: unknown) => job.end(error);
    return (wrapUpload?.(send) ?? send)({ docs, body, signal, abandon });
  }

  /** Ends the job, so that the next one sends these documents with the data of their attachments. */
  #discardCopies(job: UploadJob, rejectedDocs: readonly Doc[]): void {
    for (const doc of rejectedDocs) removeCopies(this.#options.stubCopies, doc._id);
    job.end(new OutdatedJobError());
  }
}

function selectRejected(docs: Doc[], rejections: BulkDocsResult[]): Doc[] {
  return docs.filter(({ _id }) => rejections.some(({ id }) => id === _id));
}

// Uploads documents to a server. The planner divides them into requests, and keeps their order. Its
// items are whole documents, so no request has only some of their leaves.
//
// Attachments that the server has are sent as stubs. If that fails, the document is sent as PouchDB
// would send it, before any later one.
import { BUILTIN_BATCH_SIZE } from '../../../core/options.ts';
import { RestartRequiredError } from '../../../core/restarts.ts';
import { isPermanent } from '../../../http/error-classes.ts';
import { retryAfterOf } from '../../../http/retry-after.ts';
import { findRejections, splitAtDesignDocs } from '../../../protocol/bulk-docs.ts';
import type { BulkDocsResult, Doc, WholeDocument } from '../../../protocol/types.ts';
import type {
  SendUpload,
  TransferSettings,
  WriteFunction,
  WriteRequest,
  WriteTally,
} from '../../common/write.ts';
import { Job } from '../job.ts';
import type { PlannedRequest } from '../planned-request.ts';
import type { Server } from '../server/server.ts';
import { UploadEncoder } from './upload-encoding.ts';
import { copyWithStubs, removeCopies } from './upload-stubs.ts';

const OPERATION = 'Writing documents';

/** Ends a job whose remaining items are no longer those to send. */
class OutdatedJobError extends Error {}

type UploadJob = Job<WholeDocument>;
type PlannedUpload = PlannedRequest<WholeDocument>;

export function createUploadFunction(target: Server, settings: TransferSettings): WriteFunction {
  return async (tally, request) => {
    const stubCopies = await copyWithStubs(tally.documents.flat(), target, request);
    const upload = new Upload({ ...settings, ...request, target, tally, stubCopies });
    const batchSize = settings.options.batch_size ?? BUILTIN_BATCH_SIZE;
    for (const documents of splitAtDesignDocs(tally.documents, batchSize))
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
  /** The removals that wait for a later request. */
  readonly #waiting = new Set<WholeDocument>();
  readonly #encoder = new UploadEncoder();

  constructor(options: UploadOptions) {
    this.#options = options;
  }

  /** Each further round has fewer documents, or fewer copies with stubs. */
  async sendInOrder(documents: WholeDocument[]): Promise<void> {
    const { tally, stubCopies, signal, log } = this.#options;
    const remaining = () =>
      documents.filter((leaves) => tally.isUnresolved(leaves[0]) && !this.#waiting.has(leaves));
    while (remaining().length > 0 && !tally.hasFailed) {
      try {
        return await this.#runJob(remaining());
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
    const {
      target,
      tally,
      stubCopies,
      isLowPriority = false,
      stats,
      failures,
      signal,
    } = this.#options;
    const job: UploadJob = new Job({
      server: target,
      settings: { kind: 'write', isLowPriority },
      sizeOf: (leaves) =>
        leaves.reduce((sum, doc) => sum + this.#encoder.measure(stubCopies.get(doc) ?? doc), 0),
      send: (request) => this.#send(job, request),
      onItemFailure: (leaves, error) => {
        if (stubCopies.has(leaves[0])) this.#discardCopies(job, leaves);
        else tally.recordFailure(leaves, error);
      },
      stats,
      failures,
      signal,
    });
    await job.run(documents);
  }

  async #send(job: UploadJob, request: PlannedUpload): Promise<void> {
    const { tally, stubCopies, stats } = this.#options;
    const docs = (await tally.select(request.items)).flat();
    if (docs.length === 0) {
      for (const leaves of request.items) this.#waiting.add(leaves);
      return job.end(new OutdatedJobError());
    }
    const rejections = await this.#postBulkDocs(job, request, docs);
    const rejectedDocs = selectRejected(docs, rejections);
    if (rejectedDocs.some((doc) => stubCopies.has(doc))) {
      // The other rejections may follow from that one, so those documents are sent again too.
      const acceptedDocs = docs.filter((doc) => !rejectedDocs.includes(doc));
      tally.recordResponse(acceptedDocs, []);
      stats.recordRetry();
      return this.#discardCopies(job, rejectedDocs);
    }
    tally.recordResponse(docs, rejections);
    if (tally.hasFailed) job.end(new OutdatedJobError());
    else request.report(request.items);
  }

  /** Returns the results of the rejected documents. */
  async #postBulkDocs(
    job: UploadJob,
    request: PlannedUpload,
    originals: Doc[],
  ): Promise<BulkDocsResult[]> {
    const { target, wrapUpload, stubCopies, stats, signal } = this.#options;
    const docs = originals.map((doc) => stubCopies.get(doc) ?? doc);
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

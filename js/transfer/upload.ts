// One call of `bulkDocs` that has passed the app's wrappers. Its documents are staged with the engine,
// which divides them into requests to a server, or into calls of a local database.

import type { Cause, PassId, RequestPlan } from '../../pkg/engine.js';
import type { WriteTally } from '../databases/common/write.ts';
import type { PlannedRequest } from '../databases/couch/planned-request.ts';
import { Uploader } from '../databases/couch/upload/uploader.ts';
import { asPouchDatabase, serverOf } from '../databases/open.ts';
import { isDesignDocId } from '../protocol/paths.ts';
import type { WholeDocument } from '../protocol/types.ts';
import { createDeferred, onAbort, throwIfAborted } from '../util/async.ts';
import type { Host } from './host.ts';
import { readAncestor } from './local-reads.ts';

interface Staged {
  readonly index: number;
  readonly leaves: WholeDocument;
  /** That of its latest failed request. */
  error?: unknown;
}

export interface UploadOptions {
  pass: PassId;
  tally: WriteTally;
  /** The positions of the batch's rows, by their IDs. */
  positions: ReadonlyMap<string, number>;
  skipsIndexPause: boolean | undefined;
  signal: AbortSignal;
}

export class Upload {
  readonly #host: Host;
  readonly #options: UploadOptions;
  readonly #documents: Staged[];
  /** `undefined` for a local target. */
  #uploader: Uploader | undefined;
  /** The engine refers to these by their indexes. */
  #staged: Staged[] = [];
  #ended = createDeferred<Cause | undefined>();
  #latestRequest: Promise<void> | undefined;

  constructor(host: Host, options: UploadOptions) {
    this.#host = host;
    this.#options = options;
    this.#documents = options.tally.documents.map((leaves, index) => ({ index, leaves }));
  }

  /**
   * Writes the documents in order, until one fails. What was refused with stubs is staged again.
   *
   * @throws after any other failure, but only once a request in flight has been recorded.
   */
  async run(): Promise<void> {
    const { context, sideTransfers } = this.#host;
    const { tally, signal } = this.#options;
    const server = serverOf(context.target);
    this.#uploader =
      server &&
      new Uploader(server, tally, {
        ...context,
        signal,
        readAncestor: (revision) => readAncestor(context, revision),
        compare: sideTransfers.compare,
      });
    await this.#uploader?.replaceWithStubs();
    while (!tally.isComplete && !tally.hasFailed) {
      const cause = await this.#stage();
      await this.#latestRequest;
      if (!tally.isComplete) throwIfAborted(signal);
      const failed = cause && 'item' in cause ? this.#staged[cause.item] : undefined;
      if (!failed) continue;
      if (cause?.type === 'request') {
        if (!(await this.#uploader?.dropStubsAfter(failed.error))) throw failed.error;
      } else if (!this.#uploader?.dropStubsOf(failed.leaves)) {
        tally.recordFailure(failed.leaves, failed.error);
      }
    }
  }

  /** Call this when the engine has sent what it could. */
  end(cause?: Cause): void {
    this.#ended.resolve(cause);
  }

  itemsOf({ items }: RequestPlan): Staged[] {
    return items.flatMap((item) => this.#staged[item] ?? []);
  }

  track(request: Promise<void>): Promise<void> {
    return (this.#latestRequest = request);
  }

  async send(request: PlannedRequest<Staged>): Promise<void> {
    const { pass, tally } = this.#options;
    // The engine appends the removals that have waited for this request.
    const documents = [...request.items]
      .sort((a, b) => a.index - b.index)
      .map(({ leaves }) => leaves);
    await (this.#uploader?.send(documents.flat(), request) ??
      this.#writeLocally(documents, request));
    if (!tally.hasFailed && !documents.some(([doc]) => tally.isUnresolved(doc)))
      return request.report(request.items);
    this.#host.tell((attempt) => attempt.report(pass, 'unstaged', new Uint32Array()));
    this.end();
  }

  async #writeLocally(documents: WholeDocument[], request: PlannedRequest): Promise<void> {
    const { context, sideTransfers } = this.#host;
    const { tally, skipsIndexPause, signal } = this.#options;
    const results = await asPouchDatabase(context.target).write(documents, {
      timeout: context.options.timeout,
      restoreAttachments: sideTransfers.restoreAttachments,
      onBegin: () => request.reportProgress(0),
      skipsIndexPause,
      signal,
    });
    tally.recordResponse(documents.flat(), results);
  }

  /** Resolves when the engine has ended the upload, or the signal aborts. */
  async #stage(): Promise<Cause | undefined> {
    const { pass, tally, positions, signal } = this.#options;
    this.#staged = this.#documents.filter(({ leaves }) => tally.isUnresolved(leaves[0]));
    const facts = this.#staged.flatMap(({ leaves }) => [
      positions.get(leaves[0]._id) ?? -1,
      this.#uploader?.measure(leaves) ?? 0,
      Number(leaves.some((doc) => doc._attachments)),
      Number(isDesignDocId(leaves[0]._id)),
      Number(leaves.some((doc) => doc.validate_doc_update)),
    ]);
    this.#ended = createDeferred();
    const removeListener = onAbort(signal, () => this.end());
    this.#host.tell((attempt) => attempt.staged(pass, new Uint32Array(facts)));
    return this.#ended.promise.finally(removeListener);
  }
}

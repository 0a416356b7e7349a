// Writes documents to the target with `new_edits: false`, which keeps their revisions and
// histories.
import { isLocal } from '../database/database.js';
import type { PouchDatabase } from '../database/pouch-database.js';
import type { RevsDiffer } from '../database/revs-diff.js';
import { Uploader } from '../database/uploader.js';
import { WriteTally, type Sample } from '../database/write-tally.js';
import { hasStatus } from '../errors.js';
import { AdaptiveBatcher, type BatchLimits } from '../http/adaptive-batcher.js';
import { isMainThread, yieldToEventLoop } from '../platform/environment.js';
import { splitIntoSafeWrites } from '../pouchdb/attachment-storage.js';
import type { ArgsOf, Method } from '../pouchdb/internals.js';
import { isWrapped, withWrappers } from '../pouchdb/wrappers.js';
import { revisionKey, revisionOf } from '../protocol/revisions.js';
import type { BulkDocsResult, Doc } from '../protocol/types.js';
import { isPlainObject } from '../util/clone.js';
import { getProperty } from '../util/guards.js';
import type { TransferContext } from './context.js';
import { stemRevisions } from './stem-revisions.js';

/**
 * The limits of a local write on a page's main thread, in documents. About a third of its duration
 * is one task, and people notice a task that takes more than 50 ms. Smaller writes are slower,
 * because each one makes every live changes feed query the database.
 */
const MAIN_THREAD_LIMITS: BatchLimits = {
  maxItems: Infinity,
  initialSize: 100,
  minSize: 25,
  maxSize: 250,
  targetDurationMs: 150,
  maxConcurrency: 1,
};

/** In Node and in workers, one large write is faster than many small ones. */
const BACKGROUND_LIMITS: BatchLimits = {
  maxItems: Infinity,
  initialSize: Infinity,
  minSize: 1,
  maxSize: Infinity,
  targetDurationMs: Infinity,
  maxConcurrency: 1,
};

export interface WriteRequest {
  docs: Doc[];
  signal: AbortSignal;
  /** Downloads the attachments that were left as stubs, and returns whether there were any. */
  downloadStubs?: (docs: Doc[]) => Promise<boolean>;
}

export interface WriteResult {
  /** The documents that the target has written or rejected. */
  docs: Doc[];
  /** The result of `bulkDocs`. A document with an error in it was not written. */
  results: BulkDocsResult[];
  /** If set, the write has ended early, and `docs` may be incomplete. */
  fatalError: unknown;
  samples: Sample[];
}

/** A call of `bulkDocs` that has passed the wrappers. */
interface Call {
  /** The documents after the wrappers, which may have copied, reordered or dropped some. */
  sentDocs: Doc[];
  tally: WriteTally;
  fatalError: unknown;
}

/**
 * Writes the unresolved documents of a tally. Returns the error that has ended it early, if any.
 */
type WriteFunction = (tally: WriteTally, request: WriteRequest) => Promise<unknown>;

export class DocumentWriter {
  readonly #context: TransferContext;
  readonly #onWrite: (() => void) | undefined;
  readonly #writeUnwrapped: WriteFunction;

  /** @param onWrite - Is called after each response of the target. */
  constructor(context: TransferContext, differ: RevsDiffer, onWrite?: () => void) {
    const { target } = context;
    this.#context = context;
    this.#onWrite = onWrite;
    if (target.isHttp) {
      const uploader = new Uploader(target, context, differ);
      this.#writeUnwrapped = (tally, { signal }) => uploader.upload(tally, signal);
    } else {
      this.#writeUnwrapped = createLocalWrite(target, context);
    }
  }

  /**
   * Resolves even if the write fails or the signal aborts, because completed writes must be
   * reported.
   *
   * The documents are divided into requests below the wrappers of `bulkDocs`. Otherwise, a wrapper
   * would transform or encrypt a document again each time that it is retried.
   */
  async write(request: WriteRequest): Promise<WriteResult> {
    const { docs } = request;
    const { target, options, pluginOptions } = this.#context;
    // A wrapper may divide the documents into several calls, and a replacement makes none.
    const calls: Call[] = [];
    const bulkDocs: Method<'bulkDocs'> = async ({ docs: sentDocs }) => {
      const tally = new WriteTally(sentDocs, (count) => this.#recordProgress(count));
      calls.push({ sentDocs, tally, fatalError: await this.#writeUnwrapped(tally, request) });
      return tally.results;
    };
    try {
      if (pluginOptions.revsLimit && isLocal(target))
        await stemRevisions(target, docs, pluginOptions.revsLimit);
      // Some wrappers change the documents in place.
      const input = isWrapped(target.pouch, 'bulkDocs') ? docs.map(copyIfPlain) : [...docs];
      const write = this.#selectBulkDocs(bulkDocs);
      const results = await write({ docs: input, new_edits: false }, { timeout: options.timeout });
      return {
        docs: calls.length > 0 ? resolvedDocs(docs, calls, results) : docs,
        results,
        fatalError: calls.find(({ fatalError }) => fatalError)?.fatalError,
        samples: calls.flatMap(({ tally }) => tally.samples),
      };
    } catch (error) {
      return failedWrite(error);
    }
  }

  /** A local replacement is called for each batch instead, by `bulkDocsUnwrapped`. */
  #selectBulkDocs(implementation: Method<'bulkDocs'>): Method<'bulkDocs'> {
    const { target } = this.#context;
    const isReplaced = target.isHttp && !target.isUnmodified('bulkDocs');
    if (isReplaced) return (...args) => target.pouch.bulkDocs(...args);
    return withWrappers(target.pouch, 'bulkDocs', implementation, isReplicatedWrite);
  }

  #recordProgress(writtenCount: number): void {
    this.#context.stats.recordDocsWritten(writtenCount);
    this.#onWrite?.();
  }
}

/** The result of a write of which no part is confirmed. */
export function failedWrite(fatalError: unknown): WriteResult {
  return { docs: [], results: [], fatalError, samples: [] };
}

function createLocalWrite(
  target: PouchDatabase,
  { options, stats, log }: TransferContext,
): WriteFunction {
  const limits = isMainThread ? MAIN_THREAD_LIMITS : BACKGROUND_LIMITS;
  const batcher = new AdaptiveBatcher({ limits, server: undefined, stats, log });
  const bulkDocs = (docs: Doc[]) =>
    target.bulkDocsUnwrapped({ docs, new_edits: false }, { timeout: options.timeout });

  return async (tally, { signal, downloadStubs }) => {
    const writeGroup = (docs: Doc[]) =>
      bulkDocs(docs).catch(async (error: unknown) => {
        // 412 is `missing_stub`: the revision that had the attachment may have been compacted
        // since.
        if (!hasStatus(error, 412) || !(await downloadStubs?.(docs))) throw error;
        return bulkDocs(docs);
      });
    const send = async (docs: Doc[]) => {
      await yieldToEventLoop();
      const results: BulkDocsResult[][] = [];
      for (const group of splitIntoSafeWrites(target.pouch, docs))
        results.push(await writeGroup(group));
      tally.recordResponse(docs, results.flat());
    };
    const items = tally.unresolvedDocs;
    const { failedItems, fatalError } = await batcher.run({ items, sizeOf: () => 1, send, signal });
    for (const { item, error } of failedItems) tally.recordFailure(item, error);
    return fatalError;
  };
}

/** Whether the wrappers have left the call as it was, apart from its documents. */
function isReplicatedWrite(...[request, options]: ArgsOf<'bulkDocs'>): boolean {
  return request.new_edits === false && !getProperty(options, 'new_edits');
}

/** An instance of a class would lose its `toJSON`, which may leave out private fields. */
function copyIfPlain(doc: Doc): Doc {
  return isPlainObject(doc) ? { ...doc } : doc;
}

/**
 * Returns those of `docs` that the target has responded for.
 *
 * @param results - What the wrappers have returned. They may have rejected documents themselves.
 */
function resolvedDocs(docs: Doc[], calls: Call[], results: BulkDocsResult[]): Doc[] {
  const sentCount = calls.reduce((sum, { sentDocs }) => sum + sentDocs.length, 0);
  const resolved = calls.flatMap(({ sentDocs, tally }) =>
    sentDocs.filter((doc) => !tally.isUnresolved(doc)),
  );
  if (resolved.length === sentCount && sentCount === docs.length) return docs;
  const resolvedKeys = new Set(resolved.map(revisionOf).map(revisionKey));
  const rejectedIds = new Set(results.filter(({ error }) => error).map(({ id }) => id));
  return docs.filter(
    (doc) => rejectedIds.has(doc._id) || resolvedKeys.has(revisionKey(revisionOf(doc))),
  );
}

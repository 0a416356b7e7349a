// Fetches documents from a server with the WebAssembly engine.
//
// The engine plans the requests, and gives up on revisions that keep failing. It identifies a
// revision by its index in the order of queueing. This class holds the IDs and the documents.
import type { BulkGetParams, RevisionResult } from '../../../pkg/engine.js';
import { AttachmentResolver } from '../attachments/resolver.js';
import { AttachmentScheduler, shouldShareSlots } from '../attachments/scheduler.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { EngineSession } from './engine-session.js';
import { createHost, type EngineRequest } from './host.js';
import type { EngineClass } from './load-engine.js';
import { DEFAULT_CONCURRENCY } from '../../options.js';
import {
  matchOneToOne,
  type RawBulkGetResult,
  type RevisionOutcome,
} from '../../protocol/bulk-get.js';
import { attachmentsOf } from '../../protocol/revisions.js';
import type { Doc, RevisionRef } from '../../protocol/types.js';
import type { FetcherContext, FetchResult } from '../types.js';

export interface EngineFetcherOptions extends FetcherContext {
  engineClass: EngineClass;
  source: HttpDatabase;
  /** While this returns true, the target is not searched for attachments. */
  isTargetEmpty: () => boolean;
  /** Include the data of attachments that the target has, instead of stubs. */
  needsAllData: boolean;
  signal: AbortSignal;
}

export interface EngineFetchResult extends FetchResult {
  /**
   * Revisions that the engine has given up on. They are not included in `count`, which may be 0.
   */
  abandoned: RevisionRef[];
}

export class EngineFetcher {
  readonly #session: EngineSession;
  readonly #attachments: AttachmentResolver;
  /** The revisions that are queued and not yet delivered. */
  readonly #revisions: RevisionRef[] = [];
  /** The engine's index of the first element of `#revisions`. */
  #firstIndex = 0;
  readonly #docsByIndex = new Map<number, Doc[]>();
  /** The revisions that a response has said nothing about. */
  readonly #omittedIndexes = new Set<number>();

  constructor(options: EngineFetcherOptions) {
    const { engineClass, source, pluginOptions, stats, log, signal } = options;
    const scheduler = new AttachmentScheduler({
      maxConcurrency: pluginOptions.concurrency ?? DEFAULT_CONCURRENCY,
      allowsSharing: () => shouldShareSlots(source, pluginOptions),
      signal,
      stats,
      log,
    });
    this.#attachments = new AttachmentResolver({ ...options, scheduler });
    const host = createHost({
      source,
      stats,
      attachments: this.#attachments,
      createRequest: (indexes, params) => this.#createRequest(indexes, params),
    });
    this.#session = new EngineSession({ engineClass, source, host, pluginOptions, stats, signal });
  }

  /** Queues revisions, and starts to prefetch them. */
  enqueue(revisions: readonly RevisionRef[]): void {
    for (const revision of revisions) this.#revisions.push(revision);
    this.#session.enqueue(revisions.length);
  }

  /**
   * Returns the next revisions, at most `maxCount`. Only one call may be pending.
   *
   * @param waitForAll - Wait for all of them, or for as many as fit into the buffer. Otherwise, the
   *   result is returned as soon as it is worth a write.
   * @throws if the source rejects the password, the engine traps, or the signal aborts.
   */
  async next(maxCount: number, waitForAll: boolean): Promise<EngineFetchResult> {
    const batch = await this.#session.nextBatch(maxCount, waitForAll);
    const isOmitted = (index: number) => this.#omittedIndexes.has(index);
    const missingIndexes = batch.missing.filter((index) => !isOmitted(index));
    // The fallback confirms an omission by requesting the revision alone.
    const abandonedIndexes = [...batch.failed, ...batch.missing.filter(isOmitted)];
    const missing = missingIndexes.map((index) => this.#revisionAt(index));
    const abandoned = abandonedIndexes.map((index) => this.#revisionAt(index));
    // A response that arrived too late would duplicate what the fallback fetches.
    for (const index of batch.failed) this.#docsByIndex.delete(index);
    const docs = this.#dequeue(batch.count);
    const count = batch.count - abandoned.length;
    return { count, docs, missing, omitted: [], failed: [], abandoned };
  }

  /** See {@link AttachmentResolver.downloadStubs}. */
  downloadStubs(docs: Doc[]): Promise<boolean> {
    return this.#attachments.downloadStubs(docs);
  }

  #revisionAt(index: number): RevisionRef {
    const revision = this.#revisions[index - this.#firstIndex];
    if (!revision) throw new RangeError(`The engine referred to the unknown revision ${index}`);
    return revision;
  }

  /** Removes the first `count` revisions, and returns their documents. */
  #dequeue(count: number): Doc[] {
    const docs: Doc[] = [];
    for (let index = this.#firstIndex; index < this.#firstIndex + count; index++) {
      docs.push(...(this.#docsByIndex.get(index) ?? []));
      this.#docsByIndex.delete(index);
      this.#omittedIndexes.delete(index);
    }
    this.#revisions.splice(0, count);
    this.#firstIndex += count;
    return docs;
  }

  #createRequest(indexes: number[], params: BulkGetParams): EngineRequest {
    // Copies, because `atts_since` may be added to them.
    const entries = indexes.map((index) => ({ ...this.#revisionAt(index) }));
    let resultCount = 0;
    const storeResults = (rawResults: RawBulkGetResult[], isComplete: boolean) => {
      const results = groupResults(rawResults, params, isComplete);
      const end = isComplete ? entries.length : resultCount + results.length;
      const outcomes = matchOneToOne(results, entries.slice(resultCount, end), params.latest);
      const matchedIndexes = indexes.slice(resultCount, end);
      resultCount = end;
      return matchedIndexes.map((index, position) =>
        this.#store(index, outcomes[position], params),
      );
    };
    return { entries, storeResults };
  }

  #store(
    index: number,
    outcome: RevisionOutcome | undefined,
    params: BulkGetParams,
  ): RevisionResult {
    if (outcome?.type === 'omitted') this.#omittedIndexes.add(index);
    if (outcome?.type === 'missing' || outcome?.type === 'omitted') return 'missing';
    if (outcome?.type !== 'found') return 'error';
    const { docs } = outcome;
    if (docs.some((doc) => this.#attachments.isIncomplete(doc))) return 'attachmentError';

    const attachments = docs.flatMap(attachmentsOf).map(([, attachment]) => attachment);
    // The engine requests a document with stubs again, together with its attachments.
    const isFinal = attachments.length === 0 || params.attachments !== 'stubs';
    // A request that has timed out may still respond after its revisions were delivered.
    if (isFinal && index >= this.#firstIndex) this.#docsByIndex.set(index, docs);
    if (attachments.length === 0) return 'found';
    const stubs = attachments.filter(({ data }) => data === undefined);
    const omittedBytes = stubs.reduce((sum, { length }) => sum + (Number(length) || 0), 0);
    return { foundWithAttachments: { omittedBytes } };
  }
}

/**
 * A multipart response with `latest=true` has one result for each leaf, and does not say which
 * revision it belongs to. The engine therefore sends such a request for one revision only, and all
 * results are merged once the response is complete.
 */
function groupResults(
  results: RawBulkGetResult[],
  params: BulkGetParams,
  isComplete: boolean,
): RawBulkGetResult[] {
  if (params.attachments !== 'multipart' || !params.latest) return results;
  const [first] = results;
  if (!isComplete || !first) return [];
  return [{ id: first.id, docs: results.flatMap(({ docs }) => docs) }];
}

// Fetches documents from a server with the WebAssembly engine.
//
// The engine plans the requests, and gives up on revisions that keep failing. It identifies a
// revision by its index in the order of queueing. This class holds the IDs and the documents.
import type { PlannedRequest, RevisionResult, Stubs } from '../../../pkg/engine.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { matchOneToOne, type RevisionOutcome } from '../../protocol/bulk-get.js';
import { attachmentsOf } from '../../protocol/revisions.js';
import type { Doc, RevisionRef } from '../../protocol/types.js';
import { isRecord } from '../../util/guards.js';
import { totalJsonLength } from '../../util/json.js';
import { addReceived, receiveInline, type ReceivedAttachments } from '../attachments/received.js';
import { totalStubBytes } from '../attachments/stubs.js';
import { toResult } from '../results.js';
import type { RevisionRead } from '../simple/revision-reader.js';
import type { Remainder } from '../simple/simple-fetcher.js';
import type { FetcherOptions, StubResult } from '../types.js';
import type { RequestContent } from './engine-request.js';
import { EngineSession, type AdoptedResponse } from './engine-session.js';
import type { EngineClass } from '../../engine/load-engine.js';
import { applyBulkGetWrappers, type WrapperResult } from './transforms.js';

export interface EngineFetcherOptions extends FetcherOptions {
  engineClass: EngineClass;
  source: HttpDatabase;
}

export interface EngineFetchResult extends StubResult {
  /**
   * Revisions that the engine has given up on. They are not included in `count`, which may be 0.
   */
  abandoned: RevisionRef[];
}

/** A revision that is not yet delivered, and what has arrived for it. */
interface QueuedRevision {
  readonly revision: RevisionRef;
  docs?: Doc[];
  /** Set if the simple fetcher has read it. That outcome is final, and has passed the wrappers. */
  read?: RevisionRead;
  attachments?: ReceivedAttachments;
  /** A response has said nothing about the revision. */
  wasOmitted?: boolean;
}

export class EngineFetcher {
  readonly #options: EngineFetcherOptions;
  readonly #session: EngineSession;
  readonly #queue: QueuedRevision[] = [];
  /** The engine's index of the first element of `#queue`. */
  #firstIndex = 0;

  constructor(options: EngineFetcherOptions) {
    this.#options = options;
    this.#session = new EngineSession({
      ...options,
      createContent: (plan) => this.#createContent(plan),
    });
    void this.#session.identifyServer();
  }

  /** Continues the work of the simple fetcher, including its requests in flight. */
  takeOver({ segments, deliveredBytes }: Remainder): void {
    this.#session.setDeliveredBytes(deliveredBytes);
    for (const { revisions, reading } of segments) {
      if (reading) this.#adoptRead(revisions, reading);
      else this.enqueue(revisions);
    }
  }

  /** Queues revisions, and starts to prefetch them. */
  enqueue(revisions: readonly RevisionRef[]): void {
    for (const revision of revisions) this.#queue.push({ revision });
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
    const abandoned = batch.failed.map((index) => this.#at(index).revision);
    const missing: RevisionRef[] = [];
    for (const index of batch.missing) {
      const { revision, wasOmitted } = this.#at(index);
      // The simple fetcher confirms an omission by requesting the revision alone.
      if (wasOmitted) abandoned.push(revision);
      else missing.push(revision);
    }

    const delivered = this.#queue.splice(0, batch.count);
    this.#firstIndex += batch.count;
    const prefetched: ReceivedAttachments = new Map();
    for (const { attachments } of delivered) {
      if (attachments) addReceived(prefetched, attachments);
    }
    const adopted = toResult(delivered.flatMap(({ read }) => read ?? []));
    const groups = await this.#applyWrappers(delivered);
    return {
      ...adopted,
      count: batch.count - abandoned.length,
      docs: groups.flatMap(({ docs }) => docs),
      failed: [adopted, ...groups].flatMap(({ failed }) => failed),
      prefetched,
      missing: [...adopted.missing, ...missing],
      abandoned,
    };
  }

  /** Returns the documents in order. Those of the simple fetcher must not be transformed twice. */
  async #applyWrappers(delivered: QueuedRevision[]): Promise<WrapperResult[]> {
    const { pouch } = this.#options.source;
    const groups: WrapperResult[] = [];
    const unwrapped: Doc[] = [];
    for (const { docs = [], read } of delivered) {
      if (read)
        groups.push(await applyBulkGetWrappers(pouch, unwrapped.splice(0)), { docs, failed: [] });
      else unwrapped.push(...docs);
    }
    groups.push(await applyBulkGetWrappers(pouch, unwrapped));
    return groups;
  }

  #adoptRead(revisions: RevisionRef[], reading: Promise<RevisionRead[]>): void {
    const requested = revisions.map((revision) => ({ revision }));
    this.#queue.push(...requested);
    const response = reading.then((reads) => this.#storeReads(requested, reads));
    this.#session.adoptRequest(requested.length, response);
  }

  async #storeReads(requested: QueuedRevision[], reads: RevisionRead[]): Promise<AdoptedResponse> {
    const readsByRevision = new Map(reads.map((read) => [read.revision, read]));
    const results = requested.map((queued) =>
      storeRead(queued, readsByRevision.get(queued.revision)),
    );
    return {
      results: await this.#withoutReusable(results, requested),
      byteCount: reads.reduce((sum, read) => sum + read.byteCount, 0),
    };
  }

  #at(index: number): QueuedRevision {
    const queued = this.#queue[index - this.#firstIndex];
    if (!queued) throw new RangeError(`The engine referred to the unknown revision ${index}`);
    return queued;
  }

  #createContent(plan: PlannedRequest): RequestContent {
    const requested = plan.revisions.map((index) => this.#at(index));
    const revisions = requested.map(({ revision }) => revision);
    const store = plan.multipart ? storeInlineAttachments : storeDocs;
    let resultCount = 0;
    return {
      path: plan.path,
      maxBytes: revisions.length > 1 && !plan.multipart ? plan.maxResponseBytes : undefined,
      entries: revisions,
      storeResults: (results, isComplete) => {
        const end = isComplete ? revisions.length : resultCount + results.length;
        const outcomes = matchOneToOne(results, revisions.slice(resultCount, end), plan.latest);
        const matched = requested.slice(resultCount, end);
        const stored = matched.map((queued, position) => store(queued, outcomes[position]));
        resultCount = end;
        return this.#withoutReusable(stored, matched);
      },
      storeAttachments({ _id, _rev }, attachments) {
        const queued = requested.find(
          ({ revision }) => revision.id === _id && revision.rev === _rev,
        );
        if (queued) queued.attachments = attachments;
      },
    };
  }

  /**
   * Hides the stubs of documents that the target has, so that the engine does not request their
   * data. The completer compares their digests. `atts_since` would not do, because it misses
   * conflicts, and PouchDB raises the `revpos` of unchanged attachments. Never rejects.
   */
  async #withoutReusable(
    results: RevisionResult[],
    matched: QueuedRevision[],
  ): Promise<RevisionResult[]> {
    const ids = matched.map(({ revision }) => revision.id);
    const idsWithStubs = ids.filter((_, position) => isRecord(results[position]));
    if (idsWithStubs.length === 0 || !this.#options.mayReuseAttachments()) return results;
    const existingIds = await this.#findExisting(idsWithStubs);
    return results.map((result, position) => {
      const isReusable = isRecord(result) && existingIds.has(ids[position]);
      return isReusable ? 'found' : result;
    });
  }

  /** Returns the IDs of which the target has any revision. Never rejects. */
  async #findExisting(ids: string[]): Promise<Set<string | undefined>> {
    const { target, log } = this.#options;
    try {
      const { rows } = await target.pouch.allDocs({ keys: ids });
      return new Set(ids.filter((_, index) => rows[index]?.value));
    } catch (error) {
      log.debug('Looking up local documents failed; downloading all attachments', error);
      return new Set();
    }
  }
}

/** The engine only requests the document if the read has left it out. */
function storeRead(queued: QueuedRevision, read: RevisionRead | undefined): RevisionResult {
  if (!read) return 'error';
  queued.read = read;
  if (read.outcome.type !== 'found') return 'found';
  const result = storeDocs(queued, read.outcome);
  // A multipart request would not find a revision that was replaced by its descendants.
  const isExact = read.outcome.docs.every(({ _rev }) => _rev === queued.revision.rev);
  return isExact ? result : 'found';
}

function storeDocs(queued: QueuedRevision, outcome: RevisionOutcome | undefined): RevisionResult {
  if (outcome?.type === 'omitted') queued.wasOmitted = true;
  if (outcome?.type === 'missing' || outcome?.type === 'omitted') return 'missing';
  if (outcome?.type !== 'found') return 'error';
  const result = describeStubs(outcome.docs) ?? 'found';
  queued.docs = outcome.docs;
  return result;
}

/** Returns `undefined` if the documents have no attachments. */
function describeStubs(docs: Doc[]): Stubs | undefined {
  const stubs = docs.flatMap(attachmentsOf);
  if (stubs.length === 0) return undefined;
  return { count: stubs.length, bytes: totalStubBytes(stubs), docBytes: totalJsonLength(docs) };
}

/** A server may respond to a multipart request with JSON, which holds the data as base64. */
function storeInlineAttachments(
  queued: QueuedRevision,
  outcome: RevisionOutcome | undefined,
): RevisionResult {
  const [doc] = outcome?.type === 'found' ? outcome.docs : [];
  if (!doc) return 'error';
  queued.attachments = receiveInline(doc, queued.docs?.[0]?._attachments);
  return 'found';
}

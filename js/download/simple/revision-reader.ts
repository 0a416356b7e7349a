// Reads revisions with attachment stubs the way PouchDB's built-in replicator does: with `bulkGet`,
// and from a server on which that fails, with one GET for each document. CouchDB is first asked for
// the answer of one replica.
import { UNSUPPORTED_FEATURE_TTL_MS } from '../../database/capabilities.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { hasStatus, isWrongPassword, throwIfSet } from '../../errors.js';
import {
  AdaptiveBatcher,
  type BatchLimits,
  type BatchResult,
} from '../../http/adaptive-batcher.js';
import { isPermanent, isTimeout, responseStatusOf, retryAfterOf } from '../../http/retry-policy.js';
import { BUILTIN_BATCH_SIZE } from '../../options.js';
import { bulkGetWithHistories, isWrapped } from '../../pouchdb/wrappers.js';
import { matchByDocument, type RevisionOutcome } from '../../protocol/bulk-get.js';
import type { BulkGetEntry, RevisionRef } from '../../protocol/types.js';
import { totalJsonLength } from '../../util/json.js';
import {
  getOpenRevs,
  postBulkGet,
  postBulkGetToOneReplica,
  type DocumentRequest,
} from './requests.js';
import type { FetcherContext } from '../types.js';

/** Revisions in one read. A page of 1,000 changes is then spread over all parallel reads. */
export const MAX_REVISIONS_PER_READ = 250;

/**
 * A read that takes longer is better left to the engine, which delivers documents while they arrive,
 * and keeps them if the connection breaks.
 */
export const SLOW_READ_MS = 2_000;

/** One read is one `bulkGet`, unless that fails. Sizes are numbers of revisions. */
const BULK_GET_LIMITS: BatchLimits = {
  maxItems: MAX_REVISIONS_PER_READ,
  initialSize: MAX_REVISIONS_PER_READ,
  minSize: 1,
  maxSize: MAX_REVISIONS_PER_READ,
  targetDurationMs: Infinity,
  maxConcurrency: 1,
};

/**
 * Revisions in one `bulkGet` of a local database. PouchDB reads only five at a time, so larger
 * calls are no faster. Four parallel calls hold fewer documents than a batch of PouchDB.
 */
const MAX_LOCAL_CALL_REVISIONS = 20;

/** Parallel GETs of single documents. Browsers have this many connections to a server. */
const DEFAULT_GET_CONCURRENCY = 6;

/**
 * After this many revisions in a row have failed alone too, the other row errors of the same read
 * are accepted without that check. This limits the requests to a server that fails every row.
 */
const MAX_CONFIRMED_ERRORS = 10;

/**
 * Unconfirmed revisions are requested again in this many groups, which isolates them in few rounds.
 */
const CONFIRMATION_GROUPS = 4;

/** Failures of one read before it uses PouchDB's parameters. One may be a closed connection. */
const MAX_ONE_REPLICA_FAILURES = 2;

/** How long `_bulk_get` is avoided after failures that may be temporary. */
const BULK_GET_RETRY_MS = 60_000;

export interface RevisionRead {
  revision: RevisionRef;
  outcome: RevisionOutcome;
  /** The size of the documents, without attachment data. */
  byteCount: number;
}

/** How much one call of {@link RevisionReader.read} may read, and has read. */
interface Allowance {
  readonly maxBytes: number;
  usedBytes: number;
  /** A response was cut off. Its documents are a little smaller than the bytes that had arrived. */
  isCutOff: boolean;
}

type ReadResult = BatchResult<RevisionRef, RevisionRead[]>;

/**
 * Creates the batcher for reads from `source`. Share it between attempts, so that it keeps its
 * sizes.
 */
export function createReadBatcher({ source, stats, log }: FetcherContext): AdaptiveBatcher {
  return new AdaptiveBatcher({
    limits: BULK_GET_LIMITS,
    server: source.server,
    usesAppMethod: () => !source.server,
    stats,
    log,
  });
}

export class RevisionReader {
  readonly #context: FetcherContext;
  readonly #batcher: AdaptiveBatcher;
  readonly #signal: AbortSignal;
  #consecutiveConfirmedErrors = 0;
  #isStopped = false;

  constructor(context: FetcherContext, batcher: AdaptiveBatcher, signal: AbortSignal) {
    this.#context = context;
    this.#batcher = batcher;
    this.#signal = signal;
  }

  /**
   * Whether reads may overlap. The size of a call to a remote instance is unknown until it returns,
   * so it must be the only one, as in PouchDB.
   */
  get allowsParallelReads(): boolean {
    if (this.#batcher.isDegraded || this.#avoidsBulkGet) return false;
    return this.#server !== undefined || !this.#context.source.isRemote;
  }

  /**
   * Returns the outcomes of the revisions, in order. Once the documents have reached `maxBytes`,
   * the remaining revisions are left out.
   *
   * @throws if the source fails for all revisions, or the signal aborts.
   */
  async read(revisions: RevisionRef[], maxBytes: number): Promise<RevisionRead[]> {
    this.#consecutiveConfirmedErrors = 0;
    const reads = await this.#readUnordered(revisions, { maxBytes, usedBytes: 0, isCutOff: false });
    const positions = new Map(revisions.map((revision, index) => [revision, index]));
    return reads.sort(
      (a, b) => (positions.get(a.revision) ?? 0) - (positions.get(b.revision) ?? 0),
    );
  }

  /**
   * Makes the current reads leave out whatever needs another request, and the rest of any response
   * that takes longer than {@link SLOW_READ_MS}.
   */
  stop(): void {
    this.#isStopped = true;
  }

  /** The source, if the plugin sends the requests for documents itself. */
  get #server(): HttpDatabase | undefined {
    const { source } = this.#context;
    // The plugin's GETs pass through the wrappers of `bulkGet`, and PouchDB's through those of `get`.
    const needsGetWrappers = isWrapped(source.pouch, 'get') && !isWrapped(source.pouch, 'bulkGet');
    return needsGetWrappers ? undefined : source.server;
  }

  get #avoidsBulkGet(): boolean {
    return this.#server?.capabilities.isDisabled('bulkGet') ?? false;
  }

  /** A request or call that cannot be cut off is no larger than one of PouchDB. */
  get #maxRevisionsPerCall(): number {
    if (!this.#context.source.isRemote) return MAX_LOCAL_CALL_REVISIONS;
    return this.#server?.transport.streamsResponses ? Infinity : BUILTIN_BATCH_SIZE;
  }

  #readUnordered(revisions: RevisionRef[], allowance: Allowance): Promise<RevisionRead[]> {
    return this.#avoidsBulkGet
      ? this.#readSingly(revisions, allowance)
      : this.#readInBulk(revisions, allowance);
  }

  async #readInBulk(revisions: RevisionRef[], allowance: Allowance): Promise<RevisionRead[]> {
    const { responses, failedItems, fatalError } = await this.#send(
      this.#batcher,
      revisions,
      await this.#createBulkRequest(),
      allowance,
    );
    if (fatalError && !(await this.#mayGetsSucceed(fatalError))) throwIfSet(fatalError);
    const reads: RevisionRead[] = [];
    for (const response of responses)
      reads.push(...(await this.#confirmFailures(response, allowance)));
    const server = this.#server;
    if (!server) return [...reads, ...failedItems.map(toFailedRead)];

    // A document that has timed out would take just as long with a GET.
    reads.push(...failedItems.filter(({ error }) => isTimeout(error)).map(toFailedRead));
    const finished = new Set(reads.map(({ revision }) => revision));
    const singleReads = await this.#readSingly(
      revisions.filter((revision) => !finished.has(revision)),
      allowance,
    );
    if (fatalError && singleReads.some(isFound)) {
      this.#context.log.warn('_bulk_get failed; fetching documents one by one', fatalError);
      const durationMs = isPermanent(fatalError) ? UNSUPPORTED_FEATURE_TTL_MS : BULK_GET_RETRY_MS;
      server.capabilities.disable('bulkGet', durationMs);
    }
    return [...reads, ...singleReads];
  }

  /** Returns a request that reads one replica, until failures call for PouchDB's request. */
  async #createBulkRequest(): Promise<DocumentRequest> {
    if (!(await this.#server?.canReadOneReplica())) return postBulkGet;
    let failureCount = 0;
    return async (...args) => {
      const hasFallenBack = this.#batcher.isDegraded || failureCount >= MAX_ONE_REPLICA_FAILURES;
      try {
        return await (hasFallenBack ? postBulkGet : postBulkGetToOneReplica)(...args);
      } catch (error) {
        failureCount += 1;
        throw error;
      }
    };
  }

  async #mayGetsSucceed(bulkGetError: unknown): Promise<boolean> {
    const server = this.#server;
    // Any other 401 may come from a gateway that only forbids this endpoint.
    if (!server || this.#signal.aborted || isWrongPassword(bulkGetError)) return false;
    // More requests would only add to the load.
    const isRateLimited = hasStatus(bulkGetError, 429) || retryAfterOf(bulkGetError) !== undefined;
    if (isRateLimited || isTimeout(bulkGetError)) return false;
    return isPermanent(bulkGetError) ? !(await server.isRefusing()) : server.isResponding();
  }

  async #readSingly(revisions: RevisionRef[], allowance: Allowance): Promise<RevisionRead[]> {
    const { pluginOptions, stats, log } = this.#context;
    const maxConcurrency = pluginOptions.concurrency ?? DEFAULT_GET_CONCURRENCY;
    const batcher = new AdaptiveBatcher({
      limits: { ...BULK_GET_LIMITS, maxItems: 1, maxConcurrency },
      server: this.#server,
      // The path names the document, so these statuses do not concern the database.
      isItemError: (error) => responseStatusOf(error) === 403 || responseStatusOf(error) === 404,
      stats,
      log,
    });
    const { responses, failedItems, fatalError } = await this.#send(
      batcher,
      revisions,
      getOpenRevs,
      allowance,
    );
    throwIfSet(fatalError);
    return [...responses.flat(), ...failedItems.map(toFailedRead)];
  }

  /**
   * An error or an omission only counts once the revision was requested alone. One corrupt document
   * makes CouchDB report an error in every row, and a gateway may limit the number of results.
   *
   * @param reads - The outcomes of one response.
   */
  async #confirmFailures(reads: RevisionRead[], allowance: Allowance): Promise<RevisionRead[]> {
    if (reads.some(isFound)) this.#consecutiveConfirmedErrors = 0;
    if (reads.length === 1) {
      if (reads[0]?.outcome.type === 'error') this.#consecutiveConfirmedErrors += 1;
      return reads;
    }
    const confirmsErrors = this.#consecutiveConfirmedErrors < MAX_CONFIRMED_ERRORS;
    // If the app's own `bulkGet` omits a revision, it does so on purpose.
    const confirmsOmissions = this.#server !== undefined;
    const needsConfirmation = ({ outcome }: RevisionRead) =>
      (outcome.type === 'omitted' && confirmsOmissions) ||
      (outcome.type === 'error' && confirmsErrors);
    // In a fixed order, the same corrupt documents could use up the checks of every retry.
    const unconfirmed = rotateRandomly(reads.filter(needsConfirmation)).map(
      ({ revision }) => revision,
    );
    const confirmed = reads.filter((read) => !needsConfirmation(read));
    const groupSize = Math.ceil(unconfirmed.length / CONFIRMATION_GROUPS);
    while (unconfirmed.length > 0) {
      confirmed.push(...(await this.#readUnordered(unconfirmed.splice(0, groupSize), allowance)));
    }
    return confirmed;
  }

  /** @param request - Replaces PouchDB's `bulkGet` if the plugin sends the requests itself. */
  #send(
    batcher: AdaptiveBatcher,
    revisions: RevisionRef[],
    request: DocumentRequest,
    allowance: Allowance,
  ): Promise<ReadResult> {
    const onCutoff = () => {
      allowance.isCutOff = true;
    };
    const send = async (batch: RevisionRef[], timeoutMs: number) => {
      const server = this.#server;
      const startedAt = performance.now();
      const isTooSlow = () => this.#isStopped && performance.now() - startedAt > SLOW_READ_MS;
      const limits = { timeoutMs, maxBytes: allowance.maxBytes, isTooSlow, onCutoff };
      const results = server
        ? await bulkGetWithHistories(
            server.pouch,
            { docs: batch, revs: true, latest: true },
            ({ docs }) => request(server, docs.filter(hasRev), limits),
          )
        : await this.#context.source.readRevisions(batch);
      const outcomeOf = matchByDocument(results, batch);
      return batch.map((revision): RevisionRead => {
        const outcome = outcomeOf(revision);
        const byteCount = outcome.type === 'found' ? totalJsonLength(outcome.docs) : 0;
        allowance.usedBytes += byteCount;
        return { revision, outcome, byteCount };
      });
    };
    return batcher.run({
      items: revisions,
      sizeOf: () => 1,
      send,
      maxItems: this.#maxRevisionsPerCall,
      shouldStop: () => this.#isStopped || isUsedUp(allowance),
      signal: this.#signal,
    });
  }
}

/** It is never used up before a document was found, so that each read makes progress. */
function isUsedUp({ maxBytes, usedBytes, isCutOff }: Allowance): boolean {
  return usedBytes >= maxBytes || (usedBytes > 0 && isCutOff);
}

function rotateRandomly<T>(items: T[]): T[] {
  const start = Math.floor(Math.random() * items.length);
  return [...items.slice(start), ...items.slice(0, start)];
}

function hasRev(entry: BulkGetEntry): entry is RevisionRef {
  return entry.rev !== undefined;
}

function isFound({ outcome }: RevisionRead): boolean {
  return outcome.type === 'found';
}

function toFailedRead({ item, error }: { item: RevisionRef; error: unknown }): RevisionRead {
  return { revision: item, outcome: { type: 'error', error }, byteCount: 0 };
}

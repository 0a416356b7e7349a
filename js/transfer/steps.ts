// Carries out the steps of one pass, for its current batch. `Instruction` in src/messages.rs
// documents them.

import type { Instruction, PassId, Report } from '../../pkg/engine.js';
import { isDenial } from '../core/errors.ts';
import { type FetchResult, mergeResults } from '../databases/common/fetch-result.ts';
import type { WriteResult, WriteTally } from '../databases/common/write.ts';
import { isLocal } from '../databases/open.ts';
import { concernsAllRequests, isPermanent } from '../http/error-classes.ts';
import { yieldToEventLoop } from '../platform/environment.ts';
import { toErrorResult } from '../protocol/bulk-docs.ts';
import { isDesignDocId } from '../protocol/paths.ts';
import { RevisionSet } from '../protocol/revision-set.ts';
import { docsToLeaves, revisionOf } from '../protocol/revisions.ts';
import type { Doc } from '../protocol/types.ts';
import { createChildController, throwIfAborted } from '../util/async.ts';
import { getProperty } from '../util/guards.ts';
import { flatMap } from '../util/lists.ts';
import type { FeedReader } from './feed-reader.ts';
import type { Host } from './host.ts';
import { refreshRows } from './local-reads.ts';
import { findRemovals } from './removals.ts';
import type { Row } from './rows.ts';
import type { Batch, WriteOptions } from './types.ts';
import { MissingRevisionError, recordOmissions } from './undelivered.ts';
import { Upload } from './upload.ts';
import { settledIdsOf, writeDocuments } from './write.ts';

type Step<Type> = Extract<Instruction, { type: Type }>;

export class Steps {
  /** The error of the first step that has failed. */
  error: unknown;
  /** The latest step. It never rejects. */
  latest: Promise<void> | undefined;
  upload: Upload | undefined;
  readonly #pass: PassId;
  readonly #host: Host;
  readonly #feed: FeedReader;
  readonly #controller: AbortController;
  #batch: Batch;
  #rows: Row[] = [];
  #lastRow: Row | undefined;
  /** The positions that a failed write has left. */
  #unwritten: number[] = [];
  /** Set while the batch waits for downloads. */
  #waiting: AbortController | undefined;

  constructor(pass: PassId, host: Host, feed: FeedReader) {
    this.#pass = pass;
    this.#host = host;
    this.#feed = feed;
    this.#controller = createChildController(host.signal);
    this.#batch = { changes: [], lastSeq: host.rows.lastSeq, pending: null, isEnd: false };
  }

  /** Aborts the requests of this pass. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get skipsFiles(): boolean {
    return this.#pass === 'first' && Boolean(this.#host.options.skipsFiles);
  }

  abort(): void {
    this.#controller.abort();
  }

  /** Runs a step, and reports its end. */
  run(step: () => Promise<void> | void): void {
    this.#waiting?.abort();
    const run = async () => step();
    this.latest = run().then(
      () => this.#report('done', []),
      (error: unknown) => {
        this.error ??= error;
        this.#report('failed', this.#unwritten.splice(0));
      },
    );
  }

  beginBatch({
    rows: indexes,
    echoes,
    lastRow,
    isEnd,
  }: Step<'beginBatch'>): Promise<void> | undefined {
    const { rows, observer } = this.#host;
    this.#rows = indexes.map(rows.get);
    this.#lastRow = lastRow === undefined ? undefined : rows.get(lastRow);
    for (const index of echoes) rows.skip(rows.get(index));
    const pending = this.#feed.pendingAfter(this.#lastRow?.changeCount ?? rows.changeCount);
    this.#batch = {
      changes: this.#rows.map(({ change }) => change),
      lastSeq: this.#lastRow?.seq ?? this.#batch.lastSeq,
      pending: isEnd ? pending && 0 : pending,
      isEnd,
      isTruncated: isEnd && this.#feed.isTruncated,
      isSecondPass: this.#pass === 'second',
    };
    return observer.beginBatch?.(this.#batch);
  }

  async reportDiff(comparedCount: number): Promise<void> {
    const compared = this.#rows.slice(0, comparedCount);
    const missing = new RevisionSet(flatMap(compared, (row) => row.missing ?? []));
    const failed = this.#rows
      .slice(comparedCount)
      .map(({ change: { id }, error }) => toErrorResult({ id }, error));
    await this.#host.observer.compared?.(this.#batch, { missing, failed });
    this.#watchDownloads();
  }

  async refresh({ positions, skipsFiles }: Step<'refresh'>): Promise<void> {
    const { signal } = this;
    const findings = await refreshRows(this.#rowsAt(positions), this.#host, { skipsFiles, signal });
    this.#reportFindings(positions, findings);
  }

  async lookUp(positions: number[]): Promise<void> {
    const rows = this.#rowsAt(positions);
    const isDeleted = (row: Row) => docsOf(row).every((doc) => doc._deleted);
    const docs = flatMap(
      rows.filter((row) => !isDeleted(row)),
      docsOf,
    );
    const removals = await findRemovals(docs, this.#host.context);
    const findingOf = (row: Row) => {
      const removal = isDeleted(row) ? 'replaces' : removals.get(row.change.id);
      return removal && (removal === 'removes' ? 'dropsFiles' : 'takesAway');
    };
    this.#reportFindings(positions, rows.map(findingOf));
  }

  skip(positions: number[]): void {
    for (const row of this.#rowsAt(positions)) this.#host.rows.skip(row);
  }

  async write({ positions, laterCount, coversBatch }: Step<'write'>): Promise<void> {
    const { context, observer } = this.#host;
    const batch = this.#batch;
    const rows = this.#rowsAt(positions);
    this.#unwritten = positions;
    await yieldToEventLoop();
    throwIfAborted(this.signal);
    // The documents may have been read before the app has replaced a method.
    context.source.assertUsable?.();
    const { docs, undelivered } = mergeResults(rows.map(takeFetched));
    recordOmissions(undelivered, context);

    const ownCount = batch.isSecondPass ? this.#rows.filter((row) => !row.isSuperseded).length : 0;
    const leftCount = this.#host.rows.skippedCount - ownCount + laterCount;
    const pending = batch.pending === null ? null : batch.pending + leftCount;
    const write = async (options: WriteOptions = {}) => {
      const result = await this.#writeDocuments(docs, rows, options);
      const settledIds = settledIdsOf(result);
      const isSettled = (row: Row) =>
        (row.isSkipped && !batch.isSecondPass) || settledIds.has(row.change.id);
      this.#unwritten = positions.filter((_, index) => rows[index] && !isSettled(rows[index]));
      return result;
    };
    if (docs.length > 0)
      await observer.store?.({ batch, docs, pending, hasMore: laterCount > 0, coversBatch }, write);
    for (const row of rows) row.fetched = undefined;
    this.#unwritten = [];
    this.#watchDownloads();
  }

  async finishBatch(
    { unsettled, awaitsQuery }: Step<'finishBatch'>,
    failure: { error: unknown } | undefined,
  ): Promise<void> {
    const { rows, observer, context } = this.#host;
    const unsettledRows = new Set(this.#rowsAt(unsettled));
    const settled = this.#rows.filter((row) => !unsettledRows.has(row));
    const isFirst = this.#pass === 'first';
    if (isFirst) for (const row of unsettledRows) rows.unskip(row);
    const skipped = isFirst ? settled.filter(({ isSkipped }) => isSkipped) : [];
    const [firstUnsettled = this.#rows.length] = unsettled;
    const progress = {
      changes: settled.map(({ change }) => change),
      skippedIds: new Set(skipped.map(({ change }) => change.id)),
      seq: failure ? this.#rows[firstUnsettled - 1]?.seq : this.#batch.lastSeq,
    };
    if (failure) {
      const position = this.#rows.findIndex(({ change }) => isAbout(failure.error, change.id));
      if (position >= 0) this.#report('atFault', [position]);
    } else if (this.#lastRow) {
      rows.finishUpTo(this.#lastRow);
    } else {
      for (const row of settled) rows.finishSkipped(row);
    }
    await observer.finishBatch?.(this.#batch, progress, failure);
    if (awaitsQuery && isLocal(context.target)) await context.target.waitForFirstQuery(this.signal);
  }

  /** Never rejects. */
  async #writeDocuments(
    docs: Doc[],
    rows: Row[],
    { onConfirmed, skipsIndexPause }: WriteOptions,
  ): Promise<WriteResult> {
    const { signal } = this;
    const positions = new Map(
      this.#rows.map(({ change }, index) => [change.id, index] as const).reverse(),
    );
    const send = (tally: WriteTally) => {
      this.upload = new Upload(this.#host, {
        pass: this.#pass,
        tally,
        positions,
        skipsIndexPause,
        signal,
      });
      return this.upload.run().finally(() => (this.upload = undefined));
    };
    let result = await writeDocuments(this.#host.context, docs, { send, onConfirmed, signal });
    if (rows.some(({ isAssumed }) => isAssumed)) result = await this.#withoutPresent(docs, result);

    // An index is denied in any order.
    const denials = result.results.filter((row) => isDenial(row) && !isDesignDocId(row.id));
    if (denials.length === 0 || this.#pass === 'second') return result;
    this.#report(
      'denied',
      denials.flatMap(({ id }) => positions.get(id) ?? []),
    );
    const skipped = rows.filter(({ isSkipped }) => isSkipped);
    return withoutDocuments(result, new Set(skipped.map(({ change }) => change.id)));
  }

  /**
   * An upload without a diff may include revisions that the server already has. PouchDB would not
   * have sent those, so their rejection must not be reported.
   */
  async #withoutPresent(docs: Doc[], result: WriteResult): Promise<WriteResult> {
    const { context, sideTransfers } = this.#host;
    const failedIds = new Set(result.results.filter(({ error }) => error).map(({ id }) => id));
    if (failedIds.size === 0 && !isPermanent(result.fatalError)) return result;
    const rejected = docs.filter((doc) => failedIds.has(doc._id) || !result.docs.includes(doc));
    const missing = await sideTransfers
      .compare(docsToLeaves(rejected), this.signal)
      .catch(context.log.ignoreFailureOf('Comparing rejected revisions'));
    if (!missing) return result;
    const present = rejected.filter(({ _id }) => !missing.hasDocument(_id));
    return {
      ...withoutDocuments(result, new Set(present.map(({ _id }) => _id))),
      fatalError: present.length < rejected.length ? result.fatalError : undefined,
      present: present.map(revisionOf),
    };
  }

  /** The app should hear of a server that has fallen silent before its requests time out. */
  #watchDownloads(): void {
    const { liveness } = this.#host.context.source;
    if (!liveness) return;
    this.#waiting = createChildController(this.signal);
    void liveness.watchForSilence(this.#waiting.signal);
  }

  #rowsAt(positions: number[]): Row[] {
    return positions.flatMap((position) => this.#rows[position] ?? []);
  }

  #reportFindings(positions: number[], findings: (Report | undefined)[]): void {
    for (const finding of new Set(findings)) {
      if (finding)
        this.#report(
          finding,
          positions.filter((_, index) => findings[index] === finding),
        );
    }
  }

  #report(report: Report, positions: number[]): void {
    this.#host.tell((attempt) => attempt.report(this.#pass, report, new Uint32Array(positions)));
  }
}

/** Returns what was read for a row. A download ends with that. */
export function takeFetched(row: Row): FetchResult {
  row.fetched = row.download?.finish() ?? row.fetched ?? { docs: [], undelivered: [] };
  row.download = undefined;
  return row.fetched;
}

function docsOf(row: Row): Doc[] {
  return row.download?.docs ?? row.fetched?.docs ?? [];
}

/** Whether an error is only about this document, which another attempt would find too. */
function isAbout(error: unknown, id: string): boolean {
  return (
    getProperty(error, 'id') === id &&
    !concernsAllRequests(error) &&
    !(error instanceof MissingRevisionError)
  );
}

function withoutDocuments(result: WriteResult, ids: Set<string>): WriteResult {
  return {
    ...result,
    docs: result.docs.filter(({ _id }) => !ids.has(_id)),
    results: result.results.filter(({ id }) => !ids.has(id)),
  };
}

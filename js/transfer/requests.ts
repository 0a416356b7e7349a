// Sends the requests that the engine has planned, with the function for their method, and tells the
// engine and the app how they end.

import type { Cause, HostFailure, RequestMethod, RequestPlan } from '../../pkg/engine.js';
import { revisionError } from '../core/errors.ts';
import { BUILTIN_BATCH_SIZE } from '../core/options.ts';
import { DocumentDownload } from '../databases/couch/documents/document-download.ts';
import { download } from '../databases/couch/documents/downloads.ts';
import { describeFailure, FinalError, isFinal, unwrapFinal } from '../databases/couch/failures.ts';
import { PlannedRequest } from '../databases/couch/planned-request.ts';
import type { Server } from '../databases/couch/server/server.ts';
import { describeServer, traitsOf } from '../databases/couch/server/traits.ts';
import { serverOf } from '../databases/open.ts';
import { CutoffError } from '../http/body.ts';
import { hasErrorClass } from '../http/error-classes.ts';
import type { RequestKind } from '../http/request-failures.ts';
import { toErrorResult } from '../protocol/bulk-docs.ts';
import { assumeAbsent, assumeEdits, compareRows } from './diffs.ts';
import type { Host } from './host.ts';
import { readAttachmentsOfRows, readRows } from './local-reads.ts';
import type { Row } from './rows.ts';
import { type Steps, takeFetched } from './steps.ts';
import { errorOf, isReadFailure } from './undelivered.ts';

/** The size of a typical note. Asking the server for its average would cost a round trip. */
const ASSUMED_DOC_BYTES = 1_000;

const DIFF_METHODS: RequestMethod[] = ['assumeAbsent', 'assumeEdits', 'diff'];
const BUILTIN_READS: RequestMethod[] = ['readLatest', 'readSingle'];

/** What has to succeed before a failure counts as over. */
interface Recovery {
  /** A request from before this time does not show that. */
  failedAt: number;
  /** The items of failed requests that PouchDB would have sent too. */
  failedItems: Set<unknown>;
}

export class Requests {
  readonly #host: Host;
  readonly #inFlight = new Map<number, PlannedRequest<unknown>>();
  readonly #recoveries = new Map<RequestKind, Recovery>();
  #isDescribing = false;
  #isCouchDB = false;

  constructor(host: Host) {
    this.#host = host;
  }

  /** Whether downloads may be about to follow. */
  get isPreparing(): boolean {
    const isDiff = ({ plan }: PlannedRequest) => DIFF_METHODS.includes(plan.method);
    return this.#isDescribing || Array.from(this.#inFlight.values()).some(isDiff);
  }

  /** Never rejects. */
  async describeSource(docCount: number): Promise<void> {
    const host = this.#host;
    const { hints, readsLatest } = host.options;
    const server = serverOf(host.context.source);
    if (!server) return;
    this.#isDescribing = true;
    const traits = host.options.read
      ? { ...traitsOf(server, false, undefined), reportedDocBytes: ASSUMED_DOC_BYTES }
      : await describeServer(server, {
          docCount,
          isTargetEmpty: hints?.isTargetEmpty,
          readsLatest,
        });
    this.#isDescribing = false;
    this.#isCouchDB = traits.isCouchDB;
    host.tell((attempt) => attempt.described(traits));
  }

  cutOff(id: number): void {
    this.#inFlight.get(id)?.cutOff();
  }

  /** Never rejects. */
  async send(plan: RequestPlan, steps: Steps): Promise<void> {
    const { upload, signal } = steps;
    if (plan.method !== 'write') {
      const rows = plan.items.map(this.#host.rows.get);
      return this.#send(plan, rows, signal, (request) => this.#sendRows(request, steps));
    }
    await upload?.track(
      this.#send(plan, upload.itemsOf(plan), signal, (request) => upload.send(request)),
    );
  }

  /** Returns the error that a row has failed with. */
  errorOf({ type, item }: Extract<Cause, { item: number }>): unknown {
    const { rows, context } = this.#host;
    const row = rows.get(item);
    const [revision] = row.missing ?? [];
    if (type === 'request' || this.#host.options.read) return row.error;
    if (!revision) return toErrorResult({ id: row.change.id }, row.error);
    const failure = takeFetched(row).undelivered.find(isReadFailure);
    row.fetched = { docs: [], undelivered: failure ? [failure] : [] };
    return failure ? errorOf(failure, context) : revisionError(revision, row.error);
  }

  #sendRows(request: PlannedRequest<Row>, { skipsFiles }: Steps): Promise<void> {
    const host = this.#host;
    if (host.options.read) return host.options.read(request.withItems(request.plan.items));
    const { method } = request.plan;
    if (method === 'assumeAbsent') return assumeAbsent(request, host);
    if (method === 'assumeEdits') return assumeEdits(request, host);
    if (method === 'diff') return compareRows(request, host);
    if (method === 'localRead') return readRows(request, host, skipsFiles);
    if (method === 'localAttachments') return readAttachmentsOfRows(request, host);
    return this.#download(request);
  }

  #download(request: PlannedRequest<Row>): Promise<void> {
    const { context, options } = this.#host;
    const source = request.server;
    const rows = request.items;
    // A restore may have removed these revisions. Asking for them with `latest=true` would crash
    // express-pouchdb, because PouchDB throws an uncatchable error for one that a document lacks.
    if (!this.#isCouchDB && options.guard?.isInDoubt) throw options.guard.createError();
    const downloads = rows.map(
      (row) =>
        (row.download ??= new DocumentDownload(
          { id: row.change.id, leaves: (row.missing ??= row.change.leaves) },
          source,
        )),
    );
    return download(request.withItems(downloads), {
      ...context,
      source,
      mayReuse: !context.target.isRemote && rows.some(({ isTargetEmpty }) => !isTargetEmpty),
      onDownload: (event) => context.events.notify(event),
    });
  }

  async #send<Item extends Pick<Row, 'error' | 'download'>>(
    plan: RequestPlan,
    items: Item[],
    signal: AbortSignal,
    send: (request: PlannedRequest<Item>) => Promise<void>,
  ): Promise<void> {
    const host = this.#host;
    const { id, method } = plan;
    const { source, target, failures } = host.context;
    const kind = kindOf(method);
    const server = method.startsWith('assume')
      ? undefined
      : serverOf(kind === 'download' ? source : target);
    const recovery = this.#recoveries.get(kind) ?? { failedAt: -Infinity, failedItems: new Set() };
    this.#recoveries.set(kind, recovery);
    const sentAt = performance.now();
    const recordSuccess = () => {
      if (server && sentAt >= recovery.failedAt && recovery.failedItems.size === 0)
        failures?.recordSuccess(kind, server.liveness.databaseUrl);
    };
    const request = new PlannedRequest(plan, items, {
      server,
      signal,
      onProgress(byteCount) {
        recordSuccess();
        host.tell((attempt) => attempt.progress(id, byteCount), { isProgress: true });
      },
      onResults: (outcomes, byteCount) =>
        host.tell((attempt) => attempt.results(id, outcomes, byteCount)),
    });

    let failure: HostFailure | undefined;
    this.#inFlight.set(id, request);
    try {
      server?.assertUsable();
      await send(request);
      for (const item of items) recovery.failedItems.delete(item);
      recordSuccess();
    } catch (thrown) {
      const error = unwrapFinal(thrown) || new Error('The request failed without a reason');
      for (const item of request.unreported) {
        item.error = error;
        item.download?.recordFailure(error);
      }
      const isExpected = signal.aborted || isFinal(thrown) || error instanceof CutoffError;
      if (server && !isExpected)
        this.#recordFailure(error, { server, kind, method, items }, recovery);
      const cause = thrown instanceof FinalError ? thrown : error;
      failure = describeFailure(cause, { server, kind, failures, keptBytes: request.keptBytes });
    }
    this.#inFlight.delete(id);
    host.tell((attempt) => attempt.ended(id, failure));
  }

  #recordFailure(
    error: unknown,
    request: { server: Server; kind: RequestKind; method: RequestMethod; items: unknown[] },
    recovery: Recovery,
  ): void {
    const { stats, failures, options, log } = this.#host.context;
    const { server, kind, method, items } = request;
    stats.recordRetry();
    log.debug('A request failed', error);
    // A size limit only shows how to divide the work.
    if (hasErrorClass(error, 'tooLarge')) return;
    recovery.failedAt = performance.now();
    failures?.record(kind, error, server.liveness.databaseUrl);
    // A download that breaks may have delivered some of its items.
    const isRefusedRead = BUILTIN_READS.includes(method) && hasErrorClass(error, 'serverError');
    const hasBuiltinSize = items.length <= Math.max(options.batch_size ?? 0, BUILTIN_BATCH_SIZE);
    if ((method === 'write' || isRefusedRead) && hasBuiltinSize)
      for (const item of items) recovery.failedItems.add(item);
  }
}

function kindOf(method: RequestMethod): RequestKind {
  if (method === 'write') return 'upload';
  return DIFF_METHODS.includes(method) ? 'diff' : 'download';
}

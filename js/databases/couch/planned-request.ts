// One request that the planner has issued. The code that sends it reports back through this object.
import type { Engine, EngineFetch, ItemResult, RequestPlan } from '../../../pkg/engine.js';
import { CutoffError } from '../../http/body.ts';
import { JSON_HEADERS, type RequestBody, type RequestSettings } from '../../http/types.ts';
import { throwIfAborted } from '../../util/async.ts';
import type { JsonRequest, Server } from './server/server.ts';

/** What a response says about one item. `Outcome` in src/request.rs documents the values. */
export type Outcome = 'done' | ItemResult['outcome'];

interface PlannedRequestParts<Item> {
  plan: RequestPlan;
  /** The planner's index of each item, in ascending order. */
  indexes: Map<Item, number>;
  engine: Engine;
  jobId: number;
  fetch: EngineFetch;
  isCutOff: () => boolean;
  /** Is called whenever a part of a download has arrived. */
  onProgress: () => void;
  server: Server;
  signal: AbortSignal;
}

export class PlannedRequest<Item = unknown> {
  readonly plan: RequestPlan;
  /** At least one, in the order in which they were queued. */
  readonly items: Item[];
  /** Aborts when the job ends. */
  readonly signal: AbortSignal;
  /** For the steps of this request. */
  readonly engine: Pick<Engine, 'queryOf' | 'readMultipart'>;
  readonly #parts: PlannedRequestParts<Item>;
  #keptBytes = 0;

  constructor(parts: PlannedRequestParts<Item>) {
    this.plan = parts.plan;
    this.items = Array.from(parts.indexes.keys());
    this.signal = parts.signal;
    this.engine = parts.engine;
    this.#parts = parts;
  }

  /** The item of a method that only takes one. */
  get item(): Item {
    const [item] = this.items;
    if (item === undefined) throw new RangeError('The request has no item');
    return item;
  }

  get keptBytes(): number {
    return this.#keptBytes;
  }

  /** Call this before the request fails, if the next one can continue after `byteCount` bytes. */
  reportKept(byteCount: number): void {
    this.#keptBytes = byteCount;
  }

  /** Logs the request, and returns the settings with which the engine calls `fetch` for it. */
  announce(path: string, method = 'GET'): RequestSettings {
    throwIfAborted(this.signal);
    this.#parts.server.log.debug(`Planned ${method} ${path}`);
    return { callNativeFetch: this.#parts.fetch };
  }

  /** Like `Server.requestJson`, for a POST whose body is JSON, with the planner's timeout. */
  postJson(
    path: string,
    body: RequestBody,
    request: JsonRequest,
  ): Promise<Record<string, unknown>> {
    const headers = { ...JSON_HEADERS, ...request.headers };
    const settings = { timeoutMs: this.plan.timeoutMs, ...this.announce(path, 'POST'), ...request };
    return this.#parts.server.requestJson(path, { ...settings, method: 'POST', body, headers });
  }

  /**
   * Reports that a part of a download has arrived.
   *
   * @throws {CutoffError} if the planner no longer wants the rest.
   */
  reportProgress(byteCount: number): void {
    const { engine, jobId, isCutOff, onProgress } = this.#parts;
    if (isCutOff()) throw new CutoffError();
    onProgress();
    if (!this.signal.aborted) engine.reportProgress(jobId, this.plan.id, byteCount);
  }

  /**
   * Reports outcomes, which stay valid if the request fails later. An item without one is retried.
   *
   * @param byteCount - For documents with stubs, their size in the response.
   */
  report(items: Item[], outcomeOf: (item: Item) => Outcome = () => 'done', byteCount = 0): void {
    const { engine, jobId, indexes } = this.#parts;
    if (this.signal.aborted) return;
    const done: number[] = [];
    const others: ItemResult[] = [];
    for (const item of items) {
      const index = indexes.get(item);
      if (index === undefined) continue;
      const outcome = outcomeOf(item);
      if (outcome === 'done') done.push(index);
      else others.push({ index, outcome });
    }
    engine.reportResults(jobId, this.plan.id, new Uint32Array(done), others, byteCount);
  }
}

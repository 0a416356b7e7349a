// One request that the engine has planned. The code that sends it reports back through this object.

import type { Outcome, RequestPlan } from '../../../pkg/engine.js';
import { CutoffError } from '../../http/body.ts';
import type { RequestBody, RequestSettings } from '../../http/types.ts';
import { throwIfAborted } from '../../util/async.ts';
import type { JsonRequest, Server } from './server/server.ts';

interface Channel {
  /** `undefined` for a call of a local database. */
  server: Server | undefined;
  signal: AbortSignal;
  onProgress: (byteCount: number) => void;
  /** @param outcomes - By the positions of their items in the request. */
  onResults: (outcomes: (Outcome | undefined)[], byteCount: number) => void;
}

interface State {
  isCutOff: boolean;
  keptBytes: number;
  /** By position. */
  isReported: boolean[];
}

export class PlannedRequest<Item = unknown> {
  readonly plan: RequestPlan;
  /** At least one, in their order. */
  readonly items: Item[];
  /** Aborts when the pass ends. */
  readonly signal: AbortSignal;
  readonly #channel: Channel;
  readonly #state: State;

  constructor(
    plan: RequestPlan,
    items: Item[],
    channel: Channel,
    state: State = { isCutOff: false, keptBytes: 0, isReported: [] },
  ) {
    this.plan = plan;
    this.items = items;
    this.signal = channel.signal;
    this.#channel = channel;
    this.#state = state;
  }

  get server(): Server {
    const { server } = this.#channel;
    if (!server) throw new TypeError('The request is not for a server');
    return server;
  }

  /** The item of a method that only takes one. */
  get item(): Item {
    const [item] = this.items;
    if (item === undefined) throw new RangeError('The request has no item');
    return item;
  }

  /** The items that have no outcome yet. */
  get unreported(): Item[] {
    return this.items.filter((_, position) => !this.#state.isReported[position]);
  }

  get keptBytes(): number {
    return this.#state.keptBytes;
  }

  /** Returns the same request, with other objects for its items. */
  withItems<Other>(items: Other[]): PlannedRequest<Other> {
    return new PlannedRequest(this.plan, items, this.#channel, this.#state);
  }

  /** Makes the next {@link reportProgress} throw. */
  cutOff(): void {
    this.#state.isCutOff = true;
  }

  /** Call this before the request fails, if the next one can continue after `byteCount` bytes. */
  reportKept(byteCount: number): void {
    this.#state.keptBytes = byteCount;
  }

  /** Logs the request, and returns the settings with which the engine calls `fetch` for it. */
  announce(path: string, method = 'GET'): RequestSettings {
    throwIfAborted(this.signal);
    return this.server.announce(path, method);
  }

  /** Like `Server.postJson`, with the engine's timeout. */
  postJson(
    path: string,
    body: RequestBody,
    request: JsonRequest,
  ): Promise<Record<string, unknown>> {
    throwIfAborted(this.signal);
    return this.server.postJson(path, body, { timeoutMs: this.plan.timeoutMs, ...request });
  }

  /**
   * Reports that a part of a download has arrived.
   *
   * @throws {CutoffError} if the engine no longer wants the rest.
   */
  reportProgress(byteCount: number): void {
    if (this.#state.isCutOff) throw new CutoffError();
    this.#channel.onProgress(byteCount);
  }

  /**
   * Reports outcomes, which stay valid if the request fails later. An item without one is retried.
   *
   * @param byteCount - For documents with stubs, their size in the response.
   */
  report(items: Item[], outcomeOf: (item: Item) => Outcome = () => 'done', byteCount = 0): void {
    const selected = items === this.items ? undefined : new Set(items);
    const outcomes = this.items.map((item, position) => {
      if (selected && !selected.has(item)) return undefined;
      this.#state.isReported[position] = true;
      return outcomeOf(item);
    });
    this.#channel.onResults(outcomes, byteCount);
  }
}

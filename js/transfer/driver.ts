// Carries out the instructions of the engine's attempt (src/attempt.rs), and reports what comes of
// them. It decides nothing.

import type { Attempt, Cause, Instruction, PassId, Side } from '../../pkg/engine.js';
import { RestartRequiredError } from '../core/restarts.ts';
import { serverOf } from '../databases/open.ts';
import { linkOf, requireEngine } from '../engine/engine.ts';
import { hasTrapped, onTrap } from '../engine/trap-guard.ts';
import { startTimeout, type Timer } from '../platform/timers.ts';
import { cancelledError, createChildController, createDeferred, onAbort } from '../util/async.ts';
import { settingsOf } from './attempt-settings.ts';
import { FeedReader } from './feed-reader.ts';
import type { Host } from './host.ts';
import { Requests } from './requests.ts';
import { Rows } from './rows.ts';
import { Steps } from './steps.ts';
import type { Observer, SideTransfers, Transfer, TransferOptions } from './types.ts';

/** Polling scans the engine's queues, which is too costly to do for every chunk of a response. */
const PROGRESS_POLL_INTERVAL_MS = 20;

export class Driver implements Transfer {
  readonly #host: Host;
  readonly #controller: AbortController;
  readonly #feed: FeedReader;
  readonly #requests: Requests;
  readonly #steps: Record<PassId, Steps>;
  readonly #ended = createDeferred<{ error: unknown } | undefined>();
  /** `undefined` once the attempt has ended. */
  #attempt: Attempt | undefined;
  #hasFailed = false;
  #timer: Timer | undefined;
  #deadline = Infinity;
  #polledAt = 0;

  /** @throws {RestartRequiredError} if the engine has trapped. */
  constructor(options: TransferOptions, sideTransfers: SideTransfers) {
    const { context, since = 0, hints = {} } = options;
    const links = [linkOf(context.source.pouch), linkOf(context.target.pouch)] as const;
    const settings = settingsOf(options);
    this.#attempt = new (requireEngine().Attempt)(settings, ...links, Math.random() * 2 ** 31);
    this.#controller = createChildController(options.signal);
    const { signal } = this.#controller;
    const host: Host = {
      options,
      context,
      sideTransfers,
      signal,
      rows: new Rows(since, hints),
      observer: {},
      comparesUpToSeq: 0,
      tell: (report, { isProgress = false } = {}) => this.#tell(report, isProgress),
    };
    this.#host = host;
    this.#feed = new FeedReader(host);
    this.#requests = new Requests(host);
    this.#steps = {
      first: new Steps('first', host, this.#feed),
      second: new Steps('second', host, this.#feed),
    };

    const removeTrapListener = onTrap(({ message }) =>
      this.#end({ error: new RestartRequiredError('routeUnusable', message) }),
    );
    onAbort(signal, () => {
      removeTrapListener();
      this.#end({ error: cancelledError() });
    });
    this.#tell(() => {});
  }

  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  get hasSkipped(): boolean {
    return this.#host.rows.skippedCount > 0;
  }

  async run(observer: Observer): Promise<void> {
    this.#host.observer = observer;
    this.#tell((attempt) => attempt.confirmed());
    const failure = await this.#ended.promise;
    // A cancellation waits for the checkpoint that is being written.
    if (this.#host.options.signal.aborted) await this.#steps.first.latest;
    if (failure) throw failure.error;
  }

  wake(isNewNetwork: boolean): void {
    this.#feed.wake(isNewNetwork);
    this.#tell((attempt) => attempt.woken());
  }

  checkGuard(): void {
    this.#tell(() => {});
  }

  #execute(instruction: Instruction): void {
    const { checkpoints } = this.#host.observer;
    const steps = this.#steps['pass' in instruction ? instruction.pass : 'first'];
    switch (instruction.type) {
      case 'readChanges':
        return void this.#feed.read(instruction.page);
      case 'describe':
        return void this.#requests.describeSource(instruction.docCount);
      case 'send':
        return void this.#requests.send(instruction.request, steps);
      case 'cutOff':
        return this.#requests.cutOff(instruction.id);
      case 'probe':
        return void this.#probe(instruction.side);
      case 'avoid':
        return this.#host.context.log.warn(
          `${instruction.method} requests failed; avoiding them for a while`,
        );

      case 'beginBatch':
        return steps.run(() => steps.beginBatch(instruction));
      case 'reportDiff':
        return steps.run(() => steps.reportDiff(instruction.comparedCount));
      case 'refresh':
        return steps.run(() => steps.refresh(instruction));
      case 'lookUp':
        return steps.run(() => steps.lookUp(instruction.positions));
      case 'skip':
        return steps.skip(instruction.positions);
      case 'write':
        return steps.run(() => steps.write(instruction));
      case 'endUpload':
        return steps.upload?.end(instruction.cause);
      case 'finishBatch':
        return steps.run(() => steps.finishBatch(instruction, this.#failureOf(instruction.cause)));
      case 'checkpoint':
        return steps.run(() => checkpoints?.advance(instruction));

      case 'beginRound':
        return this.#host.rows.beginRound();
      case 'saveCheckpoint':
        return checkpoints?.save();
      case 'checkSource':
        return checkpoints?.checkSource();
      case 'idle':
        return this.#feed.hasRows ? undefined : checkpoints?.idle();
      case 'abandonSecondPass':
        this.#steps.second.abort();
        return checkpoints?.secondPassFailed(this.#failureOf(instruction.cause)?.error);
      case 'end':
        return this.#end(this.#failureOf(instruction.cause));
    }
  }

  /** Reports an event, and carries out what follows from it. An instruction may report further ones. */
  #tell(report: (attempt: Attempt) => void, isProgress = false): void {
    const { options, context } = this.#host;
    if (!this.#attempt) return;
    try {
      if (options.guard?.isInDoubt) this.#attempt.outage();
      report(this.#attempt);
      if (isProgress && performance.now() < this.#polledAt + PROGRESS_POLL_INTERVAL_MS) return;
      this.#polledAt = performance.now();
      for (const database of [context.source, context.target])
        linkOf(database.pouch).setRoundTrip(serverOf(database)?.transport.roundTripMs ?? 0);
      for (let next = this.#attempt?.poll(); next; next = this.#attempt?.poll())
        this.#execute(next);
      this.#setTimer(this.#attempt?.deadline() ?? Infinity);
      if (this.#feed.hasResponded && !this.#requests.isPreparing) options.onPrefetch?.();
    } catch (error) {
      this.#end({ error });
    }
  }

  #setTimer(deadline: number): void {
    if (deadline === this.#deadline) return;
    clearTimeout(this.#timer);
    this.#deadline = this.#attempt ? deadline : Infinity;
    if (this.#deadline === Infinity) return;
    const onDeadline = () => {
      this.#deadline = Infinity;
      this.#tell(() => {});
    };
    this.#timer = startTimeout(onDeadline, Math.ceil(deadline - performance.now()));
  }

  async #probe(side: Side): Promise<void> {
    const health = (await this.#host.context[side].liveness?.probe()) ?? 'down';
    this.#tell((attempt) => attempt.probed(side, health));
  }

  #failureOf(cause: Cause | undefined): { error: unknown } | undefined {
    switch (cause?.type) {
      case 'document':
      case 'request':
        return { error: this.#requests.errorOf(cause) };
      case 'step':
        return { error: this.#steps[cause.pass].error };
      case 'feed':
        return { error: this.#feed.error };
      case 'outage':
        return { error: this.#host.options.guard?.createError() };
      case undefined:
        return undefined;
    }
  }

  #end(failure: { error: unknown } | undefined): void {
    const attempt = this.#attempt;
    if (!attempt) return;
    this.#attempt = undefined;
    this.#hasFailed = failure !== undefined;
    this.#setTimer(Infinity);
    this.#host.options.feed?.login?.fail(failure?.error);
    this.#ended.resolve(failure);
    this.#controller.abort();
    if (!hasTrapped()) attempt.free();
  }
}

// Waits for further changes with long polls, once a feed has caught up.
//
// A long poll can die without being closed, for example if a phone changes networks. It therefore
// asks for heartbeats. If they stop, or a long poll fails in any other way, a normal request
// follows, which the server responds to at once. The feed only fails if that fails too.
import { nextPollDelayMs, stopPolling, tryAcquireSlot } from '../../../http/longpoll-slots.js';
import { type ChangesResponse, parseChangesResponse } from '../../../protocol/changes.js';
import type { RawFeedRow, Seq } from '../../../protocol/types.js';
import { onAbort, throwIfAborted } from '../../../util/async.js';
import type { FeedClient, FeedParts, FeedRequest } from './feed-client.js';

/** The minimum time between two long polls, in case the server ends each one immediately. */
const MIN_LONG_POLL_INTERVAL_MS = 1_000;

type LiveReaderOptions = FeedParts & { client: FeedClient };

export class LiveReader {
  readonly #options: LiveReaderOptions;
  /** Set while a long poll is in flight. */
  #longPoll: AbortController | undefined;
  /**
   * How far the server has searched without finding a change that matches the filter. No checkpoint
   * covers it, so it is dropped after an interruption: a restored server would reuse those
   * sequences.
   */
  #scannedSeq: Seq | undefined;

  constructor(options: LiveReaderOptions) {
    this.#options = options;
    onAbort(options.signal, () => stopPolling(this));
  }

  /** Returns once at least one row was added to the buffer. */
  async read(): Promise<void> {
    const { client, buffer, sizer, pollRequested, onReconnect, signal } = this.#options;
    const countBefore = buffer.totalCount;
    while (buffer.totalCount === countBefore) {
      throwIfAborted(signal);
      const interruption = client.takeInterruption();
      if (interruption) onReconnect?.(interruption);

      const startedAt = performance.now();
      const { results, lastSeq, pending } = (await this.#tryLongPoll()) ?? (await this.#poll());
      this.#addRows(results);
      buffer.setPendingOnServer(pending);
      const rowCount = buffer.totalCount - countBefore;
      const elapsedMs = performance.now() - startedAt;
      sizer.grow(rowCount, elapsedMs);
      if (rowCount === 0) this.#scannedSeq = lastSeq;
      if (rowCount === 0 && elapsedMs < MIN_LONG_POLL_INTERVAL_MS)
        await pollRequested.wait(signal, MIN_LONG_POLL_INTERVAL_MS);
    }
  }

  /**
   * Ends the current delay, and replaces a long poll with a normal request. With a filter, the server
   * would have to repeat its search, so a long poll that may still work is left to its heartbeats.
   */
  pollNow(isNewNetwork: boolean): void {
    const { isFiltered, pollRequested } = this.#options;
    pollRequested.notifyAll();
    if (isNewNetwork || !isFiltered) this.#longPoll?.abort();
  }

  /** Returns `undefined` if a normal request has to follow. */
  async #tryLongPoll(): Promise<ChangesResponse | undefined> {
    const { source, client, pollRequested, signal } = this.#options;
    const slot = await tryAcquireSlot(this, source.liveness.origin);
    if (!slot) {
      await pollRequested.wait(signal, nextPollDelayMs());
      return undefined;
    }
    const longPoll = new AbortController();
    this.#longPoll = longPoll;
    const unlink = onAbort(slot.signal, () => longPoll.abort());
    try {
      // A proxy may end a long poll with a response of its own, which parses to `undefined`.
      return parseChangesResponse(await this.#send({ isLongPoll: true, signal: longPoll.signal }));
    } catch (error) {
      if (!longPoll.signal.aborted) client.prepareReplacement(error);
      return undefined;
    } finally {
      this.#longPoll = undefined;
      unlink();
      slot.abort();
    }
  }

  /** Requests the changes that exist now, without waiting for any. */
  async #poll(): Promise<ChangesResponse> {
    const { client } = this.#options;
    return client.parse(await client.withRetries('poll', () => this.#send()));
  }

  async #send(longPoll?: Pick<FeedRequest, 'isLongPoll' | 'signal'>): Promise<unknown> {
    const { client, buffer, sizer } = this.#options;
    try {
      return await client.send({
        ...longPoll,
        since: this.#scannedSeq ?? buffer.lastSeq,
        limit: sizer.rows,
        onRows: (rows) => this.#addRows(rows),
      });
    } catch (error) {
      this.#scannedSeq = undefined;
      throw error;
    }
  }

  #addRows(rows: RawFeedRow[]): void {
    this.#options.receiver.add(rows);
    if (rows.length > 0) this.#scannedSeq = undefined;
  }
}

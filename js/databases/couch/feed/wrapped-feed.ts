// Passes the rows of the plugin's own requests through the wrappers of `db.changes`, such as those of
// transform-pouch. If a wrapper asks for other changes, the feed has to be read with `db.changes()`.

import { RestartRequiredError } from '../../../core/restarts.ts';
import {
  type ChangesFeed,
  type ChangesQuery,
  getEventEmitterClass,
} from '../../../pouchdb-internals/members.ts';
import { withWrappers } from '../../../pouchdb-internals/wrappers.ts';
import { toChange } from '../../../protocol/revisions.ts';
import type { Change, FeedRow, RawFeedRow, Seq } from '../../../protocol/types.ts';
import { createDeferred, type Deferred } from '../../../util/async.ts';
import { clone } from '../../../util/clone.ts';
import { type FeedOptions, lateEventWaitMs, type Listing, readFeed } from '../../common/feed.ts';
import type { Server } from '../server/server.ts';

interface ReceivedRows {
  rows: FeedRow[];
  since: Seq;
  lastSeq: Seq;
  pending: number | null;
}

/** A call of `db.changes()` that waits for its rows. */
interface Call {
  feed: ChangesFeed;
  received: Deferred<ReceivedRows>;
}

export class WrappedFeed {
  readonly #source: Server;
  readonly #options: FeedOptions;
  #call: Call | undefined;
  #passedCount = 0;

  constructor(source: Server, options: FeedOptions) {
    this.#source = source;
    this.#options = options;
  }

  /**
   * Calls the wrappers for the next rows, unless that has been done. Call this before a request.
   *
   * @throws {RestartRequiredError} if they change the call.
   */
  open(since: Seq): Call {
    if (this.#call) return this.#call;
    const source = this.#source;
    const query = { ...this.#options.changesOptions, since, return_docs: true };
    let received: Deferred<ReceivedRows> | undefined;
    const respond = () => this.#createFeed((received = createDeferred()).promise);
    const isUnchanged = (passed: ChangesQuery) => !received && toText(passed) === toText(query);
    const feed = withWrappers(source.pouch, 'changes', respond, isUnchanged)(clone(query));
    if (received) return (this.#call = { feed, received });
    feed.cancel?.();
    source.capabilities.disable('ownFeed', Infinity);
    throw new RestartRequiredError('routeUnusable', 'a wrapper changes the options of the feed');
  }

  /** Returns the rows that the wrappers have emitted, and that pass the filter. */
  async pass(received: ReceivedRows): Promise<Pick<Listing, 'changes' | 'isOrdered'>> {
    const { batchSize, filter, onLateRow, signal } = this.#options;
    const { rows, since } = received;
    const call = this.open(since);
    const seqs = rows.map(({ seq }) => seq);
    const changes: Change[] = [];
    let emittedCount = 0;
    let isOrdered = true;
    const receive = (rawRow: RawFeedRow, onChange?: (change: Change) => void) => {
      const row = Object.assign(rawRow, { seq: rawRow.seq ?? since });
      isOrdered &&= row.seq === seqs[emittedCount++];
      if (filter(row)) onChange?.(toChange(row));
    };
    const listeners = {
      onRow: (row: RawFeedRow) => receive(row, (change) => changes.push(change)),
      onLateRow: (row: RawFeedRow) => receive(row, onLateRow),
    };
    this.#call = undefined;
    const reading = readFeed(
      call.feed,
      listeners,
      lateEventWaitMs(this.#passedCount, batchSize),
      signal,
    );
    call.received.resolve(received);
    await reading;
    this.#source.assertUsable();
    this.#passedCount += changes.length;
    return { changes, isOrdered };
  }

  /** Presents rows as `Changes` of pouchdb-core does. The feed's signal cancels it. */
  #createFeed(receiving: Promise<ReceivedRows>): ChangesFeed {
    const Emitter = getEventEmitterClass(this.#source.pouch.constructor);
    const emitter = new Emitter();
    const promise = receiving.then(({ rows, lastSeq, pending }) => {
      for (const row of rows) emitter.emit('change', row, pending, lastSeq);
      const result = { results: rows, last_seq: lastSeq };
      emitter.emit('complete', result);
      return result;
    });
    return Object.assign(emitter, {
      then: promise.then.bind(promise),
      catch: promise.catch.bind(promise),
      cancel() {},
    });
  }
}

/** Unlike plain JSON, this shows a filter function. */
function toText(query: ChangesQuery): string {
  return JSON.stringify(query, (_name, value: unknown) =>
    typeof value === 'function' ? 'a function' : value,
  );
}

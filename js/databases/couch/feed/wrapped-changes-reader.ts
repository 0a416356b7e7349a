// Runs the plugin's own reader of a server's feed below the wrappers of `db.changes`, such as those
// of transform-pouch. That keeps its retries and timeouts. If a wrapper asks for other changes than
// that reader delivers, the feed has to be read with `db.changes()` instead.
import { RestartRequiredError } from '../../../core/restarts.ts';
import {
  type ChangesFeed,
  type ChangesQuery,
  getEventEmitterClass,
} from '../../../pouchdb-internals/members.ts';
import { withWrappers } from '../../../pouchdb-internals/wrappers.ts';
import type { FeedRow, RawFeedRow, Seq } from '../../../protocol/types.ts';
import { awaitLater } from '../../../util/async.ts';
import { clone } from '../../../util/clone.ts';
import {
  type ChangesReader,
  type FeedOptions,
  type FeedPage,
  lateEventWaitMs,
  readFeed,
} from '../../common/changes-reader.ts';
import type { Server } from '../server/server.ts';

export interface WrappedReaderOptions extends FeedOptions {
  source: Server;
  /** Reads the feed with these `changesOptions`, and starts at `since`. */
  reader: ChangesReader;
}

export class WrappedChangesReader implements ChangesReader {
  readonly #options: WrappedReaderOptions;
  #since: Seq;
  #returnedRows = 0;

  constructor(options: WrappedReaderOptions) {
    this.#options = options;
    this.#since = options.since;
  }

  /** @throws {RestartRequiredError} if the wrappers have changed the call. */
  async next(): Promise<FeedPage> {
    const { source, reader, changesOptions, batchSize, filter, onLateRow, signal } = this.#options;
    const query = { ...changesOptions, since: this.#since, return_docs: true };
    let reading: Promise<FeedPage> | undefined;
    const readPage = () => {
      reading = reader.next();
      return this.#createFeed(reading);
    };
    const isUnchanged = (passed: ChangesQuery) => !reading && toText(passed) === toText(query);
    const feed = withWrappers(source.pouch, 'changes', readPage, isUnchanged)(clone(query));
    if (!reading) {
      feed.cancel?.();
      source.capabilities.disable('ownFeed', Infinity);
      throw new RestartRequiredError('routeUnusable', 'a wrapper changes the options of the feed');
    }

    const changes: FeedRow[] = [];
    const onRow = (row: RawFeedRow) => {
      const change = Object.assign(row, { seq: row.seq ?? this.#since });
      if (filter(change)) changes.push(change);
    };
    const waitMs = lateEventWaitMs(this.#returnedRows, batchSize);
    await readFeed(feed, { onRow, onLateRow }, waitMs, signal);
    const page = await reading;
    source.assertUsable();
    this.#since = page.lastSeq;
    this.#returnedRows += changes.length;
    return { ...page, changes };
  }

  pollNow(isNewNetwork: boolean): void {
    this.#options.reader.pollNow(isNewNetwork);
  }

  /** Presents a page as `Changes` of pouchdb-core does. The reader's signal cancels it. */
  #createFeed(reading: Promise<FeedPage>): ChangesFeed {
    const Emitter = getEventEmitterClass(this.#options.source.pouch.constructor);
    const emitter = new Emitter();
    const emitEvents = async () => {
      try {
        const { changes, lastSeq, pending } = await reading;
        for (const change of changes) emitter.emit('change', change, pending, lastSeq);
        const result = { results: changes, last_seq: lastSeq };
        emitter.emit('complete', result);
        return result;
      } catch (error) {
        if (emitter.listenerCount('error') > 0) emitter.emit('error', error);
        throw error;
      }
    };
    const promise = awaitLater(emitEvents());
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

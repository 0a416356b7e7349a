// Answers the engine's requests for rows: from a server's feed, from a local one, or from a list.

import type { PagePlan } from '../../pkg/engine.js';
import type { Listing } from '../databases/common/feed.ts';
import { describeFailure, FinalError, unwrapFinal } from '../databases/couch/failures.ts';
import { ServerFeed } from '../databases/couch/feed/server-feed.ts';
import { asPouchDatabase, serverOf } from '../databases/open.ts';
import { PouchFeed } from '../databases/pouch/pouch-feed.ts';
import { hasOpenIndex } from '../pouchdb-internals/indexes.ts';
import type { Change } from '../protocol/types.ts';
import { feedOptionsOf } from './feeds.ts';
import type { Host } from './host.ts';

export class FeedReader {
  /** That of the latest failed request. */
  error: unknown;
  hasResponded = false;
  readonly #host: Host;
  /** `undefined` for a list. */
  readonly #feed: ServerFeed | PouchFeed | undefined;

  constructor(host: Host) {
    const { options, context, rows, signal } = host;
    const server = serverOf(context.source);
    // A wrapper has passed this row on after its page.
    const onLateRow = (change: Change) =>
      this.#list({ changes: [change], lastSeq: rows.lastSeq, scannedCount: 0, isOrdered: false });
    const feedOptions = feedOptionsOf(options, { onLateRow, signal });
    this.#host = host;
    if (options.list) return;
    this.#feed = server
      ? new ServerFeed(server, {
          ...feedOptions,
          stats: context.stats,
          failures: context.failures,
          onRows: (listing) => this.#list(listing),
        })
      : new PouchFeed(asPouchDatabase(context.source), feedOptions);
  }

  /** A local live feed has rows that the engine has yet to ask for. */
  get hasRows(): boolean {
    return this.#feed instanceof PouchFeed && this.#feed.hasRows;
  }

  /** A local feed has ended although the app keeps adding changes. */
  get isTruncated(): boolean {
    return this.#feed instanceof PouchFeed && this.#feed.isTruncated;
  }

  /** Returns how many changes follow the first `changeCount`, if the source reports that. */
  pendingAfter(changeCount: number): number | null {
    const total = this.#feed instanceof ServerFeed ? this.#feed.totalCount : null;
    return total === null ? null : Math.max(0, total - changeCount);
  }

  wake(isNewNetwork: boolean): void {
    if (this.#feed instanceof ServerFeed) this.#feed.wake(isNewNetwork);
  }

  /** Never rejects. */
  async read(page: PagePlan): Promise<void> {
    const host = this.#host;
    const feed = this.#feed;
    if (page.kind === 'longPoll') host.rows.markCaughtUp();
    try {
      const { rowCount, isLast, wasStreamed, traits } =
        feed instanceof ServerFeed
          ? await this.#readServer(feed, page)
          : await this.#readLocal(feed, page);
      this.hasResponded = true;
      host.tell((attempt) => attempt.pageEnded(rowCount, isLast, wasStreamed, traits));
    } catch (thrown) {
      const { source, failures } = host.context;
      const error = feed instanceof ServerFeed ? thrown : new FinalError(thrown);
      this.error = unwrapFinal(error);
      const failure = describeFailure(error, { server: serverOf(source), kind: 'feed', failures });
      host.tell((attempt) => attempt.pageFailed(failure));
    }
  }

  async #readServer(feed: ServerFeed, page: PagePlan) {
    const host = this.#host;
    const interruption = page.kind === 'longPoll' && feed.takeInterruption();
    if (interruption) {
      host.observer.checkpoints?.reconnected(interruption, page.hasUncoveredChanges);
      host.tell(() => {});
    }
    return feed.read(page);
  }

  async #readLocal(feed: PouchFeed | undefined, { limit }: PagePlan) {
    const host = this.#host;
    const { source } = host.context;
    const end = { isLast: false, wasStreamed: false, traits: undefined };
    // The rows of a list may be old.
    if (feed) host.startSeq ??= await source.updateSeq();
    const page = await (feed?.next(limit) ?? {
      changes: host.options.list ?? [],
      lastSeq: 0,
      isEnd: true,
    });
    this.#list({
      ...page,
      scannedCount: page.changes.length,
      isOrdered: Boolean(feed) && !source.hasCustomFeed,
    });
    // The engine takes a page without any row for the end, and some may have been filtered out.
    return { ...end, rowCount: page.isEnd ? 0 : limit };
  }

  #list(listing: Listing): void {
    const host = this.#host;
    const { scannedCount, byteCount = 0 } = listing;
    const facts = host.rows.add(listing);
    const pending = this.pendingAfter(host.rows.changeCount);
    const hasIndex = hasOpenIndex(host.context.target.pouch);
    this.hasResponded ||= facts.length > 0;
    host.tell((attempt) => attempt.listed(facts, scannedCount, byteCount, pending, hasIndex));
  }
}

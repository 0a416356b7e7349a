// Lets the reader of a feed request its start a second time, without delivering a row twice.
//
// A sequence names the replicas that have issued it, and CouchDB continues the feed from those. If
// a load balancer sends the request to another node, the rows are streamed between the nodes, with
// a round trip for every few of them (`[rexi] stream_limit`). Only a feed from sequence 0 is read
// from the nearest replicas. So after the first page, it is faster to start again than to continue.
import type { RawFeedRow } from '../../../protocol/types.js';

export class RepeatedStart {
  /** The delivered rows that a later response may list again. */
  readonly #deliveredKeys: Set<string>;
  /** The number of rows that the second response needs to get as far as the first page. */
  #rowsBehind: number;

  constructor(firstPage: RawFeedRow[]) {
    this.#deliveredKeys = new Set(firstPage.map(keyOf));
    this.#rowsBehind = firstPage.length;
  }

  /** While this is true, the reader's position stays at the end of the first page. */
  get isBehind(): boolean {
    return this.#rowsBehind > 0;
  }

  /**
   * Returns the rows that were delivered before. They are compared by content, because the order of
   * the shards differs from one response to the next.
   *
   * @param rows - The next rows of any response. Those that are behind lose their sequence.
   */
  findRepeats(rows: RawFeedRow[]): Set<RawFeedRow> {
    const repeats = new Set(rows.filter((row) => this.#deliveredKeys.has(keyOf(row))));
    const earlyRows = rows.slice(0, this.#rowsBehind);
    for (const row of earlyRows) {
      row.seq = null;
      this.#deliveredKeys.add(keyOf(row));
    }
    this.#rowsBehind -= earlyRows.length;
    return repeats;
  }

  /** Call this when the second response has ended. Later ones continue at the reader's position. */
  endResponse(): void {
    this.#rowsBehind = 0;
  }
}

function keyOf({ id, changes }: RawFeedRow): string {
  return JSON.stringify([id, changes]);
}

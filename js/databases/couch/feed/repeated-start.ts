// Lets a feed request its start a second time, without listing a row twice. `PageKind` in
// src/request.rs explains why that is faster in a cluster.

import type { RawFeedRow } from '../../../protocol/types.ts';

export class RepeatedStart {
  /** The listed rows that a later response may have again. */
  readonly #listedKeys: Set<string>;
  /** The number of rows that the second response needs to get as far as the first page. */
  #rowsBehind: number;

  constructor(firstPage: RawFeedRow[]) {
    this.#listedKeys = new Set(firstPage.map(keyOf));
    this.#rowsBehind = firstPage.length;
  }

  /** While this is true, the feed's position stays at the end of the first page. */
  get isBehind(): boolean {
    return this.#rowsBehind > 0;
  }

  /**
   * Returns the rows that were listed before. They are compared by content, because the order of
   * the shards differs from one response to the next.
   *
   * @param rows - The next rows of any response. Those that are behind lose their sequence.
   */
  findRepeats(rows: RawFeedRow[]): Set<RawFeedRow> {
    const repeats = new Set(rows.filter((row) => this.#listedKeys.has(keyOf(row))));
    const earlyRows = rows.slice(0, this.#rowsBehind);
    for (const row of earlyRows) {
      row.seq = null;
      this.#listedKeys.add(keyOf(row));
    }
    this.#rowsBehind -= earlyRows.length;
    return repeats;
  }

  /** Call this when the second response has ended. Later ones continue at the feed's position. */
  endResponse(): void {
    this.#rowsBehind = 0;
  }
}

function keyOf({ id, changes }: RawFeedRow): string {
  return JSON.stringify([id, changes]);
}

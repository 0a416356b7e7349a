// Reads a page of `db.changes()` with several small queries, and filters the rows of each one
// before it makes the next. A query cannot be cut off, and holds the bodies of all its rows: with
// `include_docs`, and in the `idb` adapter even without.
import { builtinReadSize } from '../../core/options.ts';
import type {
  ChangesQuery,
  ChangesResult,
  ReplicateOptions,
} from '../../pouchdb-internals/members.ts';
import {
  type ChangesOptions,
  createChangeFilter,
  includesDocs,
  toChangesOptions,
} from '../../protocol/changes.ts';
import type { FeedRow, Seq } from '../../protocol/types.ts';
import { totalJsonLength } from '../../util/json.ts';
import { type PouchSource, queryChanges } from './pouch-source.ts';

/** The target size of a query with bodies. It fits a full query of ordinary documents. */
const TARGET_QUERY_BYTES = 1_000_000;

/** Rows of the first query with bodies. They are few, because they may be large. */
const FIRST_QUERY_ROWS = 10;

/** The documents may suddenly become much larger. */
const MAX_FITTING_ROWS = 250;

export interface PageQueryOptions {
  changesOptions: ChangesOptions;
  maxQueryRows: number;
  /** Do not make a query smaller because its rows have bodies. */
  ignoresBytes?: boolean;
  /** From `createChangeFilter`, which also removes the bodies. */
  filter: (change: FeedRow) => boolean;
  /** Calls `db.changes()`. */
  query: (query: ChangesQuery) => Promise<QueryResult>;
}

export interface QueryResult extends ChangesResult {
  /** The rows of the `change` events, if they were collected. A wrapper may have left some out. */
  emitted?: FeedRow[];
}

export interface QueriedPage {
  /** The rows that have passed the filter. */
  changes: FeedRow[];
  /** The number of rows before the filter. */
  rowCount: number;
  /** The sequence after which the next page starts. */
  lastSeq: Seq;
  /** The average size of a row in the query with the largest ones, or 0 if they were not measured. */
  rowBytes: number;
}

export class PageQuery {
  readonly #options: PageQueryOptions;
  /** How many rows are expected to fit into a query. `Infinity` if only their number is limited. */
  #fittingRows: number;

  constructor(options: PageQueryOptions) {
    this.#options = options;
    const limitsBytes = includesDocs(options.changesOptions) && !options.ignoresBytes;
    this.#fittingRows = limitsBytes ? FIRST_QUERY_ROWS : Infinity;
  }

  /** Reads `maxRows` rows, or fewer at the end of the feed. */
  async read(since: Seq, maxRows: number): Promise<QueriedPage> {
    const { changesOptions, maxQueryRows, filter, query } = this.#options;
    const page: QueriedPage = { changes: [], rowCount: 0, lastSeq: since, rowBytes: 0 };
    while (page.rowCount < maxRows) {
      const limit = Math.min(maxRows - page.rowCount, maxQueryRows, this.#fittingRows);
      const range = { since: page.lastSeq, limit, batch_size: limit, return_docs: true };
      const {
        results,
        last_seq: lastSeq,
        emitted = results,
      } = await query({ ...changesOptions, ...range });
      if (this.#fittingRows < Infinity && emitted.length > 0) {
        const rowBytes = totalJsonLength(emitted) / emitted.length;
        const rows = Math.round(TARGET_QUERY_BYTES / rowBytes);
        this.#fittingRows = Math.min(Math.max(1, rows), MAX_FITTING_ROWS);
        page.rowBytes = Math.max(page.rowBytes, rowBytes);
      }
      for (const change of emitted.filter(filter)) page.changes.push(change);
      page.rowCount += results.length;

      // The `last_seq` of a filtered query may lie after matching rows that were not returned.
      const lastRow = results[results.length - 1];
      if (lastRow || page.rowCount === 0) page.lastSeq = lastRow?.seq ?? lastSeq;
      if (results.length < limit) break;
    }
    return page;
  }
}

/** Returns a query with the filter and the limits of a replication. */
export function createFilteredQuery(
  source: PouchSource,
  options: ReplicateOptions,
  filter: PageQueryOptions['filter'] = createChangeFilter(options),
): PageQuery {
  return new PageQuery({
    changesOptions: toChangesOptions(options),
    maxQueryRows: builtinReadSize(options.batch_size),
    filter,
    query: (query) => queryChanges(source, query),
  });
}

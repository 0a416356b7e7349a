// Builds requests for a changes feed the way PouchDB does, and validates the responses.
// See https://docs.couchdb.org/en/stable/api/database/changes.html
import { clone } from '../util/clone.ts';
import { getNumber, getProperty, isArray, isArrayOf, isRecord, isString } from '../util/guards.ts';
import { formatSeq, isSeq } from './sequences.ts';
import type { Doc, FeedRow, RawFeedRow, Seq } from './types.ts';

type QueryValue = string | number | boolean;

/** The options of a replication that select and shape the changes. They are named as in PouchDB. */
export interface FeedOptions {
  style?: string;
  doc_ids?: string[];
  selector?: Record<string, unknown>;
  /** A function that runs on the client, or the name of a filter on the server. */
  filter?: string | ((doc: Partial<Doc>, request: { query: unknown }) => unknown);
  view?: string;
  query_params?: Record<string, QueryValue>;
  /** The interval of the server's heartbeats in milliseconds, or `false` for none. */
  heartbeat?: number | false;
  /** How long the server keeps an idle long poll open, in milliseconds. */
  timeout?: number | false;
}

/** {@link FeedOptions} as they are passed to `db.changes()`. */
export interface ChangesOptions extends FeedOptions {
  filter?: string;
  include_docs?: boolean;
}

/** A `_changes` request without the parameters that differ from page to page. */
export interface ChangesRequest {
  query: string;
  /** If set, the request is a POST with this JSON body. */
  body: string | undefined;
  /** The server applies a filter. */
  isFiltered: boolean;
}

/** The parameters that differ from page to page. */
export interface PageParams {
  since: Seq;
  limit: number;
  /** Asks CouchDB to compute a sequence only for one row in this many. */
  seqInterval?: number;
  isLongPoll?: boolean;
}

export interface ChangesResponse {
  results: RawFeedRow[];
  lastSeq: Seq | undefined;
  /** The number of changes after this page, or `null` if the server does not report it. */
  pending: number | null;
}

/**
 * Returns the options that a replication passes to `db.changes()`. A filter function is left out,
 * because the caller applies it with {@link createChangeFilter}.
 *
 * @see `replicate` in pouchdb-replication.
 */
export function toChangesOptions(options: FeedOptions): ChangesOptions {
  const { style = 'all_docs', doc_ids, selector, filter, view, query_params } = options;
  const { heartbeat, timeout } = options;
  // `db.changes()` copies its options too. That leaves out the undefined ones, which it tests with
  // `in`.
  return clone({
    style,
    doc_ids,
    selector,
    filter: isString(filter) ? filter : undefined,
    view,
    query_params,
    heartbeat,
    timeout,
    include_docs: typeof filter === 'function' ? true : undefined,
  });
}

/** Whether the rows of the feed may include their documents. */
export function includesDocs(options: ChangesOptions): boolean {
  return Boolean(options.include_docs || options.query_params?.include_docs);
}

/**
 * Returns a predicate that applies the app's filter function, if there is one, and then removes
 * `doc` from the change. As in PouchDB, a change passes if the filter throws.
 */
export function createChangeFilter(
  options: FeedOptions,
  onError?: (error: unknown) => void,
): (change: Pick<FeedRow, 'doc'>) => boolean {
  const { filter, query_params: query } = options;
  return (change) => {
    const { doc } = change;
    if (doc !== undefined) delete change.doc;
    if (typeof filter !== 'function') return true;
    try {
      return Boolean(filter(doc === undefined ? {} : doc, { query }));
    } catch (error) {
      onError?.(error);
      return true;
    }
  };
}

/**
 * @throws {Error} with PouchDB's message if the options have both a selector and a named filter.
 * @see `_changes` in pouchdb-adapter-http, which builds the same query and body.
 */
export function buildChangesRequest(options: ChangesOptions): ChangesRequest {
  const { filter, view } = resolveFilterNames(options);
  const params: Record<string, QueryValue> = {};
  if (options.timeout) params.timeout = options.timeout;
  if (options.style) params.style = options.style;
  if (options.include_docs) params.include_docs = true;
  if (options.heartbeat) params.heartbeat = options.heartbeat;
  if (filter) params.filter = filter;
  if (view && isString(view)) {
    params.filter = '_view';
    params.view = view;
  }
  if (isRecord(options.query_params)) Object.assign(params, options.query_params);
  // These are set for each page.
  delete params.since;
  delete params.limit;
  delete params.seq_interval;

  let body: string | undefined;
  if (options.doc_ids) {
    params.filter = '_doc_ids';
    body = JSON.stringify({ doc_ids: options.doc_ids });
  } else if (options.selector) {
    params.filter = '_selector';
    body = JSON.stringify({ selector: options.selector });
  }
  const query = Object.entries(params)
    .map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
    .join('&');
  return { query, body, isFiltered: 'filter' in params };
}

/** @see `validate` and `normalize` in pouchdb-changes-filter, which `db.changes()` calls. */
function resolveFilterNames(options: ChangesOptions): Pick<ChangesOptions, 'filter' | 'view'> {
  const { selector, view } = options;
  if (selector && options.filter && options.filter !== '_selector') {
    throw new Error(`selector invalid for filter "${options.filter}"`);
  }
  const filter = options.filter ?? (view && '_view');
  if (filter === '_view') return { filter, view: toFunctionPath(view) };
  // PouchDB up to 9.0.0 expands the name of this built-in filter too, and CouchDB rejects the result.
  if (filter === '_design') return { filter, view };
  return { filter: toFunctionPath(filter), view };
}

/** `app` is short for `app/app`. */
function toFunctionPath(name: string | undefined): string | undefined {
  return name && !name.includes('/') ? `${name}/${name}` : name;
}

/** Returns the path of one page, relative to the database. */
export function buildChangesPath(query: string, page: PageParams): string {
  const params = query ? [query] : [];
  params.push(`since=${encodeURIComponent(formatSeq(page.since))}`, `limit=${page.limit}`);
  if (page.seqInterval) params.push(`seq_interval=${page.seqInterval}`);
  if (page.isLongPoll) params.push('feed=longpoll');
  return `_changes?${params.join('&')}`;
}

export function isRawFeedRow(row: unknown): row is RawFeedRow {
  if (!isRecord(row) || row.error || !isString(row.id) || !isArray(row.changes)) return false;
  return row.changes.every((leaf) => isString(getProperty(leaf, 'rev')));
}

/** Returns `undefined` if the body is not a page of a changes feed. */
export function parseChangesResponse(body: unknown): ChangesResponse | undefined {
  const results = getProperty(body, 'results');
  if (!isArrayOf(results, isRawFeedRow) || getProperty(body, 'error')) return undefined;
  const lastSeq = getProperty(body, 'last_seq');
  return {
    results,
    lastSeq: isSeq(lastSeq) ? lastSeq : undefined,
    pending: getNumber(body, 'pending') ?? null,
  };
}

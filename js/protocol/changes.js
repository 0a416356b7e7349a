// How stock would ask for a feed: the query and body of `_changes`, as its HTTP
// adapter builds them (pouchdb-adapter-http, `_changes`).

/**
 * What `changes()` is asked with for a replication (pouchdb-replication, `replicate`).
 * @param {any} options of the replication
 */
export function changesOptions({
  style = 'all_docs',
  doc_ids,
  selector,
  filter,
  view,
  query_params,
  heartbeat,
  timeout,
}) {
  const isFunction = typeof filter === 'function';
  const asked = {
    style,
    doc_ids,
    selector,
    filter: isFunction ? undefined : filter,
    view,
    query_params,
    heartbeat,
    timeout,
    include_docs: isFunction || undefined,
  };
  // PouchDB looks at which names are there.
  return Object.fromEntries(Object.entries(asked).filter(([, value]) => value !== undefined));
}

/**
 * The caller's filter function over the rows of a feed. As in PouchDB, where it throws,
 * the row passes.
 * @param {any} options of the replication
 * @returns {(row: any) => boolean}
 */
export function filterOf({ filter, query_params: query }) {
  if (typeof filter !== 'function') return () => true;
  return (row) => {
    const { doc = {} } = row;
    delete row.doc;
    try {
      return Boolean(filter(doc, { query }));
    } catch {
      return true;
    }
  };
}

/**
 * @param {any} opts of `changes()`
 * @returns {{ query: string, body: string | null, filtered: boolean }}
 */
export function request(opts) {
  /** @type {Record<string, any>} */
  const params = {};
  if (opts.timeout) params.timeout = opts.timeout;
  if (opts.style) params.style = opts.style;
  if (opts.include_docs) params.include_docs = true;
  if (opts.heartbeat) params.heartbeat = opts.heartbeat;
  if (typeof opts.filter === 'string') params.filter = opts.filter;
  if (typeof opts.view === 'string') Object.assign(params, { filter: '_view', view: opts.view });
  Object.assign(params, opts.query_params);
  // Which rows need a sequence is known here alone.
  delete params.seq_interval;
  let body = null;
  if (opts.doc_ids) {
    params.filter = '_doc_ids';
    body = JSON.stringify({ doc_ids: opts.doc_ids });
  } else if (opts.selector) {
    params.filter = '_selector';
    body = JSON.stringify({ selector: opts.selector });
  }
  const query = Object.entries(params)
    .map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
    .join('&');
  return { query, body, filtered: 'filter' in params };
}

/**
 * @param {string} query
 * @param {any} since
 * @param {number} limit
 * @param {number} interval of sequences; 0 for every one
 */
export function path(query, since, limit, interval) {
  const after = typeof since === 'object' ? JSON.stringify(since) : since;
  const own = `since=${encodeURIComponent(after)}&limit=${limit}${interval ? `&seq_interval=${interval}` : ''}`;
  return `_changes?${query}${query && '&'}${own}`;
}

/**
 * What `_revs_diff` is asked for rows.
 * @param {any[]} rows
 * @returns {Record<string, string[]>}
 */
export function revsOf(rows) {
  // Without a prototype: an id may be the name of anything.
  const revs = Object.create(null);
  for (const { id, changes } of rows) {
    // Couchbase Sync Gateway names users so.
    if (id === '_user/') continue;
    const own = changes.map((/** @type {any} */ { rev }) => rev);
    // A replica that lags may repeat a row with other leaves.
    revs[id] = [...new Set([...(revs[id] ?? []), ...own])];
  }
  return revs;
}

/** Documents as rows of a feed. @param {any[]} docs */
export function asRows(docs) {
  return docs.map(({ _id: id, _rev: rev }) => ({ id, changes: [{ rev }] }));
}

/**
 * What `bulkGet` is asked for.
 * @param {Record<string, { missing?: string[] }>} missing as `revsDiff` answers
 * @returns {{ id: string, rev: string }[]}
 */
export function entriesOf(missing) {
  return Object.entries(missing).flatMap(([id, { missing: revs = [] }]) =>
    revs.map((rev) => ({ id, rev })),
  );
}

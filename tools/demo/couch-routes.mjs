// CouchDB-compatible `_changes` and `_bulk_get` handlers for the embedded server. They replace
// those of express-pouchdb, which differ in ways that affect replication. Requests that they do not
// support fall through to express-pouchdb.

/** @typedef {import('express').RequestHandler} RequestHandler */
/** @typedef {import('express').Response} Response */
/** @typedef {Record<string, string | undefined>} Query */

const SUPPORTED_FILTERS = [undefined, '_selector', '_doc_ids'];
const SUPPORTED_FEEDS = [undefined, 'normal', 'longpoll'];

/** Heartbeat interval of a longpoll request that does not specify one, in ms. */
const DEFAULT_HEARTBEAT_MS = 60_000;

/**
 * Open PouchDB instances by database name.
 *
 * @type {Map<string, any>}
 */
const openDatabases = new Map();

/**
 * The sequence numbers in each database's feed, by database name. Valid until the next write.
 *
 * @type {Map<string, { updateSeq: number, seqs: number[] }>}
 */
const seqCache = new Map();

/**
 * Creates the `_changes` handler. express-pouchdb's own omits `pending`, returns one row for
 * `limit=0`, does not accept `_selector` over POST, and ignores `timeout` for longpoll requests.
 * Continuous feeds and filter functions fall through.
 *
 * @param {any} PouchDB
 * @param {RequestHandler} parseJson - Express's JSON body parser.
 * @returns {RequestHandler}
 */
export function createChangesHandler(PouchDB, parseJson) {
  return async (req, res, next) => {
    const query = /** @type {Query} */ (req.query);
    if (!SUPPORTED_FILTERS.includes(query.filter) || !SUPPORTED_FEEDS.includes(query.feed)) {
      return next();
    }
    const db = await openExistingDatabase(PouchDB, req.params.db);
    if (!db) return next();
    if (req.method === 'POST') {
      const parseError = await new Promise((resolve) => parseJson(req, res, resolve));
      if (parseError) return sendBadRequest(res, 'invalid_json');
    }
    const options = toChangesOptions(query, req.body);
    try {
      let page = await db.changes(options);
      if (query.feed === 'longpoll' && page.results.length === 0) {
        page = (await waitForChange(db, options, query, res)) ?? page;
      }
      if (query.limit === '0') {
        const lastSeq = options.since === 'now' ? page.last_seq : options.since;
        page = { ...page, results: [], last_seq: lastSeq };
      }
      // CouchDB's `pending` counts all rows after the last one returned, ignoring the filter.
      sendJson(res, { ...page, pending: await countRowsAfter(db, page.last_seq) });
    } catch (error) {
      if (!res.headersSent) res.status(error.status || 500);
      sendJson(res, { error: error.name, reason: error.message });
    }
  };
}

/**
 * Creates the `_bulk_get` handler. With `latest=true`, express-pouchdb's own crashes the server on
 * an unknown revision, because the adapter throws outside of a promise. It also returns only the
 * winner of several leaves, and merges entries that have the same ID.
 *
 * @param {any} PouchDB
 * @param {RequestHandler} parseJson - Express's JSON body parser.
 * @returns {RequestHandler}
 */
export function createBulkGetHandler(PouchDB, parseJson) {
  return async (req, res, next) => {
    const db = await openExistingDatabase(PouchDB, req.params.db);
    if (!db) return next();
    const parseError = await new Promise((resolve) => parseJson(req, res, resolve));
    if (parseError) return sendBadRequest(res, 'invalid_json');
    if (!Array.isArray(req.body?.docs)) return sendBadRequest(res, "Missing JSON list of 'docs'.");

    const { query, body } = req;
    const latest = String(body.latest ?? query.latest) === 'true';
    const options = { revs: query.revs === 'true', attachments: query.attachments === 'true' };
    const results = await Promise.all(
      body.docs.map(async ({ id, rev }) => {
        const revs = rev && latest ? await findDescendantLeaves(db, id, rev) : [rev];
        if (revs.length === 0) return { id, docs: [{ error: createNotFoundError(id, rev) }] };
        const docs = await Promise.all(revs.map((leaf) => getRevision(db, id, leaf, options)));
        return { id, docs };
      }),
    );
    sendJson(res, { results });
  };
}

/**
 * Returns `undefined` if the database does not exist. `new PouchDB()` would create it.
 *
 * @param {any} PouchDB
 * @param {string} name
 */
async function openExistingDatabase(PouchDB, name) {
  if (!openDatabases.has(name) && (await PouchDB.allDbs()).includes(name)) {
    const db = new PouchDB(name);
    db.once('destroyed', () => openDatabases.delete(name));
    openDatabases.set(name, db);
  }
  return openDatabases.get(name);
}

/**
 * Converts a `_changes` request to options for `db.changes()`.
 *
 * @param {Query} query
 * @param {{ selector?: object, doc_ids?: string[] } | undefined} body
 */
function toChangesOptions(query, body) {
  const { since = '0', limit, filter } = query;
  return {
    since: since === 'now' ? since : Number(String(since).replaceAll('"', '')),
    style: query.style,
    descending: query.descending === 'true',
    include_docs: query.include_docs === 'true',
    conflicts: query.conflicts === 'true',
    attachments: query.attachments === 'true',
    ...(limit !== undefined && { limit: Math.max(Number(limit), 1) }),
    ...(filter === '_selector' && { selector: body?.selector }),
    ...(filter === '_doc_ids' && { doc_ids: body?.doc_ids ?? JSON.parse(query.doc_ids ?? '[]') }),
  };
}

/**
 * Waits for the next change, and sends heartbeats in the meantime.
 *
 * @param {any} db
 * @param {object} options - Options for `db.changes()`.
 * @param {Query} query
 * @param {Response} res
 * @returns {Promise<{ results: any[], last_seq: number } | undefined>} `undefined` if the request
 *   times out or the client disconnects.
 */
function waitForChange(db, options, query, res) {
  return new Promise((resolve, reject) => {
    const feed = db.changes({ ...options, live: true });
    const sendHeartbeat = () => {
      if (!res.headersSent) res.setHeader('Content-Type', 'application/json');
      res.write('\n');
    };
    const heartbeat = setInterval(sendHeartbeat, Number(query.heartbeat) || DEFAULT_HEARTBEAT_MS);
    const timeout = query.timeout ? setTimeout(() => finish(), Number(query.timeout)) : undefined;

    /** @param {{ seq: number }} [change] */
    function finish(change) {
      clearInterval(heartbeat);
      clearTimeout(timeout);
      feed.removeAllListeners('change');
      feed.cancel();
      resolve(change && { results: [change], last_seq: change.seq });
    }

    feed.on('change', finish).on('error', reject);
    res.on('close', () => finish());
  });
}

/**
 * @param {any} db
 * @param {number} seq
 */
async function countRowsAfter(db, seq) {
  const { update_seq: updateSeq } = await db.info();
  if (seqCache.get(db.name)?.updateSeq !== updateSeq) {
    const { results } = await db.changes({ since: 0 });
    seqCache.set(db.name, { updateSeq, seqs: results.map((row) => row.seq) });
  }
  const { seqs } = seqCache.get(db.name);
  // Binary search for the first sequence number greater than `seq`.
  let low = 0;
  let high = seqs.length;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (seqs[middle] > seq) high = middle;
    else low = middle + 1;
  }
  return seqs.length - low;
}

/**
 * Reads one revision, or the winning one if `rev` is undefined, as a `_bulk_get` result.
 *
 * @param {any} db
 * @param {string} id
 * @param {string | undefined} rev
 * @param {{ revs: boolean, attachments: boolean }} options
 */
async function getRevision(db, id, rev, options) {
  try {
    return { ok: await db.get(id, { ...options, ...(rev && { rev }) }) };
  } catch (error) {
    if (error.status === 404) return { error: createNotFoundError(id, rev) };
    return { error: { id, rev, error: error.name, reason: error.message } };
  }
}

/**
 * Returns the leaf revisions that descend from `rev`, or `rev` itself if it is a leaf. The result
 * is empty if the document or the revision is unknown.
 *
 * @param {any} db
 * @param {string} id
 * @param {string} rev
 */
async function findDescendantLeaves(db, id, rev) {
  const revTree = await new Promise((resolve) => {
    db._getRevisionTree(id, (error, tree) => resolve(error ? [] : tree));
  });
  /** @type {string[]} */
  const leaves = [];
  for (const { pos, ids } of revTree) {
    const stack = [{ node: ids, generation: pos, isDescendant: false }];
    while (stack.length > 0) {
      const { node, generation, isDescendant } = stack.pop();
      const [hash, , children] = node;
      const nodeRev = `${generation}-${hash}`;
      const isMatch = isDescendant || nodeRev === rev;
      if (isMatch && children.length === 0) leaves.push(nodeRev);
      for (const child of children) {
        stack.push({ node: child, generation: generation + 1, isDescendant: isMatch });
      }
    }
  }
  return leaves;
}

/**
 * @param {string} id
 * @param {string | undefined} rev
 */
function createNotFoundError(id, rev) {
  return { id, rev: rev ?? 'undefined', error: 'not_found', reason: 'missing' };
}

/**
 * @param {Response} res
 * @param {string} reason
 */
function sendBadRequest(res, reason) {
  res.status(400).json({ error: 'bad_request', reason });
}

/**
 * Like `res.json()`, but also works after a heartbeat has started the response.
 *
 * @param {Response} res
 * @param {object} body
 */
function sendJson(res, body) {
  if (!res.headersSent) res.setHeader('Content-Type', 'application/json');
  res.end(`${JSON.stringify(body)}\n`);
}

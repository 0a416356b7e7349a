// Methods that pouchdb-wrappers wrapped, as transform-pouch and crypto-pouch do. Each of
// their handlers gets the method below it, and may change what goes in and what comes
// out. So they can be run around an answer of ours as well as around PouchDB's.

/**
 * The methods for which that is done, and how version 4 of pouchdb-wrappers hands their
 * arguments to a handler: by names, which the handler may change.
 * @type {Record<string, { named: (...args: any[]) => any, listed: (named: any) => any[] }>}
 */
const methods = {
  changes: { named: (options) => ({ options }), listed: ({ options }) => [options] },
  bulkGet: { named: (options) => ({ options }), listed: ({ options }) => [options] },
  get: {
    named: (docId, options = {}) => ({ docId, options }),
    listed: ({ docId, options }) => [docId, options],
  },
  put: {
    named: (doc, options = {}) => ({ doc, options }),
    listed: ({ doc, options }) => [doc, options],
  },
  bulkDocs: {
    named: ({ docs, new_edits }, options) => ({ docs, options: { ...options, new_edits } }),
    listed: ({ docs, options }) => [{ docs, new_edits: options.new_edits }, options],
  },
};

/** @typedef {(...args: any[]) => any} Method */

/**
 * The method of a handle without what is wrapped around it, and the wrappers from the
 * outermost on.
 * @param {any} handle
 * @param {string} name
 * @returns {{ method: Method, layers: ((own: Method) => Method)[] }}
 */
export function unwrap(handle, name) {
  let method = handle[name];
  /** @type {((own: Method) => Method)[]} */
  const layers = [];
  while (Object.hasOwn(methods, name)) {
    if (method?._original && Array.isArray(method._handlers)) {
      const { _handlers: handlers } = method;
      layers.push((own) => byName(handle, name, handlers, own));
      method = method._original;
    } else if (
      handle._handlers?.[name] &&
      method !== handle._originals[name] &&
      isWrapper(method)
    ) {
      layers.push((own) =>
        handle._handlers[name].reduce(
          (/** @type {Method} */ below, /** @type {Method} */ handler) =>
            handler.bind(handle, below),
          own,
        ),
      );
      method = handle._originals[name];
    } else {
      break;
    }
  }
  return { method, layers };
}

/**
 * Of version 5, and not what somebody put in its place. Hermes keeps no text to tell by.
 * @param {any} method
 */
function isWrapper(method) {
  return /\b_originals\b|\[bytecode\]/.test(String(method));
}

/**
 * Handlers of version 4.
 * @param {any} handle @param {string} name @param {Method[]} handlers @param {Method} own
 * @returns {Method}
 */
function byName(handle, name, handlers, own) {
  const { named, listed } = methods[name];
  return (...args) => {
    const given = { base: handle, ...named(...args) };
    return handlers.reduceRight(
      (below, handler) => () => handler(below, given),
      () => own(...listed(given)),
    )();
  };
}

/** @param {any} handle @param {string} name */
export function isWrapped(handle, name) {
  return unwrap(handle, name).layers.length > 0;
}

/**
 * A function of ours in a method's place, with the method's wrappers around it.
 * @param {any} handle @param {string} name @param {Method} own
 * @returns {Method}
 */
export function wrapped(handle, name, own) {
  return unwrap(handle, name).layers.reduceRight((below, layer) => layer(below), own);
}

/**
 * Rows that we read ourselves, as the handlers around `changes` hand them on.
 * @param {any} handle @param {any} options of `changes`
 * @returns {(rows: any[]) => Promise<any[]>}
 */
export function changedRows(handle, options) {
  return async (rows) => {
    const answer = Promise.resolve({ results: rows, last_seq: rows[rows.length - 1]?.seq });
    const feed = {
      on: () => feed,
      cancel() {},
      then: answer.then.bind(answer),
      catch: answer.catch.bind(answer),
    };
    return (await wrapped(handle, 'changes', () => feed)(options)).results;
  };
}

/**
 * `bulkGet` of a handle. A transform may leave out the history of a document, as
 * crypto-pouch does; written without it, each edit would be a conflict with the one
 * before. So it is put back.
 * @param {any} handle
 * @param {any} options
 * @param {Method} [read] in the place of PouchDB's own
 * @returns {Promise<any[]>} its results
 */
export async function bulkGet(handle, options, read = unwrap(handle, 'bulkGet').method) {
  /** @type {Map<string, any>} */
  const histories = new Map();
  const own = async (/** @type {any[]} */ ...given) => {
    const answer = await read.apply(handle, given);
    for (const { ok } of itemsOf(answer.results))
      if (ok) histories.set(`${ok._id} ${ok._rev}`, ok._revisions);
    return answer;
  };
  const { results } = await wrapped(handle, 'bulkGet', own)(options);
  const lacking = itemsOf(results).filter(({ ok }) => ok && !ok._revisions);
  await Promise.all(
    lacking.map(async (item) => {
      // Of asynchronous transforms, transform-pouch 1 hands on the promises.
      item.ok = await item.ok;
      const { _id: id, _rev: rev } = item.ok;
      // Where `bulkGet` calls `get`, that is wrapped too.
      item.ok._revisions ??=
        histories.get(`${id} ${rev}`) ??
        (await unwrap(handle, 'get').method.call(handle, id, { rev, revs: true }))._revisions;
    }),
  );
  return results;
}

/** @param {any[]} results @returns {any[]} */
const itemsOf = (results) => results.flatMap(({ docs }) => docs);

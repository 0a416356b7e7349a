// The filters of a scenario. Each selects the documents whose IDs match a pattern, so the oracle
// knows what a replication covers without reading any bodies.

/** Runs on the device and, as text, on the server. An optional parameter must not be sent. */
function matchesPattern(doc, request) {
  return !('unused' in request.query) && new RegExp(request.query.pattern).test(doc._id);
}

/** The server needs this for the kind `server`. */
export const FILTER_DESIGN_DOC = { _id: '_design/ids', filters: { ids: String(matchesPattern) } };

/**
 * Returns the replication options for each kind of filter. A device may not have the design
 * document, so a push always uses the function.
 *
 * @type {Record<string, (pattern: string, direction: string) => object>}
 */
export const FILTERS = {
  selector: (pattern) => ({ selector: { _id: { $regex: pattern } } }),
  function: (pattern) => ({ filter: matchesPattern, query_params: { pattern, unused: undefined } }),
  server(pattern, direction) {
    const options = FILTERS.function(pattern, direction);
    if (direction === 'sync') return { ...options, pull: { filter: 'ids' } };
    return direction === 'pull' ? { ...options, filter: 'ids/ids' } : options;
  },
};

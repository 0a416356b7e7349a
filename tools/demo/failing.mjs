// One server error in the middle of a live sync, of the kind that every server has now and then.
//
// Decides which request fails, and when such a sync has done what it can.

/** Which request for changes fails: one while documents are on their way. Larger batches need fewer requests. */
const AT = { stock: 8, tuned: 3, fast: 2 };

/**
 * A `fetch` for a remote database that answers one request for changes with 500, as CouchDB does while a shard is starting.
 * @param {(url: string, init: any) => Promise<any>} fetch @param {import('./pouch.mjs').Contestant} who asks
 */
export function failingOnce(fetch, who) {
  let asked = 0;
  return async (/** @type {string} */ url, /** @type {any} */ init) => {
    if (!/_changes\?/.test(String(url)) || ++asked !== AT[who]) return fetch(url, init);
    const body = JSON.stringify({
      error: 'internal_server_error',
      reason: 'No DB shards could be opened.',
    });
    return new Response(body, { status: 500, headers: { 'content-type': 'application/json' } });
  };
}

/**
 * Syncs until nothing more comes, then once more: a later sync would fetch what is missing, if it knew.
 * @param {any} local @param {any} source @param {object} options @param {(replication: any) => void} watch
 * @returns {Promise<any>} the result, with all leaves that are there as `docs_written`
 */
export async function untilQuiet(local, source, options, watch) {
  const replication = local.replicate.from(source, { ...options, live: true, retry: true });
  watch(replication);
  replication.on('paused', (/** @type {any} */ error) => {
    if (!error) replication.cancel();
  });
  const result = await replication;
  await local.replicate.from(source, options);
  const { results } = await local.changes({ style: 'all_docs' });
  return {
    ...result,
    docs_written: results.reduce(
      (/** @type {number} */ sum, /** @type {any} */ { changes }) => sum + changes.length,
      0,
    ),
  };
}

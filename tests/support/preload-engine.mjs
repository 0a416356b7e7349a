// Also runs in the pages of the browser tests.

/**
 * Loads the engine, so that it sends all requests for documents from the start of a replication.
 * Sends no request, and only resolves if WebAssembly is available.
 *
 * @param {any} PouchDB A constructor with the plugin.
 * @param {Function} bulkGet The plugin's `bulkGet`, whose first call starts to load the engine.
 */
export async function preloadEngine(PouchDB, bulkGet) {
  let hasEngineFetched = false;
  const respond = async (_url, { signal }) => {
    // PouchDB's own request has no signal.
    hasEngineFetched = Boolean(signal);
    return new Response('{"results":[{"id":"a","docs":[]}]}');
  };
  const remote = new PouchDB('http://preload.invalid/db', { skip_setup: true, fetch: respond });
  while (true) {
    await bulkGet(remote, { docs: [{ id: 'a' }] });
    if (hasEngineFetched) return remote.close();
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

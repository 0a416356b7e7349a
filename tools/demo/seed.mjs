// Creates and fills databases on the embedded server.

/** Documents per `_bulk_docs` request. */
const DOCS_PER_REQUEST = 500;

/**
 * Creates a database and writes leaf revisions to it.
 *
 * @param {string} dbUrl
 * @param {object[]} leaves - Documents with `_rev` and `_revisions`.
 * @param {(written: number) => void} [onProgress]
 */
export async function seedDatabase(dbUrl, leaves, onProgress) {
  await requestJson('PUT', dbUrl);
  for (let start = 0; start < leaves.length; start += DOCS_PER_REQUEST) {
    const docs = leaves.slice(start, start + DOCS_PER_REQUEST);
    await requestJson('POST', `${dbUrl}/_bulk_docs`, { docs, new_edits: false });
    onProgress?.(start + docs.length);
  }
}

/**
 * Sends a JSON request and returns the parsed response. Throws on an HTTP error status.
 *
 * @param {string} method
 * @param {string} url
 * @param {object} [body]
 */
export async function requestJson(method, url, body) {
  const response = await fetch(url, {
    method,
    headers: { 'content-type': 'application/json' },
    body: body && JSON.stringify(body),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url} failed with ${response.status}: ${text}`);
  return JSON.parse(text);
}

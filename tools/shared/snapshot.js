// Checks that two databases have the same content, by comparing snapshots of them.
//
// A snapshot covers every document, including deleted ones: the winning revision, and each leaf's
// body, history, deleted flag and attachments. It ignores sequence numbers, local documents and
// how the revision tree is stored. It is plain data, so it can be sent between processes.

/**
 * @typedef {object} LeafSnapshot
 * @property {boolean} deleted
 * @property {string} body - Hash of the body and the revision history.
 * @property {string} attachments - Hash of their names, types and data. Empty if there are none.
 */

/**
 * @typedef {object} DocumentSnapshot
 * @property {string} winner - The winning revision.
 * @property {boolean} deleted
 * @property {Record<string, LeafSnapshot>} leaves - By revision.
 */

/** @typedef {Record<string, DocumentSnapshot>} Snapshot By document ID. */

/**
 * @typedef {object} Difference
 * @property {string} id - The document ID.
 * @property {'missing' | 'extra' | 'winner' | 'leaves' | 'body' | 'attachments'} kind
 * @property {string} [rev] - For `body` and `attachments`: the leaf that differs.
 * @property {boolean} [isLosingLeaf] - For `attachments`: whether `rev` is not the winner.
 * @property {string | string[]} [expected] - For `winner` and `leaves`: the expected revisions.
 * @property {string | string[]} [actual] - For `winner` and `leaves`: the actual revisions.
 */

/** Documents read concurrently. This bounds the bodies and attachments held in memory. */
const DOCS_PER_BATCH = 50;

/**
 * Reads the whole database and returns its snapshot.
 *
 * @param {PouchDB.Database} db - A local or remote database.
 * @param {(docsRead: number) => void} [onProgress] - Called after each batch of documents.
 * @returns {Promise<Snapshot>}
 */
export async function takeSnapshot(db, onProgress) {
  // No prototype, because "constructor" is a valid document ID.
  /** @type {Snapshot} */
  const snapshot = Object.create(null);
  /** @type {string | number} */
  let since = 0;
  let docsRead = 0;
  while (true) {
    const page = await db.changes({
      since,
      limit: DOCS_PER_BATCH,
      style: 'all_docs',
      include_docs: true,
    });
    if (page.results.length === 0) return snapshot;
    await Promise.all(
      page.results.map(async (change) => {
        snapshot[change.id] = await snapshotDocument(db, change);
      }),
    );
    since = page.last_seq;
    docsRead += page.results.length;
    onProgress?.(docsRead);
  }
}

/**
 * Lists how `actual` differs from `expected`.
 *
 * @param {Snapshot} expected
 * @param {Snapshot} actual
 * @returns {Difference[]} Empty if the databases have the same content.
 */
export function diffSnapshots(expected, actual) {
  /** @type {Difference[]} */
  const differences = [];
  for (const id of Object.keys(expected)) {
    if (Object.hasOwn(actual, id)) differences.push(...diffDocument(id, expected[id], actual[id]));
    else differences.push({ id, kind: 'missing' });
  }
  for (const id of Object.keys(actual)) {
    if (!Object.hasOwn(expected, id)) differences.push({ id, kind: 'extra' });
  }
  return differences;
}

/**
 * Describes a difference in one line.
 *
 * @param {Difference} difference
 */
export function formatDifference({ id, kind, rev, isLosingLeaf, expected, actual }) {
  const subject = rev ? `${JSON.stringify(id)} at ${rev}` : JSON.stringify(id);
  switch (kind) {
    case 'missing':
      return `${subject} is missing`;
    case 'extra':
      return `${subject} should not exist`;
    case 'winner':
      return `${subject} has the winning revision ${actual}, expected ${expected}`;
    case 'leaves':
      return `${subject} has the leaf revisions ${actual}, expected ${expected}`;
    case 'body':
      return `${subject} has a different body, history or deleted flag`;
    case 'attachments':
      return `${subject}${isLosingLeaf ? ' (a losing revision)' : ''} has different attachments`;
  }
}

/**
 * @param {string} id
 * @param {DocumentSnapshot} expected
 * @param {DocumentSnapshot} actual
 * @returns {Generator<Difference>}
 */
function* diffDocument(id, expected, actual) {
  if (expected.winner !== actual.winner || expected.deleted !== actual.deleted) {
    yield { id, kind: 'winner', expected: expected.winner, actual: actual.winner };
  }
  const expectedRevs = Object.keys(expected.leaves).sort();
  const actualRevs = Object.keys(actual.leaves).sort();
  if (expectedRevs.join() !== actualRevs.join()) {
    yield { id, kind: 'leaves', expected: expectedRevs, actual: actualRevs };
    return;
  }
  for (const rev of expectedRevs) {
    const expectedLeaf = expected.leaves[rev];
    const actualLeaf = actual.leaves[rev];
    if (expectedLeaf.body !== actualLeaf.body || expectedLeaf.deleted !== actualLeaf.deleted) {
      yield { id, rev, kind: 'body' };
    } else if (expectedLeaf.attachments !== actualLeaf.attachments) {
      yield { id, rev, kind: 'attachments', isLosingLeaf: rev !== expected.winner };
    }
  }
}

/**
 * @param {any} db
 * @param {PouchDB.Core.ChangesResponseChange<{}>} change
 * @returns {Promise<DocumentSnapshot>}
 */
async function snapshotDocument(db, { id, changes, doc, deleted }) {
  const results = await db.get(id, {
    open_revs: changes.map(({ rev }) => rev),
    revs: true,
    attachments: true,
  });
  /** @type {DocumentSnapshot['leaves']} */
  const leaves = {};
  for (const result of results) {
    if (result.ok) leaves[result.ok._rev] = await snapshotLeaf(result.ok);
    else leaves[result.missing] = { deleted: false, body: 'missing', attachments: '' };
  }
  return { winner: doc._rev, deleted: Boolean(deleted), leaves };
}

/**
 * @param {Record<string, any>} leaf
 * @returns {Promise<LeafSnapshot>}
 */
async function snapshotLeaf({ _attachments = {}, ...doc }) {
  const attachments = Object.keys(_attachments)
    .sort()
    .map((name) => {
      const { content_type, data, stub } = _attachments[name];
      return [name, content_type, stub ? 'stub' : data];
    });
  return {
    deleted: Boolean(doc._deleted),
    body: await hash(toCanonicalJson(doc)),
    attachments: attachments.length > 0 ? await hash(toCanonicalJson(attachments)) : '',
  };
}

/**
 * Serializes with sorted keys, because not every adapter preserves the order of fields.
 *
 * @param {unknown} root
 */
function toCanonicalJson(root) {
  return JSON.stringify(root, (_key, value) => {
    if (value === null || typeof value !== 'object' || Array.isArray(value)) return value;
    // Use an array of entries, because an object always puts integer-like keys first.
    const keys = Object.keys(value).sort();
    return { entries: keys.map((key) => [key, value[key]]) };
  });
}

/** @param {string} text */
async function hash(text) {
  // Pages served over plain HTTP from another machine have no `crypto.subtle`.
  if (!crypto.subtle) return text;
  const digest = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(text));
  const bytes = new Uint8Array(digest).subarray(0, 16);
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

// Checks that two databases have the same content, by comparing snapshots of them.
//
// A snapshot covers every document, including deleted ones: the winning revision, and each leaf's
// body, history, deleted flag and attachments. It ignores sequence numbers, local documents and
// how the revision tree is stored. It is plain data, so it can be sent between processes.

/**
 * @typedef {object} LeafContent
 * @property {boolean} deleted
 * @property {{ start: number, ids: string[] }} revisions
 * @property {string} body - A serialization that does not depend on the order of keys.
 * @property {Record<string, { content_type: string, bytes?: string }>} attachments - `bytes` is
 *   base64, and unset if the database lacks the data.
 */

/**
 * @template Leaf
 * @typedef {object} Document
 * @property {string} winner - The winning revision.
 * @property {boolean} deleted
 * @property {string[]} conflicts - The losing leaves that are not deleted, sorted.
 * @property {Record<string, Leaf | null>} leaves - By revision. `null` if it cannot be read.
 */

/** @typedef {Document<{ body: string, attachments: string }>} DocumentSnapshot With hashed leaves. */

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
  let docsRead = 0;
  for await (const batch of readDocuments(db)) {
    await Promise.all(
      batch.map(async ([id, doc]) => {
        snapshot[id] = await hashLeaves(doc);
      }),
    );
    docsRead += batch.length;
    onProgress?.(docsRead);
  }
  return snapshot;
}

/**
 * Reads everything that a snapshot covers, in batches.
 *
 * @param {Pick<PouchDB.Database, 'changes' | 'get'>} db
 * @returns {AsyncGenerator<[id: string, doc: Document<LeafContent>][]>}
 */
export async function* readDocuments(db) {
  /** @type {string | number} */
  let since = 0;
  while (true) {
    const page = await db.changes({
      since,
      limit: DOCS_PER_BATCH,
      style: 'all_docs',
      include_docs: true,
      conflicts: true,
    });
    if (page.results.length === 0) return;
    yield Promise.all(page.results.map((change) => readDocument(db, change)));
    since = page.last_seq;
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
 * Collects the leaf revisions from a changes feed that was read with `style: 'all_docs'`. Unlike a
 * snapshot, this needs no request for each document.
 *
 * @param {{ results: { id: string, changes: { rev: string }[] }[] }} feed
 * @returns {Record<string, string>} Sorted, space-separated revisions by document ID.
 */
export function getLeafRevs({ results }) {
  const entries = results.map(({ id, changes }) => {
    const revs = changes.map(({ rev }) => rev);
    return [id, revs.sort().join(' ')];
  });
  return Object.fromEntries(entries);
}

/**
 * @param {Record<string, string>} local - Leaf revisions by document ID.
 * @param {Record<string, string>} remote
 * @param {number} docCount - How many documents both should have.
 * @throws If the databases differ.
 */
export function assertSameLeaves(local, remote, docCount) {
  const ids = Object.keys({ ...local, ...remote });
  const differing = ids.filter((id) => local[id] !== remote[id]);
  if (differing.length > 0) throw new Error(`${differing.length} documents differ from the server`);
  if (ids.length !== docCount) throw new Error(`found ${ids.length} of ${docCount} documents`);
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
    if (expectedLeaf?.body !== actualLeaf?.body) {
      yield { id, rev, kind: 'body' };
    } else if (expectedLeaf?.attachments !== actualLeaf?.attachments) {
      yield { id, rev, kind: 'attachments', isLosingLeaf: rev !== expected.winner };
    }
  }
}

/**
 * @param {any} db
 * @param {PouchDB.Core.ChangesResponseChange<{}>} change
 * @returns {Promise<[id: string, doc: Document<LeafContent>]>}
 */
async function readDocument(db, { id, changes, doc, deleted = false }) {
  const revs = changes.map(({ rev }) => rev).sort();
  const results = await db.get(id, { open_revs: revs, revs: true, attachments: true });
  const leaves = Object.fromEntries(revs.map((rev) => [rev, null]));
  for (const { ok: leaf } of results) {
    if (leaf?._id === id) leaves[leaf._rev] = getLeafContent(leaf);
  }
  if (Object.keys(leaves).join() !== revs.join()) {
    throw new Error(`The leaves of ${JSON.stringify(id)} differ from its row in the changes feed`);
  }
  return [id, { winner: doc._rev, deleted, conflicts: doc._conflicts?.toSorted() ?? [], leaves }];
}

/**
 * @param {Record<string, any>} leaf
 * @returns {LeafContent}
 */
function getLeafContent({ _id, _rev, _deleted, _revisions, _attachments = {}, ...body }) {
  const attachments = Object.entries(_attachments).map(([name, { content_type, data }]) => [
    name,
    { content_type, bytes: data },
  ]);
  return {
    deleted: Boolean(_deleted),
    revisions: _revisions,
    body: toCanonicalJson(body),
    attachments: Object.fromEntries(attachments),
  };
}

/**
 * @param {Document<LeafContent>} doc
 * @returns {Promise<DocumentSnapshot>}
 */
async function hashLeaves(doc) {
  /** @type {DocumentSnapshot['leaves']} */
  const leaves = {};
  for (const [rev, leaf] of Object.entries(doc.leaves)) {
    leaves[rev] = leaf && {
      body: await hash([leaf.deleted, leaf.revisions, leaf.body]),
      attachments: await hash(leaf.attachments),
    };
  }
  return { ...doc, leaves };
}

/**
 * Serializes with sorted keys, because not every adapter preserves the order of fields.
 *
 * @param {unknown} root
 */
export function toCanonicalJson(root) {
  return JSON.stringify(root, (_key, value) => {
    if (value === null || typeof value !== 'object' || Array.isArray(value)) return value;
    // Use an array of entries, because an object always puts integer-like keys first.
    const keys = Object.keys(value).sort();
    return { entries: keys.map((key) => [key, value[key]]) };
  });
}

/** @param {object} value */
async function hash(value) {
  const text = toCanonicalJson(value);
  // Pages served over plain HTTP from another machine have no `crypto.subtle`.
  if (!crypto.subtle) return text;
  const digest = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(text));
  const bytes = new Uint8Array(digest).subarray(0, 16);
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

// Replaces attachments that the server already has with stubs, so that they are not uploaded again.
//
// CouchDB ignores the digest of a stub. Each replica takes the nearest ancestor whose body it stores
// (`make_first_doc_on_disk` in couch_db), and copies the attachment with the same name and `revpos`
// (`merge_stubs` in couch_att). If there is none, the whole request fails with 412. PouchDB can give
// different data the same name and `revpos`, so every ancestor that a replica may take is checked:
//
// - The base is the server's leaf from which the revision descends. The server reports its digests.
// - Newer ancestors may reach the server before the upload does. The source reports their digests.
// - Older ancestors are left out of the uploaded history. A replica that has the base joins the two
//   histories. One that lags or was restored finds no ancestor, and rejects the stub.
import { computeDigest } from '../platform/md5.js';
import { docsOf, parseBulkGetResults } from '../protocol/bulk-get.js';
import { attachmentsOf, historyOf, isCompressibleType } from '../protocol/revisions.js';
import type { Attachment, Doc } from '../protocol/types.js';
import type { Server, WriteRequest } from './transfer.js';
import { binaryByteLengthOf, isBinary, isCopyable } from './upload-encoding.js';

const OPERATION = 'Looking up attachments';

/** Up to this total size, uploading a document's attachments takes about as long as the lookup. */
const LOOKUP_THRESHOLD_BYTES = 64 * 1024;

/** The upload waits for the lookup, and can do without it. */
const LOOKUP_TIMEOUT_MS = 3_000;

/** How long attachments are uploaded without a lookup after one has failed. */
const LOOKUP_PAUSE_MS = 60_000;

/**
 * Copies the documents of which the server has attachments, with stubs in their place. It sends at
 * most one request, and never rejects: after a failure, the remaining documents get no copy.
 *
 * A copy must not share a request with a full history of its document, which would connect it to
 * the older ancestors.
 *
 * @returns The originals by their copies.
 */
export async function copyWithStubs(
  docs: Doc[],
  target: Server,
  request: WriteRequest,
): Promise<Map<Doc, Doc>> {
  const originals = new Map<Doc, Doc>();
  // The app's `fetch` only knows PouchDB's uploads, in which every attachment has data.
  if (target.transport.mayTransformBodies) return originals;
  if (target.capabilities.isDisabled('attachmentLookup')) return originals;
  try {
    const candidates = await selectCandidates(docs, request);
    if (candidates.length === 0 || !(await target.isCouchDB())) return originals;
    if (request.signal.aborted) return originals;
    const leaves = await fetchLeaves(candidates, target);
    for (const doc of candidates) {
      const base = leaves.find((leaf) => isBaseOf(doc, leaf));
      const copy = base && (await copyOntoBase(doc, base, request));
      if (copy) originals.set(copy, doc);
    }
  } catch (error) {
    target.log.debug(`${OPERATION} failed; uploading their data`, error);
    if (!request.signal.aborted) target.capabilities.disable('attachmentLookup', LOOKUP_PAUSE_MS);
  }
  return originals;
}

/** Returns the documents that may share enough data with their parents to be worth a lookup. */
async function selectCandidates(docs: Doc[], { readAncestor }: WriteRequest): Promise<Doc[]> {
  const candidates: Doc[] = [];
  for (const doc of docs) {
    const attachments = attachmentsOf(doc);
    if (!isCopyable(doc) || !isWorthLookup(doc, attachments)) continue;
    const [, parentRev] = historyOf(doc);
    if (!parentRev) continue;
    const parent = await readAncestor?.({ id: doc._id, rev: parentRev });
    if (!parent || isWorthLookup(doc, sharedWith(parent, attachments))) candidates.push(doc);
  }
  return candidates;
}

/** The lookup downloads the document, and cannot match attachments that are stored gzipped. */
function isWorthLookup(doc: Doc, attachments: [string, Attachment][]): boolean {
  const comparable = attachments.filter(
    ([, { content_type }]) => !isCompressibleType(content_type),
  );
  const savedBytes = binaryByteLengthOf(comparable);
  if (savedBytes <= LOOKUP_THRESHOLD_BYTES) return false;
  return savedBytes > JSON.stringify({ ...doc, _attachments: undefined }).length;
}

/** Returns the attachments that `ancestor` has with the same name, digest and content type. */
function sharedWith(ancestor: Doc, attachments: [string, Attachment][]): [string, Attachment][] {
  return attachments.filter(([name, { digest, content_type }]) => {
    const other = ancestor._attachments?.[name];
    return other?.digest === digest && other?.content_type === content_type;
  });
}

/** For an entry without `rev`, `_bulk_get` only returns leaves. */
async function fetchLeaves(docs: Doc[], target: Server): Promise<Doc[]> {
  const ids = new Set(docs.map(({ _id }) => _id));
  const body = JSON.stringify({ docs: Array.from(ids, (id) => ({ id })) });
  const response = await target.postJson('_bulk_get?revs=true&att_encoding_info=true', body, {
    operation: OPERATION,
    isOptional: true,
    timeoutMs: LOOKUP_TIMEOUT_MS,
  });
  return parseBulkGetResults(response).flatMap((result) => docsOf(result.docs));
}

/** Whether `leaf` is an ancestor of `doc`, and has the part of its history that a copy leaves out. */
function isBaseOf(doc: Doc, leaf: Doc): boolean {
  if (leaf._id !== doc._id) return false;
  const history = historyOf(doc);
  const leafHistory = historyOf(leaf);
  const distance = history.indexOf(leaf._rev);
  return distance > 0 && history.slice(distance).every((rev, index) => rev === leafHistory[index]);
}

/** Returns `undefined` if no attachment is known to be the same in all revisions since `base`. */
async function copyOntoBase(
  doc: Doc,
  base: Doc,
  { readAncestor, signal }: WriteRequest,
): Promise<Doc | undefined> {
  const history = historyOf(doc);
  const distance = history.indexOf(base._rev);
  let stubs = await findMatchingStubs(doc, base);
  for (const rev of history.slice(1, distance)) {
    if (stubs.length === 0 || signal.aborted) return undefined;
    const ancestor = await readAncestor?.({ id: doc._id, rev });
    stubs = ancestor ? sharedWith(ancestor, stubs) : [];
  }
  if (stubs.length === 0 || !doc._revisions) return undefined;
  const { start, ids } = doc._revisions;
  return {
    ...doc,
    _revisions: { start, ids: ids.slice(0, distance + 1) },
    _attachments: { ...doc._attachments, ...Object.fromEntries(stubs) },
  };
}

/**
 * Returns the stubs of `base` that describe the data in `doc`. That data is hashed, because a
 * wrapper may have changed it without changing its `digest`.
 */
async function findMatchingStubs(doc: Doc, base: Doc): Promise<[string, Attachment][]> {
  const stubs: [string, Attachment][] = [];
  for (const [name, stub] of attachmentsOf(base)) {
    const { data, content_type } = doc._attachments?.[name] ?? {};
    // With an encoding, the digest is that of the compressed bytes.
    if (!isBinary(data) || stub.encoding || stub.content_type !== content_type) continue;
    if (stub.digest === (await computeDigest(data))) stubs.push([name, stub]);
  }
  return stubs;
}

// Replaces attachments that the server already has with stubs, so that they are not uploaded again.
//
// CouchDB ignores the digest of a stub. Each replica takes the nearest ancestor whose body it stores
// (`make_first_doc_on_disk` in couch_db), and copies the attachment with the same name and `revpos`
// (`merge_stubs` in couch_att). If there is none, the whole request fails with 412. From CouchDB
// 3.5.4 on, the status is 201, and each document of that shard gets a `missing_stub` row, even one
// without stubs. PouchDB can give different data the same name and `revpos`, so every ancestor that
// a replica may take is checked:
//
// - The base is the server's leaf from which the revision descends. The server reports its digests.
// - Newer ancestors may reach the server before the upload does. The source reports their digests.
// - Older ancestors are left out of the uploaded history. A replica that has the base joins the two
//   histories. One that was restored finds no ancestor, and rejects the stub.
// - In a cluster, a replica can miss the base, and still learn its history from a conflict. There,
//   the source must also show that no older ancestor has other data under the same name.
import { computeDigest } from '../../../platform/md5.ts';
import { docsOf, parseBulkGetResults } from '../../../protocol/bulk-get-results.ts';
import { attachmentsOf, historyOf, isCompressibleType } from '../../../protocol/revisions.ts';
import type { Attachment, Doc, LackingFiles, RevisionRef } from '../../../protocol/types.ts';
import { toLackingFiles, totalStubBytes } from '../../common/attachments.ts';
import type { Server } from '../server/server.ts';
import { binaryByteLengthOf, isBinary, isCopyable } from './upload-encoding.ts';

const OPERATION = 'Looking up attachments';

/** Up to this total size, uploading a document's attachments takes about as long as the lookup. */
const LOOKUP_THRESHOLD_BYTES = 64 * 1024;

/** The upload waits for the lookup, and can do without it. */
const LOOKUP_TIMEOUT_MS = 3_000;

/** How long attachments are uploaded without a lookup after one has failed. */
const LOOKUP_PAUSE_MS = 60_000;

/** Reading a longer history from the source may take longer than uploading the data. */
const MAX_CHECKED_REVISIONS = 100;

/** What it takes to find out which attachments the server has. */
export interface LookupRequest {
  /** If their data is not read yet, the result predicts what an upload would leave out. */
  docs: Doc[];
  /** Reads a revision from the source, with stubs. Returns `undefined` if its content is unknown. */
  readAncestor: (revision: RevisionRef) => Promise<Doc | undefined>;
  signal: AbortSignal;
}

type NamedAttachment = [name: string, attachment: Attachment];

/**
 * Copies the documents of which the server has attachments, with stubs in their place. It sends at
 * most one request, and never rejects: after a failure, the remaining documents get no copy.
 * @returns The copies by their originals.
 */
export async function copyWithStubs(
  target: Server,
  request: LookupRequest,
): Promise<Map<Doc, Doc>> {
  const { docs } = request;
  const copies = new Map<Doc, Doc>();
  // The app's `fetch` only knows PouchDB's uploads, in which every attachment has data.
  if (target.transport.mayTransformBodies) return copies;
  if (target.capabilities.isDisabled('attachmentLookup')) return copies;
  try {
    const candidates = await selectCandidates(docs, target, request);
    if (candidates.size === 0 || !(await target.isCouchDB())) return copies;
    if (request.signal.aborted) return copies;
    const leaves = await fetchLeaves(
      Array.from(candidates.keys(), ({ _id }) => _id),
      target,
    );
    for (const [doc, attachments] of candidates) {
      const base = leaves.find((leaf) => isBaseOf(doc, leaf));
      if (!base) continue;
      const stubs = await findMatchingStubs(attachments, base);
      const copy = await copyOntoBase(doc, { rev: base._rev, stubs }, request);
      if (copy) copies.set(doc, copy);
    }
  } catch (error) {
    target.log.debug(`${OPERATION} failed; uploading their data`, error);
    if (!request.signal.aborted) target.capabilities.disable('attachmentLookup', LOOKUP_PAUSE_MS);
  }
  for (const doc of docs) if (!copies.has(doc)) removeCopies(copies, doc._id);
  return copies;
}

/**
 * Removes the copies of all leaves of a document. Once one is sent with its full history, that could
 * connect the others to the older ancestors.
 */
export function removeCopies(copies: Map<Doc, Doc>, id: string): void {
  for (const original of copies.keys()) if (original._id === id) copies.delete(original);
}

/** Returns the documents that are worth a lookup, with the attachments that may become stubs. */
async function selectCandidates(
  docs: Doc[],
  target: Server,
  request: LookupRequest,
): Promise<Map<Doc, NamedAttachment[]>> {
  const candidates = new Map<Doc, NamedAttachment[]>();
  for (const doc of docs) {
    const [, parentRev] = historyOf(doc);
    if (!parentRev || !isCopyable(doc) || !isWorthLookup(doc, attachmentsOf(doc))) continue;
    const parent = await request.readAncestor({ id: doc._id, rev: parentRev });
    const inherited = parent ? sharedWith(parent, attachmentsOf(doc)) : attachmentsOf(doc);
    if (!isWorthLookup(doc, inherited)) continue;
    const hasOneReplica = (await target.optionalInfo())?.cluster?.n === 1;
    const attachments = hasOneReplica ? inherited : await neverReplaced(doc, inherited, request);
    if (isWorthLookup(doc, attachments)) candidates.set(doc, attachments);
  }
  return candidates;
}

/** Returns the attachments whose names are known to have no other data in any ancestor of `doc`. */
async function neverReplaced(
  doc: Doc,
  attachments: NamedAttachment[],
  { readAncestor, signal }: LookupRequest,
): Promise<NamedAttachment[]> {
  const history = historyOf(doc);
  const isStemmed = history.length !== doc._revisions?.start;
  if (isStemmed || history.length > MAX_CHECKED_REVISIONS) return [];
  let remaining = attachments;
  // The oldest ancestors are the most likely to be compacted, which ends the search.
  for (const rev of history.slice(1).reverse()) {
    const ancestor = await readAncestor({ id: doc._id, rev });
    if (!ancestor || signal.aborted) return [];
    const addedLater = remaining.filter(([name]) => !ancestor._attachments?.[name]);
    remaining = [...sharedWith(ancestor, remaining), ...addedLater];
  }
  return remaining;
}

/** The lookup downloads the document, and cannot match attachments that are stored gzipped. */
function isWorthLookup(doc: Doc, attachments: NamedAttachment[]): boolean {
  const comparable = attachments.filter(
    ([, { content_type }]) => !isCompressibleType(content_type),
  );
  const savedBytes = Math.max(binaryByteLengthOf(comparable), totalStubBytes(comparable));
  if (savedBytes <= LOOKUP_THRESHOLD_BYTES) return false;
  return savedBytes > JSON.stringify({ ...doc, _attachments: undefined }).length;
}

/** Returns the attachments that `ancestor` has with the same name, digest and content type. */
function sharedWith(ancestor: Doc, attachments: NamedAttachment[]): NamedAttachment[] {
  return attachments.filter(([name, { digest, content_type }]) => {
    const other = ancestor._attachments?.[name];
    return other?.digest === digest && other?.content_type === content_type;
  });
}

/** For an entry without `rev`, `_bulk_get` only returns leaves. */
export async function fetchLeaves(ids: string[], target: Server): Promise<Doc[]> {
  const entries = Array.from(new Set(ids), (id) => ({ id }));
  const response = await target.lookUp('uploadBases', entries, {
    operation: OPERATION,
    timeoutMs: LOOKUP_TIMEOUT_MS,
  });
  const context = { operation: OPERATION, url: target.baseUrl };
  return parseBulkGetResults(response, context).flatMap((result) => docsOf(result.docs));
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
  base: { rev: string; stubs: NamedAttachment[] },
  { readAncestor, signal }: LookupRequest,
): Promise<Doc | undefined> {
  const history = historyOf(doc);
  const distance = history.indexOf(base.rev);
  if (distance > MAX_CHECKED_REVISIONS) return undefined;
  let { stubs } = base;
  for (const rev of history.slice(1, distance)) {
    if (stubs.length === 0 || signal.aborted) return undefined;
    const ancestor = await readAncestor({ id: doc._id, rev });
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
 * Returns the stubs of `base` that describe the data of `attachments`. That data is hashed, because
 * a wrapper may have changed it without changing its `digest`.
 */
async function findMatchingStubs(
  attachments: NamedAttachment[],
  base: Doc,
): Promise<NamedAttachment[]> {
  const stubs: NamedAttachment[] = [];
  for (const [name, { data, digest, content_type }] of attachments) {
    const stub = base._attachments?.[name];
    // With an encoding, the digest is that of the compressed bytes.
    if (!stub || stub.encoding || stub.content_type !== content_type) continue;
    const isEqual = isBinary(data)
      ? stub.digest === (await computeDigest(data))
      : data === undefined && stub.digest === digest;
    if (isEqual) stubs.push([name, stub]);
  }
  return stubs;
}

/**
 * Predicts which uploads would have large files, for the `filesLast` option. Attachments that the
 * server already has do not count. It sends at most one request, and never rejects.
 */
export async function findLargeUploads(
  target: Server,
  request: LookupRequest,
): Promise<LackingFiles[]> {
  const candidates = request.docs.filter(
    (doc) => doc._attachments && toLackingFiles(doc, attachmentsOf(doc)).isLarge,
  );
  const copies = await copyWithStubs(target, { ...request, docs: candidates });
  const uploads = candidates.map((doc) => {
    const sent = copies.get(doc) ?? doc;
    const stubs = attachmentsOf(doc).filter(([name, stub]) => sent._attachments?.[name] === stub);
    return toLackingFiles(doc, stubs);
  });
  return uploads.filter(({ isLarge }) => isLarge);
}

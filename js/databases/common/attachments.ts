// What both routes do with attachments: measure their stubs, take their data from the target, and
// put back data that a local database has lost.
import { isMissingRevision } from '../../core/errors.ts';
import { type BinaryData, byteLengthOf, readBytes } from '../../platform/binary.ts';
import { computeDigest } from '../../platform/md5.ts';
import {
  findLostAttachments,
  findUnreadableAttachments,
  restoreAttachment,
} from '../../pouchdb-internals/adapters/attachment-storage.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import { isDesignDocId } from '../../protocol/paths.ts';
import { attachmentsOf, historyOf, revisionOf } from '../../protocol/revisions.ts';
import type { Attachment, Doc, LackingFiles } from '../../protocol/types.ts';
import type { Database } from '../database.ts';

/** Smaller attachments delay the documents behind them by about a second on a phone's uplink. */
export const MIN_LARGE_BYTES = 256 * 1024;

/** Enough for the first tag of a page, with some white space before it. */
const SNIFFED_BYTES = 100;

/** Returns the size that the stubs declare, in bytes. */
export function totalStubBytes(stubs: [string, Attachment][]): number {
  return stubs.reduce((sum, [, { length }]) => sum + (Number(length) || 0), 0);
}

/** Replaces a stub with its data, as PouchDB's `getDocs` does. */
export function setAttachmentData(attachment: Attachment, data: BinaryData | string): void {
  delete attachment.stub;
  delete attachment.length;
  attachment.data = data;
}

/**
 * Reads an attachment of this exact revision. Without `rev`, PouchDB would read it from the winning
 * revision.
 */
export function readAttachment(db: PouchInstance, doc: Doc, name: string): Promise<BinaryData> {
  return db.getAttachment(doc._id, name, { rev: doc._rev });
}

/**
 * Describes the attachments that a revision has to transfer, for the progress and for `filesLast`.
 * The result does not refer to the document, so keeping it takes little memory.
 */
export function toLackingFiles(doc: Doc, stubs: [string, Attachment][]): LackingFiles {
  return {
    revision: revisionOf(doc),
    history: [doc._rev, ...historyOf(doc)],
    files: stubs.map((entry) => ({ digest: entry[1].digest, bytes: totalStubBytes([entry]) })),
    isLarge: !isDesignDocId(doc._id) && totalStubBytes(stubs) >= MIN_LARGE_BYTES,
  };
}

/** Recognizes a page that a captive portal or a proxy has returned in place of an attachment. */
export async function startsAsHtml(data: BinaryData): Promise<boolean> {
  const start = await readBytes(data.slice(0, Math.min(SNIFFED_BYTES, byteLengthOf(data))));
  const text = Array.from(start, (byte) => String.fromCharCode(byte)).join('');
  return /^\s*<(?:!doctype )?html/i.test(text);
}

/** Returns the attachments of `docs` that must not be read with `getAttachment`. Never rejects. */
export async function findUnreadable(database: Database, docs: Doc[]): Promise<Attachment[]> {
  // The app's replacement may store the data elsewhere.
  if (!database.isUnmodified('getAttachment')) return [];
  const unreadable = await findUnreadableAttachments(database.pouch, docs).catch(
    database.log.ignoreFailureOf('Looking for lost attachments'),
  );
  return unreadable ?? [];
}

/** Returns `undefined` if the data has to be downloaded after all. */
export type ReadFromTarget = () => Promise<BinaryData | undefined>;

/**
 * Finds the stubs that the target's winning revision has with the same name, so that their data need
 * not be downloaded. Never rejects.
 *
 * The data is written again, as in PouchDB: with a stub, `change` events would lack it, and a
 * compaction could delete it. `atts_since` cannot replace the comparison of digests, because it
 * misses conflicts, and PouchDB raises the `revpos` of unchanged attachments.
 */
export async function findReusable(
  target: Database,
  id: string,
  stubs: [string, Attachment][],
): Promise<Map<Attachment, ReadFromTarget>> {
  const reusable = new Map<Attachment, ReadFromTarget>();
  const winner = await readWinner(target, id);
  if (!winner) return reusable;
  for (const [name, stub] of stubs) {
    // Only the digest shows that the bytes are equal. PouchDB keeps `revpos` after a rename.
    const isEqual = Boolean(stub.digest) && winner._attachments?.[name]?.digest === stub.digest;
    if (isEqual) reusable.set(stub, () => tryToRead(target, winner, name));
  }
  return reusable;
}

async function tryToRead(
  target: Database,
  doc: Doc,
  name: string,
): Promise<BinaryData | undefined> {
  const unreadable = await findUnreadable(target, [doc]);
  if (unreadable.some((attachment) => attachment === doc._attachments?.[name])) return undefined;
  return readAttachment(target.pouch, doc, name).catch(
    target.log.ignoreFailureOf('Reading a local attachment'),
  );
}

async function readWinner(target: Database, id: string): Promise<Doc | undefined> {
  try {
    return await target.pouch.get(id);
  } catch (error) {
    if (!isMissingRevision(error)) target.log.debug('Reading a local document failed', error);
    return undefined;
  }
}

/**
 * Restores the lost data of the stored revisions that have the same IDs as `docs`.
 * pouchdb-internals/adapters/attachment-storage.ts explains how it gets lost.
 *
 * @param complete - Replaces the stubs of one revision with data from the source, if it can.
 * @returns Whether any data was restored.
 * @throws if the source is down, or the target cannot be written.
 */
export async function restoreAttachments(
  target: Database,
  docs: Doc[],
  complete: (doc: Doc) => Promise<Doc | undefined>,
): Promise<boolean> {
  const ids = new Set(docs.map(({ _id }) => _id));
  let hasRestored = false;
  // One revision at a time, so that little data is in memory.
  for (const revision of await findLostAttachments(target.pouch, Array.from(ids))) {
    const completed = await complete(revision);
    if (!completed) continue;
    for (const [name, { data }] of attachmentsOf(completed)) {
      if (data === undefined || typeof data === 'string') continue;
      const digest = await computeDigest(data);
      if (!(await restoreAttachment(target.pouch, revision._id, { data, digest }))) continue;
      target.log.warn(`Restored the lost attachment ${JSON.stringify(name)} of ${revision._id}`);
      hasRestored = true;
    }
  }
  return hasRestored;
}

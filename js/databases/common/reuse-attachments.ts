// Takes attachment data from the target, so that it need not be downloaded.
//
// The data is written again, as in PouchDB: with a stub, `change` events would lack it, and a
// compaction could delete it. `atts_since` cannot replace the comparison of digests, because it
// misses conflicts, and PouchDB raises the `revpos` of unchanged attachments.
import { isMissingRevision } from '../../core/errors.js';
import type { BinaryData } from '../../platform/binary.js';
import type { Attachment, Doc } from '../../protocol/types.js';
import type { Database } from '../database.js';
import { readAttachment } from './attachment-stubs.js';

/** Returns `undefined` if the data has to be downloaded after all. */
export type ReadFromTarget = () => Promise<BinaryData | undefined>;

/** Finds the stubs that the target's winning revision has with the same name. Never rejects. */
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
  const unreadable = await target.findUnreadableAttachments([doc]);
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

// Takes attachment data from the target, so that it need not be downloaded.
import type { Database } from '../../database/database.js';
import { isMissingRevision } from '../../errors.js';
import type { Attachment, Doc } from '../../protocol/types.js';
import { setAttachmentData, tryToReuse } from './stubs.js';

/**
 * Completes in place the stubs that the target's winning revision has with the same name.
 *
 * @returns The remaining stubs. Never rejects.
 */
export async function reuseFromTarget(
  target: Database,
  id: string,
  stubs: [string, Attachment][],
): Promise<[string, Attachment][]> {
  const winner = await readWinner(target, id);
  if (!winner) return stubs;
  const remaining: [string, Attachment][] = [];
  for (const [name, stub] of stubs) {
    // Only the digest shows that the bytes are equal. PouchDB keeps `revpos` after a rename.
    const isEqual = Boolean(stub.digest) && winner._attachments?.[name]?.digest === stub.digest;
    const data = isEqual ? await tryToReuse(target, winner, name) : undefined;
    if (data) setAttachmentData(stub, data);
    else remaining.push([name, stub]);
  }
  return remaining;
}

async function readWinner(target: Database, id: string): Promise<Doc | undefined> {
  try {
    return await target.pouch.get(id);
  } catch (error) {
    if (!isMissingRevision(error)) target.log.debug('Reading a local document failed', error);
    return undefined;
  }
}

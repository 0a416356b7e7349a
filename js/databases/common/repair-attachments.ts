// Fetches attachment data that a local database has lost, and puts it back.
// pouchdb-internals/adapters/attachment-storage.ts explains how it gets lost.
import { computeDigest } from '../../platform/md5.js';
import {
  findLostAttachments,
  restoreAttachment,
} from '../../pouchdb-internals/adapters/attachment-storage.js';
import { attachmentsOf } from '../../protocol/revisions.js';
import type { Doc } from '../../protocol/types.js';
import type { Database } from '../database.js';

/**
 * Restores the lost data of the stored revisions that have the same IDs as `docs`.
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

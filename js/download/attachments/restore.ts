// Fetches attachment data that a local database has lost, and puts it back.
// pouchdb/attachment-storage.ts explains how it gets lost.
import type { Database } from '../../database/database.js';
import { findLostAttachments, restoreAttachment } from '../../pouchdb/attachment-storage.js';
import { attachmentsOf } from '../../protocol/revisions.js';
import type { Doc } from '../../protocol/types.js';
import { fetchAttachmentsIndividually, type IndividualFetchOptions } from './fetch-individually.js';
import { computeDigest } from './integrity.js';

/**
 * Restores the lost attachments of all stored revisions of `docs`, as far as the source has them.
 *
 * @returns Whether any were restored.
 * @throws if the source is down, or the target cannot be written.
 */
export async function restoreLostAttachments(
  target: Database,
  docs: Doc[],
  options: Pick<IndividualFetchOptions, 'source' | 'scheduler' | 'stats'>,
): Promise<boolean> {
  const ids = new Set(docs.map(({ _id }) => _id));
  const fetchOptions = { ...options, reuseFrom: undefined, bulkDownloader: undefined };
  let hasRestored = false;
  // One revision at a time, so that little data is in memory.
  for (const revision of await findLostAttachments(target.pouch, Array.from(ids))) {
    const { complete } = await fetchAttachmentsIndividually([revision], fetchOptions);
    for (const [name, { data }] of complete.flatMap(attachmentsOf)) {
      if (data === undefined || typeof data === 'string') continue;
      const digest = await computeDigest(data);
      if (!(await restoreAttachment(target.pouch, revision._id, { data, digest }))) continue;
      target.log.warn(`Restored the lost attachment ${JSON.stringify(name)} of ${revision._id}`);
      hasRestored = true;
    }
  }
  return hasRestored;
}

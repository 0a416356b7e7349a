// Fetches attachment data that a local database has lost, and puts it back.
// pouchdb/attachment-storage.ts explains how it gets lost.
import type { Database } from '../../database/database.js';
import { revisionError } from '../../errors.js';
import { findLostAttachments, restoreAttachment } from '../../pouchdb/attachment-storage.js';
import { attachmentsOf, revisionOf } from '../../protocol/revisions.js';
import type { Doc } from '../../protocol/types.js';
import type { AttachmentCompleter } from './completer.js';
import { computeDigest } from './integrity.js';

/**
 * Downloads the data of stubs for which the target has rejected `docs`. These are stubs in `docs`,
 * or in other revisions of the same documents that the target has stored.
 *
 * @returns Whether there were any.
 * @throws if the source cannot provide the data for `docs`, or the target cannot be written.
 */
export async function restoreAttachments(
  target: Database,
  docs: Doc[],
  completer: AttachmentCompleter,
): Promise<boolean> {
  const docsWithStubs = docs.map(withOnlyStubs).filter((doc) => attachmentsOf(doc).length > 0);
  if (docsWithStubs.length === 0) return restoreStoredRevisions(target, docs, completer);
  const { missing, failed } = await completer.readFromSource(docsWithStubs);
  const [failure] = [...failed, ...missing.map((doc) => ({ doc, error: 'it is missing' }))];
  if (failure) throw revisionError(revisionOf(failure.doc), failure.error, 'fast_sync_attachment');
  return true;
}

/** The copy shares the stubs with `doc`, so completing one completes both. */
function withOnlyStubs(doc: Doc): Doc {
  const stubs = attachmentsOf(doc).filter(([, { data }]) => data === undefined);
  return { ...doc, _attachments: Object.fromEntries(stubs) };
}

async function restoreStoredRevisions(
  target: Database,
  docs: Doc[],
  completer: AttachmentCompleter,
): Promise<boolean> {
  const ids = new Set(docs.map(({ _id }) => _id));
  let hasRestored = false;
  // One revision at a time, so that little data is in memory.
  for (const revision of await findLostAttachments(target.pouch, Array.from(ids))) {
    const { complete } = await completer.readFromSource([revision]);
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

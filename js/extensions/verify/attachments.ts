// Finds revisions that the server has too, but with other attachments.
//
// PouchDB derives a revision from the document's JSON, in which every `Blob` is `{}`. So two devices
// that attach different photos under one name get the same revision, and only the first is uploaded.
import { BUILTIN_BATCH_SIZE } from '../../core/options.ts';
import { findUnreadable, readAttachment } from '../../databases/common/attachments.ts';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { decodeBase64 } from '../../platform/binary.ts';
import { computeDigest } from '../../platform/md5.ts';
import { docsOf } from '../../protocol/bulk-get-results.ts';
import { attachmentsOf, descendsFrom, revisionOf } from '../../protocol/revisions.ts';
import type { Doc, RevisionRef } from '../../protocol/types.ts';
import { failedIdOf, fetchDocuments } from '../../transfer/transfer.ts';
import type { TransferContext } from '../../transfer/types.ts';
import { MissingRevisionError } from '../../transfer/undelivered.ts';
import { isString } from '../../util/guards.ts';
import { groupBy } from '../../util/lists.ts';

/**
 * Returns the IDs of the documents with an attachment that the server cannot deliver.
 *
 * @param context - That of a pull, which reads through the app's wrappers. It only
 *   downloads an attachment if the local database has none with the same digest.
 * @param leaves - Local leaves whose revisions the server has.
 */
export async function findDifferentAttachments(
  local: LocalDatabase,
  context: TransferContext,
  leaves: RevisionRef[],
  signal: AbortSignal,
): Promise<string[]> {
  const ids: string[] = [];
  for (let start = 0; start < leaves.length; start += BUILTIN_BATCH_SIZE) {
    const results = await local.readRevisions(leaves.slice(start, start + BUILTIN_BATCH_SIZE));
    const docs = results.flatMap((result) => docsOf(result.docs)).filter(hasAttachments);
    if (docs.length === 0) continue;
    const docsById = groupBy(docs, ({ _id }) => _id);
    const check = async (copies: Doc[]) => {
      for (const copy of copies) {
        const originals = docsById.get(copy._id)?.filter(({ _rev }) => descendsFrom(copy, _rev));
        for (const doc of originals ?? [])
          if (!(await hasAllAttachments(copy, doc, local))) ids.push(doc._id);
      }
    };
    // A download ends at the first document that fails, so the next one starts behind it.
    for (let rest = docs.map(revisionOf); rest.length > 0;) {
      const revisions = rest;
      rest = [];
      await fetchDocuments(context, revisions, check, { signal }).catch((error: unknown) => {
        const failedId = failedIdOf(error);
        const position = revisions.findIndex(({ id }) => id === failedId);
        if (failedId === undefined || position === -1) throw error;
        // A revision that is missing was replaced by a later edit.
        if (!(error instanceof MissingRevisionError)) ids.push(failedId);
        rest = revisions.slice(position).filter(({ id }) => id !== failedId);
      });
    }
  }
  return ids;
}

function hasAttachments(doc: Doc): boolean {
  return attachmentsOf(doc).length > 0;
}

/**
 * @param copy - The server's revision, or a descendant in its place. That may have dropped an
 *   attachment on purpose, but if it has replaced one, nothing shows that the server ever had it.
 */
async function hasAllAttachments(copy: Doc, doc: Doc, local: LocalDatabase): Promise<boolean> {
  for (const [name, stub] of attachmentsOf(doc)) {
    const { digest, data } = copy._attachments?.[name] ?? {};
    if (digest !== undefined && digest === stub.digest) continue;
    // Only the server has this one.
    if ((await findUnreadable(local, [doc])).includes(stub)) continue;
    if (data === undefined && copy._rev !== doc._rev) continue;
    if (data === undefined) return false;
    // Either digest may be that of compressed or encrypted bytes.
    const ownDigest = await computeDigest(await readAttachment(local.pouch, doc, name));
    if (ownDigest !== (await computeDigest(isString(data) ? decodeBase64(data) : data)))
      return false;
  }
  return true;
}

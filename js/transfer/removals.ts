// Finds the edits that take a file away from the target. The app may have moved it to another
// document, so like deletions, they must not arrive without that one.

import { isDesignDocId } from '../protocol/paths.ts';
import { attachmentsOf, generationOf, isCompressibleType } from '../protocol/revisions.ts';
import type { Attachment, Doc } from '../protocol/types.ts';
import { groupBy } from '../util/lists.ts';
import type { TransferContext } from './types.ts';

type NamedAttachment = [name: string, attachment: Attachment];

/** What an edit does to the attachments that the target has. `unknown` if it cannot be read. */
export type Removal = 'removes' | 'replaces' | 'unknown';

/** Returns the documents that drop an attachment, by their IDs. Never rejects. */
export async function findRemovals(
  docs: Doc[],
  { target, log }: TransferContext,
): Promise<Map<string, Removal>> {
  const isEdit = ({ _id, _rev }: Doc) => generationOf(_rev) > 1 && !isDesignDocId(_id);
  const ids = Array.from(new Set(docs.filter(isEdit).map(({ _id }) => _id)));
  const onError = log.ignoreFailureOf('Looking up attachments');
  const current = ids.length > 0 ? await target.readCurrent?.(ids).catch(onError) : [];
  if (!current) return new Map(ids.map((id) => [id, 'unknown']));

  const leavesById = groupBy(docs, ({ _id }) => _id);
  const removals = new Map<string, Removal>();
  for (const doc of current) {
    const before = attachmentsOf(doc);
    const after = leavesById.get(doc._id)?.flatMap(attachmentsOf) ?? [];
    if (!hasAll(after, before))
      removals.set(doc._id, hasAll(before, after) ? 'removes' : 'replaces');
  }
  return removals;
}

function hasAll(attachments: NamedAttachment[], wanted: NamedAttachment[]): boolean {
  return wanted.every((file) => attachments.some((other) => isSameFile(file, other)));
}

/** CouchDB's digest of a compressible type differs from PouchDB's. */
function isSameFile([name, file]: NamedAttachment, [otherName, other]: NamedAttachment): boolean {
  if (file.digest === other.digest) return true;
  return name === otherName && isCompressibleType(file.content_type);
}

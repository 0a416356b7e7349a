// Decides which of the revisions that the server lacks are reported to the app. The others stay
// recorded as missing, because a watermark would otherwise claim that the server has them.
import pLimit from 'p-limit';
import { MAX_CONCURRENT_TREE_READS } from '../../databases/local/current-leaves.ts';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import type { RevisionRef } from '../../protocol/types.ts';
import type { LeavesById } from './leaf-snapshot.ts';
import type { UploadRecordStore } from './record-store.ts';

/**
 * Returns the revisions that are unsaved work. Two kinds are not, and would be pending for ever:
 *
 * - A design document that the server has denied. Every index is a design document, and CouchDB
 *   only accepts those from admins.
 * - A leaf without a local body.
 *
 * @param knownLeaves - These are not read again.
 */
export async function selectUnsaved(
  local: LocalDatabase,
  recordStore: UploadRecordStore,
  missing: RevisionRef[],
  knownLeaves?: LeavesById,
): Promise<RevisionRef[]> {
  if (missing.length === 0) return [];
  const records = await recordStore.read();
  const candidates = missing.filter((leaf) => !records.missing.find(leaf)?.isDeniedDesignDoc);
  const hasKnownBody = ({ id, rev }: RevisionRef) => knownLeaves?.get(id)?.get(rev);
  const unknown = candidates.filter((leaf) => hasKnownBody(leaf) === undefined);
  const lacksBody = await pLimit(MAX_CONCURRENT_TREE_READS).map(unknown, (leaf) =>
    local.isLeafWithoutBody(leaf),
  );
  const withoutBody = new Set(unknown.filter((_, index) => lacksBody[index]));
  return candidates.filter((leaf) => hasKnownBody(leaf) ?? !withoutBody.has(leaf));
}

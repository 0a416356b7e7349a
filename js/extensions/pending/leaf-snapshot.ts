// Reads the leaves of local documents. With an earlier snapshot, it only reads the revision trees of
// those that have changed since.
import pLimit from 'p-limit';
import { MAX_CONCURRENT_TREE_READS } from '../../databases/local/current-leaves.ts';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { readLocalDoc } from '../../databases/local/plugin-docs.ts';
import { findStableSeq, readAllChanges } from './read-changes.ts';

/** PouchDB's `purge` adds no change to the feed, but updates this document. */
export const PURGES_DOC_ID = '_local/purges';

/** For each document, whether each of its leaves has a body. */
export type LeavesById = ReadonlyMap<string, ReadonlyMap<string, boolean>>;

export interface LeafSnapshot {
  /** The local sequence before the reads. `undefined` if another tab may write at earlier ones. */
  seq: number | undefined;
  purgesRev: unknown;
  leavesById: LeavesById;
}

export async function takeLeafSnapshot(
  local: LocalDatabase,
  ids: string[],
  earlier: LeafSnapshot | undefined,
): Promise<LeafSnapshot> {
  const seq = await findStableSeq(local);
  const { _rev: purgesRev } = await readLocalDoc(local, PURGES_DOC_ID);
  const changedIds = new Set<string>();
  let reusable: LeavesById | undefined;
  if (seq !== undefined && earlier?.seq !== undefined && earlier.purgesRev === purgesRev) {
    // After many changes, the trees are less to read than the feed.
    if (seq - earlier.seq <= ids.length) reusable = earlier.leavesById;
    if (reusable && seq !== earlier.seq) {
      await readAllChanges(local, {}, earlier.seq, (changes) => {
        for (const { id } of changes) changedIds.add(id);
      });
    }
  }

  const leavesById = new Map<string, ReadonlyMap<string, boolean>>();
  const unknownIds = new Set<string>();
  for (const id of ids) {
    const leaves = changedIds.has(id) ? undefined : reusable?.get(id);
    if (leaves) leavesById.set(id, leaves);
    else unknownIds.add(id);
  }
  const read = async (id: string) => leavesById.set(id, await readLeaves(local, id));
  await pLimit(MAX_CONCURRENT_TREE_READS).map(Array.from(unknownIds), read);
  return { seq, purgesRev, leavesById };
}

async function readLeaves(local: LocalDatabase, id: string): Promise<Map<string, boolean>> {
  const tree = await local.readRevisionTree(id);
  const revs = Array.from(tree.keys()).filter((rev) => tree.get(rev)?.isLeaf);
  const leaves = new Map<string, boolean>();
  for (const rev of revs)
    leaves.set(rev, revs.length === 1 || !(await local.isLeafWithoutBody({ id, rev })));
  return leaves;
}

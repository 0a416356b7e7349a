// How CouchDB assigns documents to shards. Each shard stores one range of the CRC-32 values of
// the IDs (`mem3_hash` and `mem3_util:create_partition_map`), and has a sequence of its own.
import crc32 from 'crc-32/crc32.js';
import type { DatabaseInfo, RevisionRef } from './types.js';

const HASH_COUNT = 2 ** 32;

/** CouchDB's default is 2, and was 8 in version 2. Cloudant's is 16. */
const MAX_SHARD_COUNT = 16;

/** Splitting a shard halves its range. */
const MIN_SHARD_WIDTH = HASH_COUNT / MAX_SHARD_COUNT / 2;

/** Whether {@link selectNewestOfEachShard} applies to a database. It does without shards too. */
export function hasKnownShards({ cluster, props }: DatabaseInfo): boolean {
  // A partitioned database only hashes the start of an ID.
  return !props?.partitioned && (cluster?.q ?? 1) <= MAX_SHARD_COUNT;
}

/**
 * Returns the revisions of about 64 documents, among them the newest document of every shard,
 * wherever its range starts. A shard that has lost any of `revisions` has lost one of these too.
 *
 * @param revisions - From one response of the feed, in its order, because a later one may list writes
 *   from after a restore. A response lists each shard in the order of its writes, but may list one
 *   shard after the other, so its last rows would not do.
 */
export function selectNewestOfEachShard<Revision extends RevisionRef>(
  revisions: readonly Revision[],
): Revision[] {
  const selectedIds = new Set<string>();
  // The ranges without a selected document that a whole shard fits into.
  const gaps = [{ start: 0, end: HASH_COUNT }];
  for (const { id } of [...revisions].reverse()) {
    const hash = shardHashOf(id);
    const gap = gaps.find(({ start, end }) => start <= hash && hash < end);
    if (!gap) continue;
    selectedIds.add(id);
    const parts = [
      { ...gap, end: hash },
      { ...gap, start: hash + 1 },
    ];
    const wideParts = parts.filter(({ start, end }) => end - start >= MIN_SHARD_WIDTH);
    gaps.splice(gaps.indexOf(gap), 1, ...wideParts);
    if (gaps.length === 0) break;
  }
  // A row does not show which of its leaves is the newest.
  return revisions.filter(({ id }) => selectedIds.has(id));
}

/** Returns the unsigned CRC-32 of a document ID in UTF-8. */
export function shardHashOf(id: string): number {
  return crc32.str(id) >>> 0;
}

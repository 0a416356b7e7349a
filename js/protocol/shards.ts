// How CouchDB assigns documents to shards. Each shard stores an equal range of the CRC-32 values of
// the IDs (`mem3_hash` and `mem3_util:create_partition_map`), and has a sequence of its own.
import { encodeUtf8 } from '../platform/binary.js';
import type { DatabaseInfo } from './types.js';

/** The ranges of {@link hashRangeOf}. With the usual numbers of shards, none spans two of them. */
export const HASH_RANGE_COUNT = 64;

/** That of IEEE 802.3, with its bits reversed. */
const CRC_POLYNOMIAL = 0xedb88320;

/** Returns a number from 0 to `HASH_RANGE_COUNT - 1`. */
export function hashRangeOf(id: string): number {
  return Math.floor((crc32(id) / 2 ** 32) * HASH_RANGE_COUNT);
}

/** Whether the documents of one hash range always share a shard. That is true without shards too. */
export function hasAlignedShards({ cluster, props }: DatabaseInfo): boolean {
  // A partitioned database only hashes the start of an ID.
  return !props?.partitioned && HASH_RANGE_COUNT % (cluster?.q ?? 1) === 0;
}

function crc32(text: string): number {
  let crc = ~0;
  encodeUtf8(text).forEach((byte) => {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? CRC_POLYNOMIAL : 0);
  });
  return ~crc >>> 0;
}

// Update sequences in the style of a CouchDB cluster: opaque strings that encode one counter per
// shard. The numeric prefix is only the sum of the counters. It does not order the rows of a
// changes feed, and the same row can have a different prefix in another response.

import { createHash } from 'node:crypto';
import { badRequest } from './errors.mjs';

/**
 * One update counter per shard.
 *
 * @typedef {number[]} ShardSeqs
 */

/** The number of characters of the database's UUID that a sequence contains. */
const UUID_PREFIX_LENGTH = 8;

/**
 * Encodes shard counters as a sequence string.
 *
 * @param {string} databaseUuid
 * @param {ShardSeqs} shardSeqs
 */
export function encodeSeq(databaseUuid, shardSeqs) {
  const payload = JSON.stringify([databaseUuid.slice(0, UUID_PREFIX_LENGTH), shardSeqs]);
  // The suffix only makes the sequence as long and as opaque as a real one.
  const hash = createHash('sha1').update(payload).digest('base64url');
  const suffix = hash.slice(0, 20) + 'x'.repeat(40);
  const sum = shardSeqs.reduce((total, seq) => total + seq, 0);
  return `${sum}-g1AAA${Buffer.from(payload).toString('base64url')}.${suffix}`;
}

/**
 * Decodes a `since` parameter. A sequence from another database, such as a deleted one with the
 * same name, is treated as the start of the feed.
 *
 * @param {string} seq
 * @param {string} databaseUuid
 * @param {number} shardCount
 * @returns {ShardSeqs}
 * @throws 400 if the sequence is malformed.
 */
export function decodeSeq(seq, databaseUuid, shardCount) {
  const startOfFeed = new Array(shardCount).fill(0);
  if (seq === '0') return startOfFeed;
  const payload = /^"?(?:\d+-)?g1AAA([\w-]+)\.[\w-]+"?$/.exec(seq)?.[1] ?? '';
  try {
    const [uuidPrefix, shardSeqs] = JSON.parse(Buffer.from(payload, 'base64url').toString());
    const isSameDatabase =
      uuidPrefix === databaseUuid.slice(0, UUID_PREFIX_LENGTH) && shardSeqs.length === shardCount;
    return isSameDatabase ? shardSeqs : startOfFeed;
  } catch {
    throw badRequest("Malformed sequence supplied in 'since' parameter.");
  }
}

// The few things that can be read from an otherwise opaque sequence.
import { isArray, isNumber, isRecord, isString } from '../util/guards.ts';
import type { Seq } from './types.ts';

export function isSeq(value: unknown): value is Seq {
  return isString(value) || isNumber(value) || isRecord(value);
}

/**
 * Returns the number of a local sequence, or the numeric prefix of a server's sequence, or `NaN` if
 * there is none. In a cluster the prefix is the sum over all shards, so it orders sequences only
 * approximately.
 */
export function seqNumber(seq: Seq | undefined): number {
  const prefix = isArray(seq) ? seq[0] : seq;
  if (isNumber(prefix)) return prefix;
  return isString(prefix) ? parseInt(prefix, 10) : NaN;
}

/**
 * Whether a sequence has the format of CouchDB 2 and later: a number, and a compressed Erlang term in
 * base64 (`pack_seqs` in fabric_view_changes).
 */
export function isCouchDBSeq(seq: Seq): boolean {
  return isString(seq) && /^\d+-g1AAA/.test(seq);
}

/** Whether a value of the `since` option means "the current end of the feed". */
export function isRelativeSeq(seq: Seq | undefined): boolean {
  return seq === 'now' || seq === 'latest';
}

/** Formats a sequence for the `since` parameter, or for a log message. */
export function formatSeq(seq: Seq): string {
  return typeof seq === 'object' ? JSON.stringify(seq) : String(seq);
}

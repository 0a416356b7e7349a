// The format of checkpoint documents, as pouchdb-checkpointer writes them. The plugin and PouchDB's
// built-in replicator can continue from each other's checkpoints.
// See https://docs.couchdb.org/en/stable/replication/protocol.html#find-common-ancestry
import { getString, isArray, isRecord } from '../util/guards.ts';
import { seqNumber } from './sequences.ts';
import type { NewDoc, Seq } from './types.ts';

/** The number of sessions in a document's history, as in PouchDB. */
const MAX_HISTORY_LENGTH = 5;

/** Leaves room for a billion writes before a revision gets another digit. */
const REV_PADDING = '000000000';

export interface CheckpointPosition {
  last_seq?: Seq;
}

/** The position that one session has reached. A session is one attempt of a replication. */
export interface CheckpointEntry extends CheckpointPosition {
  session_id: string;
}

/** Checkpoints of very old PouchDB versions only have `last_seq`. */
export interface CheckpointDoc extends NewDoc {
  last_seq?: Seq;
  session_id?: string;
  history?: unknown;
  version?: unknown;
}

/** Returns one entry for each session, newest first. */
export function entriesOf(doc: CheckpointDoc | undefined): CheckpointEntry[] {
  if (!doc?.session_id) return [];
  const { session_id, last_seq } = doc;
  const history = sessionHistoryOf(doc);
  const newest = { session_id, last_seq };
  return [newest, ...history.filter((entry) => entry.session_id !== session_id)];
}

export function findSession(
  doc: CheckpointDoc | undefined,
  sessionId: string,
): CheckpointEntry | undefined {
  return entriesOf(doc).find(({ session_id }) => session_id === sessionId);
}

/** Compares two positions. Different sequences are compared by their numeric prefix. */
export function isEarlier(a: CheckpointPosition, b: CheckpointPosition): boolean {
  return seqNumber(a.last_seq) < seqNumber(b.last_seq);
}

/** Returns the newest session that both documents have, at the earlier of its two positions. */
export function findSharedEntry(
  sourceDoc: CheckpointDoc | undefined,
  targetDoc: CheckpointDoc | undefined,
): CheckpointEntry | undefined {
  for (const sourceEntry of entriesOf(sourceDoc)) {
    const targetEntry = findSession(targetDoc, sourceEntry.session_id);
    if (targetEntry) return isEarlier(targetEntry, sourceEntry) ? targetEntry : sourceEntry;
  }
  return undefined;
}

/** Returns the sequence that two documents agree on, or `undefined` if there is none. */
export function findSharedSeq(sourceDoc: CheckpointDoc, targetDoc: CheckpointDoc): Seq | undefined {
  if (sourceDoc.version !== targetDoc.version) return undefined;
  if (sourceDoc.session_id || targetDoc.session_id)
    return findSharedEntry(sourceDoc, targetDoc)?.last_seq;
  return sourceDoc.last_seq === targetDoc.last_seq ? sourceDoc.last_seq : undefined;
}

/** Returns the document with `entry` as its newest session. */
export function withEntry(doc: CheckpointDoc, entry: CheckpointEntry): CheckpointDoc {
  const { session_id, last_seq } = entry;
  const otherSessions = sessionHistoryOf(doc).filter((other) => other.session_id !== session_id);
  const history = [entry, ...otherSessions].slice(0, MAX_HISTORY_LENGTH);
  return { ...doc, session_id, history, replicator: 'pouchdb', version: 1, last_seq };
}

/**
 * Returns the revision to send instead of `rev`, if the next one would sort before it as text.
 *
 * If the replicas of a `_local` document differ, CouchDB returns the one whose revision is last in
 * text order (`choose_reply` in fabric_doc_open), so an old `0-9` would hide a newer `0-10`. It
 * counts on from any number that it is sent (`increment_local_doc_revs` in couch_db_updater).
 */
export function skipToSortedRev(rev: string | undefined): string | undefined {
  return rev !== undefined && /^0-9+$/.test(rev) ? rev + REV_PADDING : undefined;
}

function sessionHistoryOf({ history }: CheckpointDoc): CheckpointEntry[] {
  return isArray(history) ? history.filter(isCheckpointEntry) : [];
}

function isCheckpointEntry(value: unknown): value is CheckpointEntry {
  return isRecord(value) && getString(value, 'session_id') !== undefined;
}

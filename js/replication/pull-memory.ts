// Remembers which revisions a pull has downloaded, so that the next push between the same
// databases need not compare them. Nothing is stored: without this memory, a push compares all.
//
// A revision is only remembered once the server has stored a checkpoint after listing it. A backup
// that lacks the revision then lacks that checkpoint too. earlier-pull.ts checks for that.
import type { ChangesPage } from '../routes/feed/types.js';
import type { Database } from '../routes/choose-route.js';
import { findSession, type CheckpointDoc } from '../protocol/checkpoint.js';
import type { RevisionSet } from '../protocol/revision-set.js';
import { revisionKey } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import { canonicalUrl } from '../util/url.js';
import type { CheckpointLog } from './checkpoint-log.js';

/** The limit for all databases together. It fits about 120,000 revisions with UUIDs as IDs. */
const MAX_CHARACTERS = 10_000_000;

/** A process may pull into any number of databases, and never push. */
const MAX_MEMORIES = 50;

/** Precedes the keys from each response of the feed. */
export const RESPONSE_START = '';

/** What the pulls with one replication ID have seen since the last push. */
export interface PullMemory {
  checkpointId: string;
  /** The session and the number of the sequence in the checkpoint that covers the revisions. */
  sessionId: string;
  checkpointSeq: number;
  /** The number of the server's `update_seq` was at least this. */
  updateSeq: number;
  /**
   * The revisions' keys in the order of the feed, as JSON strings with leading commas. A set needs
   * more memory.
   */
  keys: string;
}

/** One for each pair of databases, least recently updated first. */
const memories = new Map<string, PullMemory>();

/** Identifies two databases across their instances. A recreated local database has another ID. */
export async function pairKeyOf(local: Database, remote: Database): Promise<string> {
  return `${await local.id()} ${canonicalUrl(remote.pouch)}`;
}

/** Returns the memory of two databases, and forgets it. */
export function takeMemory(pairKey: string): PullMemory | undefined {
  const memory = memories.get(pairKey);
  memories.delete(pairKey);
  return memory;
}

/** Whether a checkpoint document was written after the server had all revisions of the memory. */
export function covers(doc: CheckpointDoc | undefined, memory: PullMemory): boolean {
  return seqNumber(findSession(doc, memory.sessionId)?.last_seq) >= memory.checkpointSeq;
}

/** Adds the backlog of one attempt of a pull to the memory. */
export class PullRecorder {
  readonly #source: Database;
  readonly #pairKey: string;
  /** The failures before the first page. They include the aborted requests of a wrong guess. */
  #initialFailureCount: number | undefined;
  /** The keys that no checkpoint covers yet, in the format of {@link PullMemory.keys}. */
  #keys = '';
  #responseId: symbol | undefined;
  #characterCount = 0;
  #checkpointSeq = 0;
  #updateSeq = 0;
  #isInDoubt = false;

  constructor(source: Database, pairKey: string) {
    this.#source = source;
    this.#pairKey = pairKey;
  }

  /** Call this as soon as a page is read. */
  addPage({ lastSeq, pending }: ChangesPage): void {
    this.#initialFailureCount ??= this.#source.failureCount;
    this.#updateSeq = Math.max(this.#updateSeq, seqNumber(lastSeq) + (pending ?? 0));
  }

  /**
   * Adds the revisions that the local database lacks. The others may still be pending uploads, which
   * only the diff of a push confirms.
   */
  addDownloads(missing: RevisionSet, { responseIds }: ChangesPage): void {
    if (this.#characterCount > MAX_CHARACTERS) return;
    const keys: string[] = [];
    for (const revision of missing.list()) {
      const responseId = responseIds?.get(revision.id) ?? Symbol();
      if (responseId !== this.#responseId) keys.push(RESPONSE_START);
      this.#responseId = responseId;
      keys.push(revisionKey(revision));
    }
    if (keys.length === 0) return;
    const text = `,${JSON.stringify(keys).slice(1, -1)}`;
    this.#characterCount += text.length;
    if (this.#characterCount <= MAX_CHARACTERS) this.#keys += text;
  }

  /**
   * Call this before each try to write the source's checkpoint, and the returned function once that
   * has succeeded.
   *
   * @param stored - The document that the write replaces.
   */
  prepareWrite(log: CheckpointLog, stored: CheckpointDoc | undefined): () => void {
    const memory = memories.get(this.#pairKey);
    const isOutdated = memory?.checkpointId === log.id && !covers(stored, memory);
    // The write would erase this sign of a restore.
    if (isOutdated || log.isBehind(stored)) {
      this.#isInDoubt = true;
      memories.delete(this.#pairKey);
    }
    const coveredLength = this.#keys.length;
    return () => this.#remember(log, stored, coveredLength);
  }

  #remember(log: CheckpointLog, replaced: CheckpointDoc | undefined, coveredLength: number): void {
    const { session_id: sessionId, last_seq: lastSeq } = log.lastKnown ?? {};
    const checkpointSeq = seqNumber(lastSeq);
    // Only a later sequence tells this checkpoint from the earlier ones of its session.
    const hasAdvanced = checkpointSeq > this.#checkpointSeq;
    // A restore comes with an outage, which retries may have hidden.
    const hasFailed = this.#source.failureCount !== this.#initialFailureCount;
    if (!sessionId || !hasAdvanced || hasFailed || this.#isInDoubt) return;
    this.#checkpointSeq = checkpointSeq;

    // Of two pulls with different filters, the larger one is remembered.
    const previous = memories.get(this.#pairKey);
    const base = previous && covers(replaced, previous) ? previous : undefined;
    const keys = (base?.keys ?? '') + this.#keys.slice(0, coveredLength);
    if (keys.length < (previous?.keys.length ?? 0) || keys.length > MAX_CHARACTERS) return;
    this.#keys = this.#keys.slice(coveredLength);
    store(this.#pairKey, {
      checkpointId: log.id,
      sessionId,
      checkpointSeq,
      updateSeq: Math.max(base?.updateSeq ?? 0, this.#updateSeq),
      keys,
    });
  }
}

function store(pairKey: string, memory: PullMemory): void {
  memories.delete(pairKey);
  memories.set(pairKey, memory);
  let characterCount = 0;
  for (const [index, [key, { keys }]] of Array.from(memories).reverse().entries()) {
    characterCount += keys.length;
    if (index >= MAX_MEMORIES || characterCount > MAX_CHARACTERS) memories.delete(key);
  }
}

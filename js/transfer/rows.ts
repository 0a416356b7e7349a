// The rows of one attempt, by the indexes with which the engine refers to them. Everything that the
// engine must not see stays here: IDs, sequences, documents and errors.

import type { Listing } from '../databases/common/feed.ts';
import type { FetchResult } from '../databases/common/fetch-result.ts';
import type { DocumentDownload } from '../databases/couch/documents/document-download.ts';
import { isDesignDocId } from '../protocol/paths.ts';
import { generationOf, isDeletion, listedChangeOf } from '../protocol/revisions.ts';
import type { Change, RevisionRef, Seq } from '../protocol/types.ts';
import { utf8Length } from '../util/json.ts';
import type { Hints } from './types.ts';

/** `RowFlags` in src/messages.rs documents them. */
const FLAGS = { marker: 1, deletion: 2, edit: 4, echo: 8, repeat: 16 };

const MARKER = listedChangeOf({ id: '', leaves: [] });

export interface Row {
  readonly index: number;
  change: Change;
  /** A checkpoint may have this sequence once this row and all earlier ones are written. */
  readonly seq: Seq;
  /** The number of changes that the feed has had up to here, before any filter. */
  readonly changeCount: number;
  /** The target need not be searched for the attachments of this document. */
  isTargetEmpty: boolean;
  /** The leaves that the target lacks, once that is known. */
  missing?: readonly RevisionRef[] | undefined;
  /** The target was not asked about them. */
  isAssumed?: boolean;
  /** What has arrived from a server, or was read from a local source. */
  download?: DocumentDownload | undefined;
  fetched?: FetchResult | undefined;
  /** That of its latest failed request. */
  error?: unknown;
  /** Its leaves travel with an earlier row of its batch. */
  isMerged?: boolean;
  isSkipped?: boolean;
  /** It is skipped, and a later row lists the leaves that have replaced its own. */
  isSuperseded?: boolean;
  /** An earlier row of the same document that was still needed when this one was listed. */
  previous?: Row | undefined;
}

export class Rows {
  readonly #hints: Hints;
  readonly #byIndex = new Map<number, Row>();
  readonly #latestById = new Map<string, Row>();
  #listedCount = 0;
  #changeCount = 0;
  /** The rows that the first pass has finished. */
  #finishedCount = 0;
  /** The same when the second pass last began. It needs the skipped ones among those. */
  #takenCount = 0;
  #skippedCount = 0;
  #lastSeq: Seq;
  #isTargetEmpty: boolean;

  constructor(since: Seq, hints: Hints) {
    this.#lastSeq = since;
    this.#hints = hints;
    this.#isTargetEmpty = hints.isTargetEmpty ?? false;
  }

  /** The sequence up to which the feed has been listed. */
  get lastSeq(): Seq {
    return this.#lastSeq;
  }

  get changeCount(): number {
    return this.#changeCount;
  }

  /** The rows that the second pass has yet to transfer. */
  get skippedCount(): number {
    return this.#skippedCount;
  }

  /** Adds rows, and returns the flags and the size of each for the engine. */
  add({ changes, lastSeq, scannedCount, isOrdered }: Listing): Uint32Array {
    const facts: number[] = [];
    const earlierCount = this.#changeCount + scannedCount - changes.length;
    for (const [offset, change] of changes.entries()) {
      const previous = this.#latestById.get(change.id);
      if (isOrdered) this.#lastSeq = change.seq;
      const row = this.#append(change, earlierCount + offset + 1, previous);
      this.#latestById.set(change.id, row);
      facts.push(this.#flagsOf(row), diffBytesOf(change));
    }
    this.#changeCount += scannedCount;
    if (lastSeq !== this.#lastSeq) {
      this.#lastSeq = lastSeq;
      this.#append(MARKER, this.#changeCount);
      facts.push(FLAGS.marker, 0);
    }
    return new Uint32Array(facts);
  }

  /** Call this at the end of the feed. The target has what was listed until then. */
  markCaughtUp(): void {
    this.#isTargetEmpty = false;
  }

  readonly get = (index: number): Row => {
    const row = this.#byIndex.get(index);
    if (!row) throw new RangeError(`The engine referred to the unknown row ${index}`);
    return row;
  };

  /** Keeps a row for the second pass, which compares and downloads it anew. */
  skip(row: Row): void {
    if (!row.isSkipped) this.#skippedCount += 1;
    row.isSkipped = true;
    row.isTargetEmpty = row.isAssumed = false;
    row.missing = row.download = row.fetched = undefined;
  }

  /** Releases what the first pass has finished, up to `last`. */
  finishUpTo(last: Row): void {
    for (; this.#finishedCount <= last.index; this.#finishedCount++) {
      const row = this.get(this.#finishedCount);
      const { previous } = row;
      row.previous = undefined;
      const isWaiting = previous?.isSkipped && previous.index >= this.#takenCount;
      if (
        isWaiting &&
        !previous.isSuperseded &&
        !row.isMerged &&
        isLater(row.change, previous.change)
      ) {
        previous.isSuperseded = true;
        this.#skippedCount -= 1;
      }
      if (!row.isSkipped) this.#release(row);
    }
  }

  beginRound(): void {
    this.#takenCount = this.#finishedCount;
  }

  /** Releases a row that was skipped. */
  finishSkipped(row: Row): void {
    this.unskip(row);
    this.#release(row);
  }

  unskip(row: Row): void {
    if (row.isSkipped && !row.isSuperseded) this.#skippedCount -= 1;
    row.isSkipped = false;
  }

  #append(change: Change, changeCount: number, previous?: Row): Row {
    const index = this.#listedCount++;
    const isTargetEmpty = this.#isTargetEmpty && !previous;
    const row = { index, change, seq: this.#lastSeq, changeCount, isTargetEmpty, previous };
    this.#byIndex.set(index, row);
    return row;
  }

  #release(row: Row): void {
    this.#byIndex.delete(row.index);
    if (this.#latestById.get(row.change.id) === row) this.#latestById.delete(row.change.id);
  }

  #flagsOf({ change, previous }: Row): number {
    const { pulls } = this.#hints;
    const { id, leaves } = change;
    let flags = isDeletion(change) ? FLAGS.deletion : 0;
    if (leaves.some(({ rev }) => generationOf(rev) > 1) && !isDesignDocId(id)) flags |= FLAGS.edit;
    if (pulls && leaves.every((leaf) => pulls.has(leaf))) flags |= FLAGS.echo;
    return previous && !previous.isSkipped ? flags | FLAGS.repeat : flags;
  }
}

/** Returns the size of `"id":["rev"],`. */
function diffBytesOf({ id, leaves }: Change): number {
  return leaves.reduce((sum, { rev }) => sum + rev.length + 3, utf8Length(id) + 5);
}

/** A lagging replica may list an old state of a document after a newer one. */
function isLater(change: Change, other: Change): boolean {
  const editsOf = ({ leaves }: Change) =>
    leaves.reduce((sum, { rev }) => sum + generationOf(rev), 0);
  return change.leaves.length >= other.leaves.length && editsOf(change) > editsOf(other);
}

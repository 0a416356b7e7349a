// Decides which revisions the `filesLast` option lets other documents pass.
import type { ExpectedFiles } from '../../progress.js';
import { isDesignDocId } from '../../protocol/paths.js';
import { historyOf, revisionOf } from '../../protocol/revisions.js';
import type { Attachment, Doc, RevisionRef } from '../../protocol/types.js';
import { totalStubBytes } from './stubs.js';

/** Smaller attachments delay the documents behind them by about a second on a phone's uplink. */
const MIN_LARGE_BYTES = 256 * 1024;

/** What is kept of a revision that is transferred later. Its body is read again then. */
export interface Deferral {
  revision: RevisionRef;
  /** The revision and its ancestors. */
  history: string[];
  /** The digests of the attachments that the target lacks. */
  digests: (string | undefined)[];
  /** The total size of those attachments. */
  bytes: number;
}

/** @param lacking - The stubs whose data has to be transferred. A tombstone has none. */
export function hasLargeFiles(doc: Doc, lacking: [string, Attachment][]): boolean {
  return !isDesignDocId(doc._id) && totalStubBytes(lacking) >= MIN_LARGE_BYTES;
}

export function toExpectedFiles(doc: Doc, lacking: [string, Attachment][]): ExpectedFiles {
  return {
    revision: revisionOf(doc),
    history: historyOf(doc),
    stubs: lacking.map(([, stub]) => stub),
    isLarge: hasLargeFiles(doc, lacking),
  };
}

export function toDeferral(doc: Doc, lacking: [string, Attachment][] = []): Deferral {
  return {
    revision: revisionOf(doc),
    history: [doc._rev, ...historyOf(doc)],
    digests: lacking.map(([, { digest }]) => digest),
    bytes: totalStubBytes(lacking),
  };
}

// Describes the attachments that a revision has to transfer, for the progress and for `filesLast`.
import { isDesignDocId } from '../../protocol/paths.js';
import { historyOf, revisionOf } from '../../protocol/revisions.js';
import type { Attachment, Doc, LackingFiles } from '../../protocol/types.js';
import { totalStubBytes } from './attachment-stubs.js';

/** Smaller attachments delay the documents behind them by about a second on a phone's uplink. */
export const MIN_LARGE_BYTES = 256 * 1024;

/** The result does not refer to the document, so keeping it takes little memory. */
export function toLackingFiles(doc: Doc, stubs: [string, Attachment][]): LackingFiles {
  return {
    revision: revisionOf(doc),
    history: [doc._rev, ...historyOf(doc)],
    files: stubs.map((entry) => ({ digest: entry[1].digest, bytes: totalStubBytes([entry]) })),
    isLarge: !isDesignDocId(doc._id) && totalStubBytes(stubs) >= MIN_LARGE_BYTES,
  };
}

// What reading documents from a source results in, on either route.

import { revisionError } from '../../core/errors.ts';
import type { RevisionRead } from '../../protocol/bulk-get-results.ts';
import type { Doc, LackingFiles, RevisionRef } from '../../protocol/types.ts';
import { flatMap } from '../../util/lists.ts';

/** The progress of reading documents from a source. */
export type DownloadEvent =
  /** Documents were read with stubs. The `filesExpected` of their attachments came before. */
  | { type: 'documentsRead'; count: number; byteCount: number }
  | { type: 'filesExpected'; lacking: LackingFiles }
  /** `byteCount` is how much of the attachment has arrived in total. */
  | { type: 'fileArriving'; digest: string | undefined; byteCount: number };

export interface FetchResult {
  /**
   * The documents with `_revisions`, for `bulkDocs` with `new_edits: false`. A revision that was
   * edited in the meantime may be replaced by the leaves that descend from it.
   */
  docs: Doc[];
  /** Usually empty. */
  undelivered: Undelivered[];
}

/** A revision for which a result has no document. */
export type Undelivered =
  /** The source reports it as missing, and has sent no descendant. */
  | { reason: 'missing'; revision: RevisionRef }
  /** The source has left it out of its response without an error. */
  | { reason: 'omitted'; revision: RevisionRef }
  /** It could not be fetched although the source responds. */
  | { reason: 'failed'; revision: RevisionRef; error: Error };

/**
 * Brings local documents up to date that were edited since the feed listed them. The new ones have
 * stubs, and may be in any order. A leaf that the filter excludes is `omitted`, one that is edited
 * faster than it can be read is `missing`, and one without a body is left out. If nothing has
 * changed, the result may be `read` itself.
 */
export type Refresh = (read: FetchResult) => Promise<FetchResult>;

export function toResult(reads: RevisionRead[]): FetchResult {
  const result: FetchResult = { docs: [], undelivered: [] };
  for (const { revision, outcome } of reads) {
    if (outcome.type === 'found') result.docs.push(...outcome.docs);
    else if (outcome.type !== 'error') result.undelivered.push({ reason: outcome.type, revision });
    else
      result.undelivered.push({
        reason: 'failed',
        revision,
        error: revisionError(revision, outcome.error),
      });
  }
  return result;
}

export function mergeResults(results: FetchResult[]): FetchResult {
  return {
    docs: flatMap(results, ({ docs }) => docs),
    undelivered: flatMap(results, ({ undelivered }) => undelivered),
  };
}

export function missingOf({ undelivered }: FetchResult): Undelivered[] {
  return undelivered.filter(({ reason }) => reason === 'missing');
}

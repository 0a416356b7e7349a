// Creates and combines the results of a download.
import { revisionError } from '../../core/errors.js';
import type { RevisionOutcome } from '../../protocol/bulk-get-results.js';
import type { RevisionRef } from '../../protocol/types.js';
import { flatMap } from '../../util/lists.js';
import type { FetchResult, Undelivered } from './downloader.js';

export function mergeResults(results: FetchResult[]): FetchResult {
  return {
    docs: flatMap(results, ({ docs }) => docs),
    undelivered: results.flatMap(({ undelivered }) => undelivered),
  };
}

/** Removes the leaves of each document of which another leaf has to wait. */
export function withWholeDocuments(result: FetchResult): FetchResult {
  const waiting = result.undelivered.filter(({ reason }) => reason !== 'omitted');
  if (waiting.length === 0) return result;
  const waitingIds = new Set(waiting.map(({ revision }) => revision.id));
  return { ...result, docs: result.docs.filter(({ _id }) => !waitingIds.has(_id)) };
}

export function missingOf({ undelivered }: FetchResult): Undelivered[] {
  return undelivered.filter(({ reason }) => reason === 'missing');
}

/** What a response says about a revision. */
export interface RevisionRead {
  revision: RevisionRef;
  outcome: RevisionOutcome;
}

export function toResult(reads: RevisionRead[]): FetchResult {
  const result: FetchResult = { docs: [], undelivered: [] };
  for (const { revision, outcome } of reads) addOutcome(result, revision, outcome);
  return result;
}

export function addOutcome(
  result: FetchResult,
  revision: RevisionRef,
  outcome: RevisionOutcome,
): void {
  if (outcome.type === 'found') result.docs.push(...outcome.docs);
  else if (outcome.type === 'error')
    result.undelivered.push({
      reason: 'failed',
      revision,
      error: revisionError(revision, outcome.error),
    });
  else result.undelivered.push({ reason: outcome.type, revision });
}

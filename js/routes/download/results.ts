// Creates and combines the results of a download.
import { revisionError } from '../../errors.js';
import type { RevisionOutcome } from '../../protocol/bulk-get.js';
import type { RevisionRef } from '../../protocol/types.js';
import { flatMap } from '../../util/lists.js';
import type { FetchResult } from './types.js';

export function createResult(lists: Partial<FetchResult>): FetchResult {
  return { docs: [], missing: [], omitted: [], failed: [], deferred: [], ...lists };
}

export function mergeResults(results: FetchResult[]): FetchResult {
  return {
    docs: flatMap(results, ({ docs }) => docs),
    missing: results.flatMap(({ missing }) => missing),
    omitted: results.flatMap(({ omitted }) => omitted),
    failed: results.flatMap(({ failed }) => failed),
    deferred: results.flatMap(({ deferred }) => deferred),
  };
}

/** Sorts the outcomes of reads by their type. */
export function toResult(
  reads: { revision: RevisionRef; outcome: RevisionOutcome }[],
): FetchResult {
  const result = createResult({});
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
    result.failed.push({ revision, error: revisionError(revision, outcome.error) });
  else result[outcome.type].push(revision);
}

// Calls `bulkGet`, and finds out what its result says about each requested revision.
import { isBuiltinMethod } from '../../pouchdb-internals/wrappers.js';
import { matchByDocument } from '../../protocol/bulk-get-results.js';
import type { RevisionRef } from '../../protocol/types.js';
import { throwIfAborted } from '../../util/async.js';
import type { RevisionRead } from '../common/fetch-results.js';
import { isolateFailures } from './isolate-failures.js';
import type { PouchSource } from './pouch-source.js';

/**
 * Returns one outcome for each revision, in order.
 *
 * @param builtinCount - How many revisions PouchDB's replicator would request at once.
 * @throws if a request fails, a local database fails for all revisions, or the signal aborts.
 */
export async function readOutcomes(
  source: PouchSource,
  revisions: RevisionRef[],
  signal: AbortSignal,
  builtinCount: number,
): Promise<RevisionRead[]> {
  if (source.isRemote) return readAndConfirmOmissions(source, revisions, signal, builtinCount);
  const reads: RevisionRead[] = [];
  await isolateFailures(revisions, {
    run: async (part) => reads.push(...(await readOnce(source, part, signal))),
    onFailure: (revision, error) => reads.push({ revision, outcome: { type: 'error', error } }),
  });
  return reads;
}

/** A gateway may limit the number of results, so an omission only counts for a single revision. */
async function readAndConfirmOmissions(
  source: PouchSource,
  revisions: RevisionRef[],
  signal: AbortSignal,
  builtinCount: number,
): Promise<RevisionRead[]> {
  const reads = await readOnce(source, revisions, signal);
  // If the app's own `bulkGet` omits a revision from a call of the usual size, that is on purpose.
  const maxCredibleCount = isBuiltinMethod(source.pouch, 'bulkGet') ? 1 : builtinCount;
  if (revisions.length <= maxCredibleCount) return reads;

  const omitted = reads.filter(({ outcome }) => outcome.type === 'omitted');
  const confirmed = new Map<RevisionRef, RevisionRead>();
  const halfCount = Math.ceil(omitted.length / 2);
  while (omitted.length > 0) {
    const half = omitted.splice(0, halfCount).map(({ revision }) => revision);
    for (const read of await readAndConfirmOmissions(source, half, signal, builtinCount)) {
      confirmed.set(read.revision, read);
    }
  }
  return reads.map((read) => confirmed.get(read.revision) ?? read);
}

async function readOnce(
  source: PouchSource,
  revisions: RevisionRef[],
  signal: AbortSignal,
): Promise<RevisionRead[]> {
  throwIfAborted(signal);
  const outcomeOf = matchByDocument(await source.readRevisions(revisions), revisions);
  return revisions.map((revision) => ({ revision, outcome: outcomeOf(revision) }));
}

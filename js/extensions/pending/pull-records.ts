// Updates the upload records during one pass over the server's changes feed, so that what a pull
// writes does not count as pending. push-tracker.ts does that for the other direction.
import { type DiffResult, otherLeavesOfConflicts } from '../../protocol/diff-result.ts';
import { leavesOfAll, revisionOf } from '../../protocol/revisions.ts';
import type { Doc, DocLeaves, RevisionRef } from '../../protocol/types.ts';
import type { RemoteState } from './remote-state.ts';

/** Records the leaves that need no download, even if the server has denied them earlier. */
export async function recordPullDiff(
  state: RemoteState,
  rows: DocLeaves[],
  diff: DiffResult,
): Promise<void> {
  const isMissing = ({ id }: DocLeaves) => diff.missing.hasDocument(id);
  const writeCount = leavesOfAll(rows.filter(isMissing)).length;
  await recordPulled(state, otherLeavesOfConflicts(rows, diff), writeCount);
  const present = leavesOfAll(rows.filter((row) => !isMissing(row)));
  if (present.length === 0) return;
  const recordStore = await state.recordStore();
  await recordStore.record({ present });
}

/**
 * Call this before documents are written, so that they never count as pending, not even in another
 * tab. Never rejects.
 */
export function recordDownload(state: RemoteState, docs: Doc[]): Promise<void> {
  return recordPulled(state, docs.map(revisionOf), docs.length);
}

/** @param writeCount - At most this many revisions are written until their documents are stored. */
async function recordPulled(
  state: RemoteState,
  present: RevisionRef[],
  writeCount: number,
): Promise<void> {
  const { local } = state;
  if (present.length === 0) return;
  try {
    const opening = state.recordStore();
    const [recordStore, updateSeq] = await Promise.all([opening, local.updateSeq()]);
    // Estimate the local sequence after the write, at one sequence per revision. The hashes of
    // these revisions are kept until the watermark reaches it, so it need not be exact.
    await recordStore.record({ present, presentSeq: updateSeq + writeCount, isPulled: true });
  } catch (error) {
    local.log.warn(
      'Recording pulled revisions failed; they are pending until the next push',
      error,
    );
  }
}

// A pass over a selection of changes, ahead of the attempt. It does not advance the checkpoint, so
// whatever fails or is skipped here arrives with the others.
import { throwIfSet } from '../core/errors.ts';
import { leavesOfAll, revisionOf } from '../protocol/revisions.ts';
import type { Change, RevisionRef } from '../protocol/types.ts';
import { createChildController } from '../util/async.ts';
import type { TransferContext } from './context.ts';
import { Pipeline } from './pipeline.ts';
import { SkippedChanges } from './skipped-changes.ts';
import type { Stages } from './stages.ts';

/** More documents ahead of the feed take so long that a list should show some of them earlier. */
const MAX_UNPAUSED_CHANGES = 300;

/** @returns The revisions that the target is sure to have. */
export async function transferAhead(
  context: TransferContext,
  stages: Stages,
  changes: Change[],
  parentSignal: AbortSignal,
): Promise<RevisionRef[]> {
  const controller = createChildController(parentSignal);
  try {
    const batch = await new Pipeline({
      context,
      stages,
      since: 0,
      list: { changes, batchSize: Infinity },
      skipped: new SkippedChanges(),
      signal: controller.signal,
    }).nextBatch();
    const diff = await batch.diff();
    await context.hooks.run((each) => each.afterDiff?.(batch.page.changes, diff));
    const stored = leavesOfAll(changes).filter((leaf) => !diff.missing.has(leaf));
    const skipsIndexPause = changes.length <= MAX_UNPAUSED_CHANGES;
    await batch
      .transfer(async (docs) => {
        if (docs.length === 0) return;
        const result = await batch.write(docs, { skipsIndexPause });
        // With `new_edits: false`, `bulkDocs` reports only failures.
        if (result.results.length === 0) stored.push(...result.docs.map(revisionOf));
        throwIfSet(result.fatalError);
      })
      .catch(context.log.ignoreFailureOf('Transferring documents ahead of the feed'));
    if (stored.length > 0) context.target.restartIndexPause?.(parentSignal);
    return stored;
  } finally {
    controller.abort();
  }
}

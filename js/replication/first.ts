// The `first` option: a pull without a checkpoint writes a few documents before all others, so that
// an app can show recent ones without waiting for the whole sync. No checkpoint covers them, so
// whatever fails or is skipped here arrives with the others.

import { throwIfSet } from '../core/errors.ts';
import { isLocal, serverOf } from '../databases/open.ts';
import { RevisionSet } from '../protocol/revision-set.ts';
import { leavesOfAll, revisionOf } from '../protocol/revisions.ts';
import type { Change } from '../protocol/types.ts';
import type { First } from '../public-types.ts';
import { startTransfer } from '../transfer/transfer.ts';
import type { TransferContext } from '../transfer/types.ts';
import { listFirstChanges } from './first-rows.ts';

/** More documents take so long that a list should show some of them earlier. */
const MAX_UNPAUSED_CHANGES = 300;

export interface FirstOptions {
  context: TransferContext;
  first: First;
  /** Resolves with false if the replication turns out to have a checkpoint. */
  mayWrite: () => Promise<boolean> | boolean;
  /** Receives the IDs of the selected documents that the target has. */
  onStored: (ids: string[]) => void;
  signal: AbortSignal;
}

/** Returns the revisions that the target is sure to have. Never rejects. */
export async function transferFirst(options: FirstOptions): Promise<RevisionSet> {
  const { context, first, mayWrite, onStored, signal } = options;
  const stored = new RevisionSet();
  try {
    const listing = listFirstChanges(context, first);
    // This comes second, so that the request for the feed is among the first ones.
    serverOf(context.source)?.prepareReads();
    const changes = await listing;
    if (signal.aborted || !(await mayWrite())) return stored;
    await transfer(changes, stored, options);
    if (!signal.aborted) onStored(Array.from(new Set(stored.list().map(({ id }) => id))));
  } catch (error) {
    const message = 'Fetching the `first` documents failed; they will arrive with the others';
    if (!signal.aborted) context.log.warn(message, error);
  }
  return stored;
}

async function transfer(
  list: Change[],
  stored: RevisionSet,
  { context, signal }: FirstOptions,
): Promise<void> {
  const { target, pluginOptions, events, log } = context;
  const skipsIndexPause = list.length <= MAX_UNPAUSED_CHANGES;
  await startTransfer({ context, task: 'copy', list, skipsFiles: pluginOptions.filesLast, signal })
    .run({
      async compared({ changes }, diff) {
        await events.emit({ type: 'compared', changes, diff });
        for (const leaf of leavesOfAll(changes)) if (!diff.missing.has(leaf)) stored.add(leaf);
      },
      async store(_part, write) {
        const { docs, results, fatalError } = await write({ skipsIndexPause });
        // With `new_edits: false`, `bulkDocs` reports only failures.
        if (results.length === 0) for (const doc of docs) stored.add(revisionOf(doc));
        throwIfSet(fatalError);
      },
    })
    .catch(log.ignoreFailureOf('Transferring documents ahead of the feed'));
  if (!stored.isEmpty && isLocal(target)) target.restartIndexPause(signal);
}

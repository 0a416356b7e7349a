// Passes what an attempt does on to the meter of its direction.
import type { ChangesPage } from '../../databases/common/feed.ts';
import { serverOf } from '../../databases/open.ts';
import { scopeOf, UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { AttemptView } from '../../replication/extension.ts';
import type { Listeners } from '../../transfer/events.ts';
import type { ProgressMeter } from './progress-meter.ts';

export function createMeterListeners({ context }: AttemptView, meter: ProgressMeter) {
  meter.startAttempt();
  return {
    started({ checkpointSeq }) {
      if (checkpointSeq === 0) void reportBacklogSize(context, meter);
    },
    async batchBegun({ page }) {
      meter.startBatch(page.changes, await countChangesAfter(page, context));
    },
    compared: ({ changes, diff: { missing, failed } }) =>
      meter.recordDiff(changes, missing, failed),
    batchFinished: ({ changes, skippedIds }) =>
      meter.finishBatch(
        changes.map(({ id }) => id),
        skippedIds,
      ),
    documentsRead: ({ count, byteCount }) => meter.recordRead(count, byteCount),
    filesExpected: ({ lacking }) => meter.expectFiles(lacking),
    fileArriving: ({ digest, byteCount }) => meter.recordArrived(digest, byteCount),
    remaining: ({ changeCount }) => meter.setChangesAfterBatch(changeCount),
    confirmed: ({ revisions }) => meter.recordWritten(revisions),
  } satisfies Listeners;
}

/** The feed does not show attachments, but the size of a whole database includes them. */
async function reportBacklogSize(
  { source, options }: AttemptView['context'],
  meter: ProgressMeter,
): Promise<void> {
  if (scopeOf(options) !== UNFILTERED_SCOPE) return;
  const info = await serverOf(source)?.infoCache.cached();
  meter.setReportedBytes(info?.sizes?.external ?? 0);
}

/** Servers report this number. For a local database, it is estimated from the sequences. */
async function countChangesAfter(
  { isEnd, pending, lastSeq }: ChangesPage,
  { source }: AttemptView['context'],
): Promise<number | null> {
  if (isEnd) return 0;
  if (pending !== null || source.isRemote) return pending;
  const estimate = (await source.updateSeq()) - seqNumber(lastSeq);
  return estimate >= 0 ? estimate : null;
}

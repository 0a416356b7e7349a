// Passes what an attempt does on to the meter of its direction.
import type { ChangesPage } from '../../databases/common/changes-reader.ts';
import { serverOf } from '../../databases/open.ts';
import type { Hooks } from '../../pipeline/hooks.ts';
import { scopeOf, UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { AttemptView } from '../../replication/extension.ts';
import type { ProgressMeter } from './progress-meter.ts';

export function createMeterHooks({ context }: AttemptView, meter: ProgressMeter) {
  meter.startAttempt();
  return {
    afterStart({ checkpointSeq }) {
      if (checkpointSeq === 0) void reportBacklogSize(context, meter);
    },
    async beforeBatch(page) {
      meter.startBatch(page.changes, await countChangesAfter(page, context));
    },
    afterDiff: (changes, { missing, failed }) => meter.recordDiff(changes, missing, failed),
    afterAdvance: ({ changes, skippedIds }) =>
      meter.finishBatch(
        changes.map(({ id }) => id),
        skippedIds,
      ),
    onEvent(event) {
      if (event.type === 'documentsRead') meter.recordRead(event.count, event.byteCount);
      else if (event.type === 'filesExpected') meter.expectFiles(event.lacking);
      else if (event.type === 'fileArriving') meter.recordArrived(event.digest, event.byteCount);
      else if (event.type === 'remaining') meter.setChangesAfterBatch(event.changeCount);
      else if (event.type === 'written') meter.recordWritten(event.revisions);
    },
  } satisfies Hooks;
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

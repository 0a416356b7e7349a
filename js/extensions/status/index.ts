// The status: `fastSync.status` and its event. This file passes what an attempt does on to the
// tracker, which derives the state, and to the meter, which estimates the progress.
import type { ChangesPage } from '../../databases/common/changes-reader.js';
import { serverOf } from '../../databases/open.js';
import type { HookEvent, Hooks } from '../../pipeline/hooks.js';
import { leavesOfAll } from '../../protocol/revisions.js';
import { scopeOf, UNFILTERED_SCOPE } from '../../protocol/scope.js';
import { seqNumber } from '../../protocol/sequences.js';
import type { Status } from '../../public-types.js';
import type { AttemptView, Call, Extension } from '../../replication/extension.js';
import { remoteStateOf } from '../pending/index.js';
import type { ProgressMeter } from './progress-meter.js';
import { StatusStore } from './status-store.js';
import { type StatusReporter, StatusTracker } from './status-tracker.js';

/** The tracker is created for the first attempt, when the databases are open. */
const statusesByCall = new WeakMap<Call, { store: StatusStore; tracker?: StatusTracker }>();

export const status: Extension = {
  describe(call) {
    const store = new StatusStore();
    statusesByCall.set(call, { store });
    call.emitter.on('newListener', (event: string) => {
      if (event === 'status') store.markObserved();
    });
    watchForEarlyEnd(call, store);
    return {
      get status() {
        store.markObserved();
        return store.current;
      },
    };
  },

  attach(attempt) {
    const { call, direction, context } = attempt;
    const entry = statusesByCall.get(call);
    if (!entry) return undefined;
    entry.tracker ??= new StatusTracker(call, entry.store, remoteStateOf(call));
    const servers = [context.source, context.target].flatMap(({ liveness }) => liveness ?? []);
    return createHooks(attempt, entry.tracker, entry.tracker.startAttempt(direction, servers));
  },
};

/** Returns `undefined` before the first attempt. */
export function statusTrackerOf(call: Call): StatusTracker | undefined {
  return statusesByCall.get(call)?.tracker;
}

/** Updates the status of a replication that ends before anything else has done so. */
function watchForEarlyEnd({ emitter, directions }: Call, store: StatusStore): void {
  const show = (end: Pick<Status, 'state' | 'error'>) => {
    if (store.current.state !== 'connecting') return;
    store.set({ ...store.current, ...end });
    emitter.emit('status', store.current);
  };
  for (const { replication } of directions) {
    replication.prependListener('complete', () => {
      if (directions.every((each) => each.replication.cancelled))
        show({ state: 'stopped', error: null });
    });
    replication.prependListener('error', (error: unknown) => {
      show({ state: 'error', error: error instanceof Error ? error : new Error(String(error)) });
    });
  }
}

function createHooks(
  attempt: AttemptView,
  tracker: StatusTracker,
  reporter: StatusReporter,
): Hooks {
  const { context, waiting, signal } = attempt;
  const { meter } = reporter;
  return {
    afterStart({ checkpointSeq }) {
      if (checkpointSeq === 0) void reportBacklogSize(context, meter);
    },
    async beforeBatch({ origin, page }) {
      if (origin === 'feed') meter.startBatch(page.changes, await countChangesAfter(page, context));
    },
    afterDiff(changes, { missing, failed }) {
      meter.recordDiff(changes, missing, failed);
      if (!context.target.isRemote || failed.length > 0 || signal.aborted) return;
      reporter.onPresent(leavesOfAll(changes).filter((leaf) => !missing.has(leaf)));
    },
    afterAdvance({ changes, isCaughtUp }) {
      if (changes.length === 0 && !isCaughtUp) return reporter.onAdvanced();
      const ids = changes.map(({ id }) => id);
      const waitingIds = new Set(ids.filter((id) => waiting.has(id)));
      meter.finishBatch(ids, waitingIds, waiting.heldDeletionIds());
    },
    beforeComplete: () => tracker.settled(),
    onEvent: (event) => forwardEvent(event, reporter),
  };
}

function forwardEvent(event: HookEvent, reporter: StatusReporter): void {
  const { meter } = reporter;
  switch (event.type) {
    case 'documentsRead':
      return meter.recordRead(event.count, event.byteCount);
    case 'filesExpected':
      return meter.expectFiles(event.lacking);
    case 'fileArriving':
      return meter.recordArrived(event.digest, event.byteCount);
    case 'remaining':
      return meter.setChangesAfterBatch(event.changeCount);
    case 'written':
      meter.recordWritten(event.revisions);
      return reporter.onPresent(event.revisions);
    case 'transferring':
      return reporter.onTransferStarted();
    case 'transferEnded':
      return reporter.onTransferEnded();
    case 'requestsFailing':
      return reporter.setFailing(event.error);
    case 'documentFailing':
      return reporter.setDocumentError(event.error);
    case 'handedOver':
      return reporter.onBuiltinFallback();
    case 'ended':
      return reporter.onEnded(event.outcome);
  }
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

// Pending uploads: keeps records of which local revisions the server has confirmed, from which
// `pendingUploads()` is computed. record-store.ts explains them. No replication skips a change
// because of these records, so losing them only makes too many documents pending.
import type { AttemptView, Call, Extension } from '../../replication/extension.ts';
import type { Listeners } from '../../transfer/events.ts';
import { pendingUploadsOf } from './find-pending.ts';
import { recordDownload, recordPullDiff } from './pull-records.ts';
import { findRecorded, PushTracker } from './push-tracker.ts';
import { RemoteState } from './remote-state.ts';

const statesByCall = new WeakMap<Call, RemoteState>();

export const pending: Extension = {
  describe: ({ directions }) => ({ pendingUploads: () => pendingUploadsOf(directions) }),
  attach(attempt) {
    const { call, context, pair, isRetry } = attempt;
    if (!pair) return undefined;
    const state = statesByCall.get(call) ?? new RemoteState(pair);
    statesByCall.set(call, state);
    if (isRetry) state.reset();
    return context.target.isRemote
      ? createPushListeners(attempt, state)
      : createPullListeners(state);
  },
};

/** Returns `undefined` before the first attempt, and unless exactly one database is remote. */
export function remoteStateOf(call: Call): RemoteState | undefined {
  return statesByCall.get(call);
}

function createPushListeners(attempt: AttemptView, state: RemoteState): Listeners {
  const { options } = attempt.context;
  let tracker: PushTracker | undefined;
  return {
    async started(start) {
      const started = new PushTracker(state, options, start.checkpointSeq);
      const continuesRecords = await started.loadEarlierRecords();
      tracker = started;
      if (!attempt.signal.aborted)
        state.startPush({ checkpointSeq: start.checkpointSeq, tracker, continuesRecords });
    },
    async assuming({ changes, doubtful }) {
      doubtful.push(...(await findRecorded(state, options, changes)));
    },
    compared: ({ changes, diff }) => tracker?.recordDiff(changes, diff),
    written: ({ result, changes }) => tracker?.recordWrite(result, changes),
    async batchFinished({ batch, changes, seq, isCaughtUp }) {
      await tracker?.advance(batch, seq, changes);
      if (isCaughtUp) tracker?.markCaughtUp();
    },
    quorumMissed: () => tracker?.handleLostQuorum(),
    restored() {
      // Responses from before the restore must not be recorded after the records were cleared.
      tracker?.markStale();
      return state.discardRecords();
    },
  };
}

function createPullListeners(state: RemoteState): Listeners {
  return {
    compared: ({ changes, diff }) => recordPullDiff(state, changes, diff),
    writing: ({ docs }) => recordDownload(state, docs),
    restored: () => state.discardRecords(),
  };
}

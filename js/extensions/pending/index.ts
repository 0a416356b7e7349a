// Pending uploads: keeps records of which local revisions the server has confirmed, from which
// `pendingUploads()` is computed. record-store.ts explains them. No replication skips a change
// because of these records, so losing them only makes too many documents pending.
import type { Hooks } from '../../pipeline/hooks.ts';
import { type AttemptView, type Call, type Extension } from '../../replication/extension.ts';
import { pendingUploadsOf } from './find-pending.ts';
import { recordDownload, recordPullDiff } from './pull-records.ts';
import { mayServerHave, PushTracker } from './push-tracker.ts';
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
    return context.target.isRemote ? createPushHooks(attempt, state) : createPullHooks(state);
  },
};

/** Returns `undefined` before the first attempt, and unless exactly one database is remote. */
export function remoteStateOf(call: Call): RemoteState | undefined {
  return statesByCall.get(call);
}

function createPushHooks(attempt: AttemptView, state: RemoteState): Hooks {
  const { options } = attempt.context;
  let tracker: PushTracker | undefined;
  return {
    async afterStart(start) {
      const started = new PushTracker(state, options, start.checkpointSeq);
      const continuesRecords = await started.loadEarlierRecords();
      tracker = started;
      if (!attempt.signal.aborted)
        state.startPush({ checkpointSeq: start.checkpointSeq, tracker, continuesRecords });
    },
    mayTargetHave: (changes) => mayServerHave(state, options, changes),
    afterDiff: (changes, diff) => tracker?.recordDiff(changes, diff),
    afterWrite: (result, changes) => tracker?.recordWrite(result, changes),
    async afterAdvance({ batch, changes, seq, isCaughtUp }) {
      await tracker?.advance(batch, seq, changes);
      if (isCaughtUp) tracker?.markCaughtUp();
    },
    onDoubt(doubt) {
      if (doubt.type === 'noQuorum') return tracker?.handleLostQuorum();
      // Responses from before the restore must not be recorded after the records were cleared.
      tracker?.markStale();
      return state.discardRecords();
    },
  };
}

function createPullHooks(state: RemoteState): Hooks {
  return {
    afterDiff: (changes, diff) => recordPullDiff(state, changes, diff),
    beforeWrite: (docs) => recordDownload(state, docs),
    onDoubt: (doubt) => (doubt.type === 'restored' ? state.discardRecords() : undefined),
  };
}

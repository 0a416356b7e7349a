// Pending uploads: keeps records of which local revisions the server has confirmed, from which
// `pendingUploads()` is computed. record-store.ts explains them. No replication skips a change
// because of these records, so losing them only makes too many documents pending.
import type { Hooks, Start } from '../../pipeline/hooks.js';
import { scopeOf, UNFILTERED_SCOPE } from '../../protocol/scope.js';
import {
  type AttemptView,
  type Call,
  type CallDirection,
  type Extension,
  pushOf,
} from '../../replication/extension.js';
import { awaitLater } from '../../util/async.js';
import { pendingUploadsOf } from './find-pending.js';
import { confirmWrites, recordDownload, recordPullDiff } from './pull-records.js';
import { mayServerHave, PushTracker } from './push-tracker.js';
import { RemoteState } from './remote-state.js';

const statesByCall = new WeakMap<Call, RemoteState>();

/** The pulls that have written documents since they have last caught up. */
const unfinishedPulls = new WeakSet<CallDirection>();

export const pending: Extension = {
  describe: ({ directions }) => ({ pendingUploads: () => pendingUploadsOf(directions) }),
  attach(attempt) {
    const { call, context, pair, isRetry, reportRestore } = attempt;
    if (!pair) return undefined;
    const state = statesByCall.get(call) ?? new RemoteState(pair, reportRestore);
    statesByCall.set(call, state);
    if (isRetry) state.reset();
    return context.target.isRemote
      ? createPushHooks(attempt, state)
      : createPullHooks(attempt, state);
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
      await checkRecords(attempt, state, start);
      const started = new PushTracker(state, options, start.since);
      const continuesRecords = await started.loadEarlierRecords();
      tracker = started;
      if (!attempt.signal.aborted) state.startPush({ ...start, tracker, continuesRecords });
    },
    mayTargetHave: (changes) => mayServerHave(state, options, changes),
    afterDiff: (changes, diff) => tracker?.recordDiff(changes, diff),
    afterWrite: (result) => tracker?.recordWrite(result),
    async afterAdvance({ changes, seq, isCaughtUp }) {
      await tracker?.advance(changes, seq);
      if (isCaughtUp) tracker?.markCaughtUp();
    },
    onDoubt(doubt) {
      if (doubt.type === 'noQuorum') return tracker?.handleLostQuorum();
      // Responses from before the restore must not be recorded after the records were cleared.
      tracker?.markStale();
      return state.handleDoubt(options, doubt);
    },
  };
}

function createPullHooks(attempt: AttemptView, state: RemoteState): Hooks {
  const { direction, context } = attempt;
  let checking: Promise<void> | undefined;
  let confirming: Promise<void> | undefined;
  return {
    async afterStart(start) {
      await checkRecords(attempt, state, start);
      // An earlier attempt has ended midway, and no checkpoint may cover what it has pulled last.
      if (!unfinishedPulls.has(direction) || !start.sharesSession || start.wasServerBehind) return;
      checking = awaitLater(state.checkForRestore({}));
      if (context.source.needsSequentialRequests) await checking;
    },
    afterDiff: (changes, diff) => recordPullDiff(state, changes, diff),
    async beforeWrite(docs) {
      // The check samples the newest records, so it must not see those of this attempt.
      await checking;
      unfinishedPulls.add(direction);
      await recordDownload(state, docs);
    },
    afterAdvance({ isCaughtUp }) {
      // This runs alongside the checkpoint.
      if (isCaughtUp) confirming = confirmWrites(state);
    },
    async afterCatchUp() {
      await checking;
      unfinishedPulls.delete(direction);
      await confirming;
    },
    async onDoubt(doubt) {
      if (doubt.type === 'restored')
        await state.handleDoubt(pushOf(attempt.call)?.options ?? {}, doubt);
    },
  };
}

/** Checks for a restore that the checkpoints cannot reveal. */
async function checkRecords(
  { context }: AttemptView,
  state: RemoteState,
  start: Start,
): Promise<void> {
  const { options, target } = context;
  const { checkpointSeq, sharesSession, wasServerBehind } = start;
  if (wasServerBehind) return;
  await state.checkInterruptedPull();
  // With `since`, or without a session in both checkpoints, nothing shows that the server still has
  // what was recorded earlier.
  if (sharesSession && options.since === undefined) return;
  // A push that compares every change notices by itself which ones the server has lost.
  if (target.isRemote && checkpointSeq === 0 && scopeOf(options) === UNFILTERED_SCOPE) return;
  await state.checkForRestore(target.isRemote && checkpointSeq !== 0 ? options : {});
}

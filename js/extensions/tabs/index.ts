// Lets one tab catch up for all that run the same replication. This file decides which replications
// share a lock, and which of their checkpoints are valid for other tabs. catch-up-lock.ts explains it.
import { isDenial } from '../../core/errors.ts';
import { globals } from '../../platform/environment.ts';
import { getIndexedDbName, usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { scopeOf } from '../../protocol/scope.ts';
import type { Seq } from '../../protocol/types.ts';
import type { DirectionName } from '../../replication/emitters.ts';
import type { AttemptView, Call, CallDirection, Extension } from '../../replication/extension.ts';
import type { ServerPair } from '../../replication/server-pair.ts';
import type { Listeners } from '../../transfer/events.ts';
import { onAbort } from '../../util/async.ts';
import { redactedUrl } from '../../util/url.ts';
import { statusTrackerOf } from '../status/index.ts';
import { CatchUpLock } from './catch-up-lock.ts';

/**
 * A page with this many changes is a backlog, which only one tab should download. For fewer,
 * the requests of a restart would cost more than they save.
 */
const MIN_BACKLOG_CHANGES = 200;

/** Error responses are much smaller than this, so retries do not count as activity. */
const BYTES_PER_ACTIVITY = 10_000;

const locksByCall = new WeakMap<Call, CatchUpLock>();

/** The latest sequence that each direction has reached, and how often that has changed. */
const positions = new WeakMap<CallDirection, { seq: Seq; moveCount: number }>();

export const tabs: Extension = {
  attach(attempt) {
    const { call, pair } = attempt;
    const canCoordinate = globals.navigator?.locks && globals.BroadcastChannel;
    if (!pair || !canCoordinate || !usesIndexedDb(pair.local.pouch)) return undefined;
    const lock = locksByCall.get(call) ?? createLock(attempt, pair);
    locksByCall.set(call, lock);
    return createListeners(attempt, lock);
  },
};

function createListeners(
  { direction, signal, restart }: AttemptView,
  lock: CatchUpLock,
): Listeners {
  const name = nameOf(direction);
  onAbort(signal, () => lock.markStopped(name));
  return {
    async preparing({ waits }) {
      const wait = await lock.startAttempt(name, signal);
      if (wait) waits.push(wait.finished);
    },
    async batchBegun({ page }) {
      const isBacklog = name === 'pull' && page.changes.length >= MIN_BACKLOG_CHANGES;
      if (isBacklog && !(await lock.startBacklog())) restart('another tab is catching up');
    },
    written({ result }) {
      if (result.results.some(isDenial)) lock.markDenied(name);
    },
    batchFinished({ seq }) {
      const previous = positions.get(direction);
      if (seq === undefined || seq === previous?.seq) return;
      positions.set(direction, { seq, moveCount: (previous?.moveCount ?? 0) + 1 });
    },
    caughtUp() {
      if (lock.isCatchingUp(name) && !signal.aborted) lock.markCaughtUp(name);
    },
  };
}

function createLock(
  { call, startPushNow }: AttemptView,
  { local, remote }: ServerPair,
): CatchUpLock {
  const directions = call.directions.filter(({ replication }) => !replication.cancelled);
  const identity = [
    getIndexedDbName(local.pouch),
    redactedUrl(remote.pouch),
    directions.map((each) => [nameOf(each), scopeOf(each.options), each.options.since]),
  ];
  // With per-tab sequences, a push can miss the edits of other tabs. See per-tab-sequences.ts.
  const shareable = directions.filter(
    (each) =>
      isIndependentOfTab(each.options) && (nameOf(each) === 'pull' || !local.hasPerTabSequences),
  );
  return new CatchUpLock({
    name: `pouchdb-fast-sync catch-up ${JSON.stringify(identity)}`,
    directions: directions.map(nameOf),
    shareableDirections: shareable.map(nameOf),
    getProgress: () => ({
      progress: statusTrackerOf(call)?.progressIfSyncing,
      activity: Object.fromEntries(directions.map((each) => [nameOf(each), activityOf(each)])),
    }),
    onHolderProgress: (name, progress) =>
      statusTrackerOf(call)?.showOtherTab(name === 'push', progress),
    // Unless this push advances, that of each waiting tab reads all pulled documents itself.
    onPoll: startPushNow,
    log: local.log,
  });
}

function nameOf({ target }: CallDirection): DirectionName {
  return target._remote ? 'push' : 'pull';
}

/** Returns a number that changes while data is transferred or changes are processed. */
function activityOf(direction: CallDirection): number {
  const { docsWritten, bytesReceived } = direction.stats;
  const moveCount = positions.get(direction)?.moveCount ?? 0;
  return moveCount + docsWritten + Math.floor(bytesReceived / BYTES_PER_ACTIVITY);
}

/**
 * A filter can depend on a closure or on the user. With `since`, or without both checkpoints, a
 * replication does not start where an earlier one has ended.
 */
function isIndependentOfTab({ filter, since, checkpoint = true }: ReplicateOptions): boolean {
  return !filter && since === undefined && checkpoint === true;
}

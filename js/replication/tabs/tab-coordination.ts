// Decides which replications share a catch-up lock, and which of their checkpoints are valid for
// other tabs. catch-up-lock.ts explains the lock.
import type { RemoteState } from '../../pending/remote-state.js';
import { scopeOf } from '../../pending/scope.js';
import { globals } from '../../platform/environment.js';
import { getIndexedDbName, usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
import { redactedUrl } from '../../util/url.js';
import { CatchUpLock, type CatchUpLockOptions, type DirectionName } from './catch-up-lock.js';

export interface TabCoordinationOptions extends Pick<
  CatchUpLockOptions,
  'getProgress' | 'onHolderProgress' | 'onPoll' | 'log'
> {
  remoteState: RemoteState;
  directions: { name: DirectionName; options: ReplicateOptions }[];
}

/** Returns `undefined` if tabs cannot share the local database, or cannot coordinate. */
export function createCatchUpLock({
  remoteState: { local, remote },
  directions,
  ...callbacks
}: TabCoordinationOptions): CatchUpLock | undefined {
  const canCoordinate = globals.navigator?.locks && globals.BroadcastChannel;
  if (!canCoordinate || !usesIndexedDb(local.pouch)) return undefined;

  const identity = [
    getIndexedDbName(local.pouch),
    redactedUrl(remote.pouch),
    directions.map(({ name, options }) => [name, scopeOf(options), options.since]),
  ];
  // With per-tab sequences, a push can miss the edits of other tabs. See pouchdb-internals/adapters/per-tab-sequences.ts.
  const shareable = directions.filter(
    ({ name, options }) =>
      isIndependentOfTab(options) && (name === 'pull' || !local.hasPerTabSequences),
  );
  return new CatchUpLock({
    ...callbacks,
    name: `pouchdb-fast-sync catch-up ${JSON.stringify(identity)}`,
    directions: directions.map(({ name }) => name),
    shareableDirections: shareable.map(({ name }) => name),
  });
}

/**
 * A filter can depend on a closure or on the user. With `since`, or without both checkpoints, a
 * replication does not start where an earlier one has ended.
 */
function isIndependentOfTab({ filter, since, checkpoint = true }: ReplicateOptions): boolean {
  return !filter && since === undefined && checkpoint === true;
}

// Decides whether the exported `verify()` may repair. It is not given the app's sync, so its
// arguments have to show that it transfers nothing which that sync would leave out or encrypt.
import { FastSyncError } from '../../core/errors.ts';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import type { PouchInstance, ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { canonicalUrl } from '../../util/url.ts';
import { findAppCode, placeOf } from './app-code.ts';
import type { DirectionPlan, DirectionPlans } from './plans.ts';
import { type Direction, filterOf, loadSetups, type SyncSetup } from './sync-setups.ts';

export interface RequestedDirection {
  options: ReplicateOptions;
  /** The app has passed its remote database, and options for this very direction. */
  isStated: boolean;
}

/**
 * A direction that the app is known not to replicate is only compared.
 *
 * @throws {FastSyncError} if a repair might bypass a filter or other code of the app's sync.
 */
export async function planRepair(
  local: LocalDatabase,
  remote: PouchInstance,
  requested: Record<Direction, RequestedDirection>,
): Promise<DirectionPlans> {
  const url = canonicalUrl(remote);
  const setups = {
    push: await loadSetups(local, url, 'push'),
    pull: await loadSetups(local, url, 'pull'),
  };
  const isSyncKnown = setups.push.length + setups.pull.length > 0;
  const appCode = findAppCode(local.pouch, remote);

  const plan = (direction: Direction): DirectionPlan => {
    const { options, isStated } = requested[direction];
    const ids = options.doc_ids;
    if (ids?.length === 0) return { options, ids, repair: false };
    if (setups[direction].length === 0 && !isStated) {
      if (isSyncKnown) return { options, ids, repair: false };
      throw refusal(
        'no sync with this server has been started, so its filters and wrappers are unknown',
        'the remote database, with the options "push" and "pull" (empty if they have no filter)',
      );
    }
    const bypassed = setups[direction].flatMap((setup) => setup.appCode);
    assertUsesAll(bypassed, appCode);
    return { ...matchFilter(setups[direction], options, direction), repair: true };
  };
  return { push: plan('push'), pull: plan('pull') };
}

function assertUsesAll(required: string[], appCode: string[]): void {
  const lacking = new Set(required.filter((entry) => !appCode.includes(entry)).map(placeOf));
  if (lacking.size === 0) return;
  throw refusal(
    `the sync passes documents through the app's own ${Array.from(lacking).join(', ')}`,
    'the two database objects of the sync instead of a URL or a new instance',
  );
}

/** `doc_ids` either names documents among those of the sync, or is its filter, and names none. */
function matchFilter(
  setups: SyncSetup[],
  options: ReplicateOptions,
  direction: Direction,
): Omit<DirectionPlan, 'repair'> {
  const isAllowed = (candidate: ReplicateOptions) =>
    setups.every(({ filters }) => filters.length === 0 || filters.includes(filterOf(candidate)));
  const { doc_ids: ids, ...others } = options;
  if (isAllowed(others)) return { options: others, ids };
  if (isAllowed(options)) return { options, ids: undefined };
  throw refusal(`the ${direction} of the sync has a filter`, `that filter in "${direction}"`);
}

function refusal(reason: string, argument: string): FastSyncError {
  const message =
    `verify: nothing was repaired, because ${reason}. ` +
    `Call sync.fastSync.verify() instead, or pass ${argument}.`;
  return new FastSyncError(message, { code: 'fast_sync_unsafe_repair' });
}

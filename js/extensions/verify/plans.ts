// What `verify()` compares in each direction.

import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import { filterOf } from './sync-setups.ts';

export interface DirectionPlan {
  /** The filter and the batch limits of the app's replication. */
  options: ReplicateOptions;
  /** Only these documents, of those that pass the filter. A repair restores them even if purged. */
  ids: string[] | undefined;
  repair: boolean;
}

export type DirectionPlans = Record<'push' | 'pull', DirectionPlan>;

/** With `doc_ids`, both PouchDB and a server ignore some other filters. */
export function selectionOf({ options, ids }: DirectionPlan): {
  options: ReplicateOptions;
  ids?: ReadonlySet<string>;
} {
  const allLeaves = { ...options, style: 'all_docs' };
  if (!ids) return { options: allLeaves };
  if (ids.length === 0) return { options: { doc_ids: ids } };
  if (filterOf(options) === UNFILTERED_SCOPE) return { options: { ...allLeaves, doc_ids: ids } };
  return { options: allLeaves, ids: new Set(ids) };
}

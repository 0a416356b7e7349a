// A scope identifies the set of documents that a replication covers. Scopes are stored, so their
// format must not change.
import { hash } from '../util/hash.ts';
import { type FeedOptions, toChangesOptions } from './changes.ts';

/** The scope of a replication without a filter. */
export const UNFILTERED_SCOPE = 'all';

const DOC_IDS_PREFIX = 'ids';

export function scopeOf(options: FeedOptions): string {
  const { style, doc_ids, selector, view, query_params } = toChangesOptions(options);
  const filter = options.filter && [String(options.filter), query_params];
  if (style === 'all_docs' && !doc_ids && !selector && !view && !filter) return UNFILTERED_SCOPE;
  const prefix = doc_ids ? DOC_IDS_PREFIX : 'filter';
  return `${prefix}-${hash(JSON.stringify([style, doc_ids, selector, view, filter]))}`;
}

/** Whether the scope is that of a replication with `doc_ids`. */
export function isDocIdsScope(scope: string): boolean {
  return scope.startsWith(DOC_IDS_PREFIX);
}

// The boundary between `db.changes()` of pouchdb-core and the live feed of a local adapter.
import type { RawChange } from '../protocol/types.js';
import {
  getCorePrototype,
  isPouchInstance,
  type ChangesFeed,
  type ChangesQuery,
  type PouchInstance,
} from './internals.js';

/** @see `addListener` of `Changes` in pouchdb-utils. `since` is left out, because it advances. */
const REPEATED_OPTIONS = [
  'attachments',
  'binary',
  'conflicts',
  'doc_ids',
  'filter',
  'include_docs',
  'query_params',
  'return_docs',
  'style',
  'view',
];

/** What pouchdb-core passes to `_changes`. It has compiled a selector or a named filter by then. */
export interface LiveAdapterOptions {
  since: number;
  onChange: (row: RawChange) => void;
  /** Ends the feed with an error. */
  complete: (error: unknown) => void;
}

/** Calls PouchDB's own `changes()`, with `adapterChanges` for `_changes`. `db` stays as it is. */
export function changesWithAdapter(
  db: PouchInstance,
  query: ChangesQuery,
  adapterChanges: (options: LiveAdapterOptions) => void,
): ChangesFeed {
  const proxy = new Proxy(db, {
    get(_db, name) {
      if (name === '_changes') return adapterChanges;
      const value: unknown = Reflect.get(db, name);
      if (typeof value !== 'function') return value;
      // A method of a subclass may use private fields, which a proxy lacks.
      return (...args: unknown[]): unknown => Reflect.apply(value, db, args);
    },
  });
  // PouchDB 7 binds the methods of an instance to it.
  const core = getCorePrototype(db);
  if (!isPouchInstance(core)) throw new TypeError('The database does not inherit changes()');
  return core.changes.call(proxy, query);
}

/** Returns the query that a live feed with these options runs after each write. */
export function toRepeatedQuery(options: LiveAdapterOptions): ChangesQuery {
  const entries = Object.entries(options);
  return Object.fromEntries(entries.filter(([name]) => REPEATED_OPTIONS.includes(name)));
}

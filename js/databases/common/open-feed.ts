// Chooses how the changes feed of a database is read.
import type { Database } from '../open.js';
import { PouchDatabase } from '../pouch/pouch-database.js';
import { RestartRequiredError } from '../../core/errors.js';
import { isWrapped } from '../../pouchdb-internals/wrappers.js';
import { throwIfAborted } from '../../util/async.js';
import { CouchChangesReader, type CouchReaderOptions } from '../couch/feed/couch-changes-reader.js';
import { PouchChangesReader, type PouchReaderOptions } from '../pouch/pouch-changes-reader.js';
import type { ChangesReader } from './changes-reader.js';
import { WrappedChangesReader } from '../couch/feed/wrapped-changes-reader.js';

type FeedOptions = Omit<PouchReaderOptions, 'source'> &
  Omit<CouchReaderOptions, 'source'> & { source: Database };

/** Returns a reader of the changes that pass the app's wrappers and the filter. */
export function openFeed(options: FeedOptions): ChangesReader {
  const { source } = options;
  if (source instanceof PouchDatabase) return new PouchChangesReader({ ...options, source });
  const reader = new CouchChangesReader({ ...options, source });
  if (isWrapped(source.pouch, 'changes'))
    return new WrappedChangesReader({ ...options, source, reader });
  return {
    async next() {
      const page = await reader.next();
      throwIfAborted(options.signal);
      if (source.hasCustomFeed) throw new RestartRequiredError('the method changes was replaced');
      return { ...page, changes: page.changes.filter(options.filter) };
    },
    pollNow: () => reader.pollNow(),
  };
}

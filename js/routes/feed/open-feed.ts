// Chooses how the changes feed of a database is read.
import type { Database } from '../choose-route.js';
import { PouchDatabase } from '../plain/pouch-database.js';
import { RestartRequiredError } from '../../errors.js';
import { isWrapped } from '../../pouchdb/wrappers.js';
import { throwIfAborted } from '../../util/async.js';
import { HttpChangesReader, type HttpReaderOptions } from '../planned/feed/http-reader.js';
import { PouchChangesReader, type PouchReaderOptions } from '../plain/pouch-reader.js';
import type { ChangesReader } from './types.js';
import { WrappedChangesReader } from '../planned/feed/wrapped-reader.js';

type FeedOptions = Omit<PouchReaderOptions, 'source'> &
  Omit<HttpReaderOptions, 'source'> & { source: Database };

/** Returns a reader of the changes that pass the app's wrappers and the filter. */
export function openFeed(options: FeedOptions): ChangesReader {
  const { source } = options;
  if (source instanceof PouchDatabase) return new PouchChangesReader({ ...options, source });
  const reader = new HttpChangesReader({ ...options, source });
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

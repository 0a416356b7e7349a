// Reads a server's feed so that the app's wrappers of `db.changes` and its filter are applied.
import { RestartRequiredError } from '../../../core/errors.js';
import { hasCustomFeed, isWrapped } from '../../../pouchdb-internals/wrappers.js';
import { throwIfAborted } from '../../../util/async.js';
import type { ChangesReader, FeedOptions } from '../../common/changes-reader.js';
import type { Server } from '../server/server.js';
import { CouchChangesReader } from './couch-changes-reader.js';
import { WrappedChangesReader } from './wrapped-changes-reader.js';

export function openFeed(source: Server, options: FeedOptions): ChangesReader {
  const reader = new CouchChangesReader({ ...options, source });
  if (isWrapped(source.pouch, 'changes'))
    return new WrappedChangesReader({ ...options, source, reader });
  return {
    async next() {
      const page = await reader.next();
      throwIfAborted(options.signal);
      if (hasCustomFeed(source.pouch))
        throw new RestartRequiredError('the method changes was replaced');
      return { ...page, changes: page.changes.filter(options.filter) };
    },
    pollNow: (isNewNetwork) => reader.pollNow(isNewNetwork),
  };
}

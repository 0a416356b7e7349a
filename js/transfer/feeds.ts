// The options with which both routes read the feed of a transfer.

import type { FeedOptions } from '../databases/common/feed.ts';
import { isLive } from '../pouchdb-internals/members.ts';
import { createChangeFilter, toChangesOptions } from '../protocol/changes.ts';
import type { TransferOptions } from './types.ts';

export function feedOptionsOf(
  { context, task, since = 0, feed, selectRow, needsDocs }: TransferOptions,
  own: Pick<FeedOptions, 'onLateRow' | 'signal'>,
): FeedOptions {
  const { options, log } = context;
  const filter = createChangeFilter(options, (error) =>
    log.warn('The filter threw; the change passes', error),
  );
  return {
    ...feed,
    onLateRow: own.onLateRow,
    signal: own.signal,
    changesOptions: { ...toChangesOptions(options), ...(needsDocs && { include_docs: true }) },
    since,
    isLive: task === 'replicate' && isLive(options),
    batchSize: options.batch_size,
    filter: selectRow ? (row) => selectRow(row) && filter(row) : filter,
  };
}

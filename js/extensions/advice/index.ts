// Tells the `logger` when options that were set for PouchDB's replicator have slowed the plugin down.
// They are still obeyed, because they may protect a server.
import { BUILTIN_BATCH_SIZE } from '../../core/options.js';
import { FIRST_PAGE_ROWS } from '../../databases/common/changes-reader.js';
import { requestedBatchSize } from '../../pipeline/batch-limits.js';
import type { CallDirection, Extension } from '../../replication/extension.js';

/** Fewer batches cost too few round trips to mention. */
const MIN_BACKLOG_BATCHES = 3;

const warnedDirections = new WeakSet<CallDirection>();

export const advice: Extension = {
  attach({ context, direction }) {
    const { source, target, options, log } = context;
    const batchSize = requestedBatchSize(options) ?? Infinity;
    if (batchSize >= FIRST_PAGE_ROWS || !(source.isRemote || target.isRemote)) return undefined;

    const name = options.batch_size === undefined ? 'batches_limit' : 'batch_size';
    const minChangeCount = Math.max(MIN_BACKLOG_BATCHES * batchSize, BUILTIN_BATCH_SIZE);
    let changeCount = 0;
    return {
      beforeBatch({ page }) {
        // Only the batches of a backlog are full.
        changeCount = page.changes.length === batchSize ? changeCount + batchSize : 0;
        if (changeCount < minChangeCount || warnedDirections.has(direction)) return;
        warnedDirections.add(direction);
        log.warn(
          `\`${name}: ${options[name]}\` has limited a backlog. Without that option, it takes fewer round trips`,
        );
      },
    };
  },
};

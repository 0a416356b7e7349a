// Tells the `logger` when options that were set for PouchDB's replicator have slowed the plugin down.
// They are still obeyed, because they may protect a server.
import { BUILTIN_BATCH_SIZE, requestedBatchSize } from '../../core/options.ts';
import { serverOf } from '../../databases/open.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import type { CallDirection, Extension } from '../../replication/extension.ts';

/** The changes in a batch without these options. */
const OWN_BATCH_SIZE = 1_000;

/** Fewer batches cost too few round trips to mention. */
const MIN_BACKLOG_BATCHES = 3;

const OPTION_NAMES = ['batch_size', 'batches_limit'] as const;

const warnedDirections = new WeakSet<CallDirection>();

export const advice: Extension = {
  attach({ context, direction }) {
    const { source, target, options, log } = context;
    const batchSize = requestedBatchSize(options) ?? Infinity;
    // Without the engine, a size above PouchDB's makes little difference.
    const isPlanned = Boolean(serverOf(source) ?? serverOf(target));
    const isSmall = isPlanned ? batchSize < OWN_BATCH_SIZE : batchSize <= BUILTIN_BATCH_SIZE;
    if (!isSmall || !(source.isRemote || target.isRemote)) return undefined;

    const minChangeCount = Math.max(MIN_BACKLOG_BATCHES * batchSize, BUILTIN_BATCH_SIZE);
    let changeCount = 0;
    return {
      batchBegun({ page }) {
        // Only the batches of a backlog are full.
        changeCount = page.changes.length === batchSize ? changeCount + batchSize : 0;
        if (changeCount < minChangeCount || warnedDirections.has(direction)) return;
        warnedDirections.add(direction);
        log.warn(describeLimit(options));
      },
    };
  },
};

/** Names both options if both are set, because `batches_limit` alone can mean smaller batches. */
function describeLimit(options: ReplicateOptions): string {
  const names = OPTION_NAMES.filter((name) => options[name] !== undefined);
  const settings = names.map((name) => `\`${name}: ${options[name]}\``).join(' with ');
  const subject = names.length > 1 ? 'these options' : 'that option';
  return `${settings} has limited a backlog. Without ${subject}, it takes fewer round trips`;
}

// Lets PouchDB's built-in replicator continue a replication, behind the emitter that the app holds.
//
// That is needed if a wrapper of `db.changes()` withholds or delays events. The built-in replicator
// accepts an event for as long as it runs, which is much longer than the plugin would. The plugin
// cannot tell a late event from one that never comes, so it could only lose a document or expose it.
import type { BuiltinReplication } from '../pouchdb-internals/members.ts';
import { withoutUndefined } from '../util/clone.ts';
import type { Direction } from './direction.ts';
import type { Counters } from './emitters.ts';
import type { ReplicationResult } from './events.ts';

/** The events of pouchdb-replication that have no counters. */
const PLAIN_EVENTS = ['active', 'paused', 'denied', 'checkpoint'];

const warnedSources = new WeakSet<object>();

/**
 * Resolves when the built-in replicator has started. It then ends the replication.
 *
 * @param counters - What the plugin has replicated. It is added to the built-in replicator's results.
 * @param checkpointWritten - Resolves when the checkpoint to continue from is written.
 */
export async function fallBackToBuiltin(
  direction: Direction,
  counters: Counters,
  checkpointWritten: Promise<void> | undefined,
): Promise<void> {
  const { replication, context, group } = direction;
  warnOnce(direction);
  context.stats.end();
  replication.setCancelHandler(() => {});
  await checkpointWritten;

  context.events.notify({ type: 'handedOver' });
  // `since` has been stored as the checkpoint. PouchDB checks some options with `in`.
  const builtinOptions = withoutUndefined({ ...context.options, since: undefined });
  const builtin = group.startBuiltinReplicator(builtinOptions);
  forwardEvents(builtin, direction, counters);
  replication.setCancelHandler(() => builtin.cancel());
  if (replication.cancelled) builtin.cancel();
  else builtin.state = replication.state;
}

function warnOnce({ context: { source, log } }: Direction): void {
  if (warnedSources.has(source.pouch)) return;
  warnedSources.add(source.pouch);
  log.warnAboutSetup(
    "PouchDB's built-in replicator continues, because a wrapper of db.changes() withholds or " +
      'delays `change` events. Emit each event before the result, or remove its row from the result.',
  );
}

function forwardEvents(
  builtin: BuiltinReplication,
  direction: Direction,
  counters: Counters,
): void {
  const { replication } = direction;
  let earlier: Counters | undefined = counters;
  const withEarlier = <Result extends Counters>(result: Result) =>
    earlier ? addCounters(result, earlier) : result;
  const emit = (event: string, value: unknown) => {
    if (!replication.cancelled) replication.state = builtin.state;
    replication.emit(event, value);
  };

  for (const event of PLAIN_EVENTS) builtin.on(event, (value: unknown) => emit(event, value));
  builtin.on('change', (info: Counters) => emit('change', withEarlier(info)));
  builtin.on('requestError', (error: { result: Counters }) => {
    error.result = withEarlier(error.result);
    // PouchDB counts from zero after each failure.
    earlier = undefined;
    emit('requestError', error);
  });
  builtin.on('complete', (result: ReplicationResult) =>
    direction.end({ event: 'complete', value: withEarlier(result) }),
  );
  builtin.on('error', (error: Error & { result: Counters }) => {
    error.result = withEarlier(error.result);
    direction.end({ event: 'error', value: error });
  });
}

function addCounters<Result extends Counters>(result: Result, earlier: Counters): Result {
  return {
    ...result,
    docs_read: earlier.docs_read + result.docs_read,
    docs_written: earlier.docs_written + result.docs_written,
    doc_write_failures: earlier.doc_write_failures + result.doc_write_failures,
    errors: [...earlier.errors, ...result.errors],
  };
}

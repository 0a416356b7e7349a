// The `first` option: a pull without a checkpoint writes a few documents before all others, so that
// an app can show recent ones without waiting for the whole sync. If that fails, they arrive later.
import { serverOf } from '../../databases/open.ts';
import type { TransferAhead } from '../../pipeline/hooks.ts';
import type { RevisionRef } from '../../protocol/types.ts';
import type { First } from '../../public-types.ts';
import type { AttemptView, CallDirection, Extension } from '../../replication/extension.ts';
import { listFirstChanges } from './first-rows.ts';

/** The directions that have emitted the `first` event. */
const finishedDirections = new WeakSet<CallDirection>();

export const first: Extension = {
  attach(attempt) {
    const { source, target, pluginOptions } = attempt.context;
    const option = pluginOptions.first;
    const isPull = source.isRemote && !target.isRemote;
    if (!option || !isPull || finishedDirections.has(attempt.direction)) return undefined;
    return { beforeFeed: (transfer) => transferFirst(attempt, option, transfer) };
  },
};

/** Never rejects. */
async function transferFirst(
  attempt: AttemptView,
  option: First,
  transfer: TransferAhead,
): Promise<void> {
  const { context, signal } = attempt;
  const server = serverOf(context.source);
  // The plain route ignores the option, but the app may be waiting for the event.
  if (!server) return emitFirst(attempt, []);
  try {
    const listing = listFirstChanges(server, option, context);
    // This comes second, so that the request for the feed is among the first ones.
    server.prepareReads();
    const changes = await listing;
    if (signal.aborted) return;
    const stored = await transfer(changes);
    if (stored && !signal.aborted) emitFirst(attempt, stored);
  } catch (error) {
    if (signal.aborted) return;
    context.log.warn(
      'Fetching the `first` documents failed; they will arrive with the others',
      error,
    );
  }
}

function emitFirst({ call, direction }: AttemptView, stored: RevisionRef[]): void {
  const info = { ids: Array.from(new Set(stored.map(({ id }) => id))) };
  finishedDirections.add(direction);
  if (call.emitter !== direction.replication) call.emitter.emit('first', info);
  direction.replication.emit('first', info);
}

// The status: `fastSync.status` and its event. The tracker derives the state, the meter estimates the
// progress, and the counter counts the pending uploads.
import type { Status } from '../../public-types.ts';
import type { Call, Extension } from '../../replication/extension.ts';
import { remoteStateOf } from '../pending/index.ts';
import { StatusStore } from './status-store.ts';
import { StatusTracker } from './status-tracker.ts';

/** The tracker is created for the first attempt, when the databases are open. */
const statusesByCall = new WeakMap<Call, { store: StatusStore; tracker?: StatusTracker }>();

export const status: Extension = {
  describe(call) {
    const store = new StatusStore();
    statusesByCall.set(call, { store });
    call.emitter.on('newListener', (event: string) => {
      if (event === 'status') store.markObserved();
    });
    watchForEarlyEnd(call, store);
    return {
      get status() {
        store.markObserved();
        return store.current;
      },
    };
  },

  attach(attempt) {
    const { call } = attempt;
    const entry = statusesByCall.get(call);
    if (!entry) return undefined;
    entry.tracker ??= new StatusTracker(call, entry.store, remoteStateOf(call));
    return entry.tracker.attach(attempt);
  },
};

/** Returns `undefined` before the first attempt. */
export function statusTrackerOf(call: Call): StatusTracker | undefined {
  return statusesByCall.get(call)?.tracker;
}

/** Updates the status of a replication that ends before anything else has done so. */
function watchForEarlyEnd({ emitter, directions }: Call, store: StatusStore): void {
  const show = (end: Pick<Status, 'state' | 'error'>) => {
    if (store.current.state !== 'connecting') return;
    store.set({ ...store.current, ...end });
    emitter.emit('status', store.current);
  };
  for (const { replication } of directions) {
    replication.prependListener('complete', () => {
      if (directions.every((each) => each.replication.cancelled))
        show({ state: 'stopped', error: null });
    });
    replication.prependListener('error', (error: unknown) => {
      show({ state: 'error', error: error instanceof Error ? error : new Error(String(error)) });
    });
  }
}

// Starts the replications whose objects their callers hold already. Loaded with the first
// of them.
import { open } from '../database/database.js';
import { recognize } from '../platform/environment.js';
import { RemoteState } from '../uploads/remote-state.js';
import { replicationId } from '../pouchdb/replication-id.js';
import { progressOf } from '../status/progress.js';
import { emitterOf } from './emitters.js';
import { Run } from './replicator.js';
import { Status } from '../status/status-tracker.js';
import { watchWorld } from '../platform/connectivity.js';

/**
 * Both directions of a `sync` share the two databases.
 * @param {object} given
 * @param {any} given.PouchDB
 * @param {any} given.stock PouchDB's own `replicate`
 * @param {import('../options.js').Options} given.chosen
 * @param {any} given.emitter what the caller holds
 * @param {import('../status/status-tracker.js').Shown} given.shown its status
 * @param {any[]} given.databaseArgs the two handles or names that the caller passed
 * @param {{ replication: any, source: any, target: any, options: any, stats: import('../stats.js').Stats }[]} given.directions
 */
export async function start({ PouchDB, stock, chosen, emitter, shown, databaseArgs, directions }) {
  recognize(PouchDB, emitterOf(PouchDB));
  const count = (/** @type {[string, number, number?]} */ ...figures) =>
    directions[0].stats.count(...figures);
  const handles = [...new Set(directions.flatMap(({ source, target }) => [source, target]))];
  const databases = new Map();
  await Promise.all(
    handles.map(async (handle) =>
      databases.set(handle, await open(handle, PouchDB, count, chosen.stallTimeout)),
    ),
  );
  for (const [handle, database] of databases) {
    // The app cannot use a handle that we opened from a URL.
    if (database.isRemote && databaseArgs.includes(handle)) database.scheduleHandleSetup();
  }
  const running = new Set(directions);
  const lasts = directions.some(
    ({ options }) => options.live || options.continuous || options.retry,
  );
  const leave = !lasts
    ? () => {}
    : watchWorld((isNewNetwork) => {
        if (isNewNetwork) for (const database of databases.values()) database.renew();
        for (const { replication } of running) replication.run?.wakeUp(isNewNetwork);
      });
  const closed = (/** @type {any} */ direction) => {
    running.delete(direction);
    if (running.size > 0) return;
    leave();
    for (const database of databases.values()) database.close();
  };
  const [first] = directions;
  const remoteState = remoteStateOf(databases.get(first.source), databases.get(first.target));
  const push = directions.find(({ target }) => target._remote);
  const status = new Status({ emitter, shown, directions, remoteState, push });
  /** @param {unknown} direction @returns {import('./replicator.js').Hooks} */
  const hooksOf = (direction) => ({
    async onRemoteBehind() {
      if (!remoteState) return;
      for (const other of running) if (other !== direction) other.replication.run?.restart();
      // The push's checkpoint may not show the restore: it may have been written again since.
      await remoteState.checkForRestore(push?.options ?? {});
    },
    onSkipped() {
      if (direction === push) status.onPushAdvanced();
    },
    beforeComplete: () => status.settled(),
  });
  // What is new on the server is what people wait for: the pull asks first. A browser has few connections.
  let after = Promise.resolve();
  for (const direction of [...directions].reverse()) {
    const { replication, stats, ...ends } = direction;
    const options = { ...direction.options, batch_size: rowsOf(direction.options) };
    const [source, target] = [databases.get(ends.source), databases.get(ends.target)];
    if (replication.cancelled) {
      closed(direction);
      continue;
    }
    const before = after;
    let asked = () => {};
    after = new Promise((resolve) => {
      asked = resolve;
    });
    replication.run = new Run({
      replication,
      place: { source, target, options, chosen, stats, progress: progressOf(replication, stats) },
      remoteState,
      hooks: hooksOf(direction),
      id: (ends) => replicationId(PouchDB, stock, ends, options),
      after: before,
      asked,
      closed: () => closed(direction),
    });
    replication.run.handle({ type: 'begin' });
  }
}

/**
 * Nothing where both are on this device, or neither.
 * @param {import('../database/database.js').Database} source @param {import('../database/database.js').Database} target
 */
function remoteStateOf(source, target) {
  const isServer = (/** @type {import('../database/database.js').Database} */ { handle }) =>
    Boolean(handle._remote);
  if (isServer(source) === isServer(target)) return null;
  return isServer(source) ? new RemoteState(target, source) : new RemoteState(source, target);
}

/**
 * What is no number of rows counts as none. The engine counts with 32 bits.
 * @param {{ batch_size?: any }} options
 */
function rowsOf({ batch_size: rows }) {
  return rows > 0 ? Math.min(Math.ceil(rows), 1_000_000) : undefined;
}

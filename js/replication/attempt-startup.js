// Opening an app: the device knows where it stood. So the feed is asked for from there at once,
// beside everything that has to be known before anything may be written.
import { isEmpty, lacksAny } from '../database/database.js';
import { remembered } from '../database/server-cache.js';
import { fetchFirst } from '../pipeline/priority-docs.js';
import { Pipeline } from '../pipeline/pipeline.js';
import { WentBack } from '../errors.js';
import { PushTracker } from '../uploads/push-tracker.js';
import { Checkpoints, isRelativeSeq, untilEnded } from './checkpointer.js';

/** As the engine asks for documents first (src/wasm/ask.rs). */
const BULK_GET = '_bulk_get?revs=true&r=1';

/**
 * @typedef {{ id: () => Promise<string> }} End
 *
 * @typedef {object} Ahead
 * @property {string} [id] of the replication, where the server is known
 * @property {any} since
 * @property {boolean} targetEmpty
 * @property {boolean} isSame it ran before, between the same databases
 * @property {() => void} [warm] prepares for documents
 */

/**
 * The server's database, and the one of this device, where the two are that.
 * @param {import('../pipeline/pipeline.js').Place} place
 */
function ends({ source, target }) {
  if (source.isRemote && !target.isRemote) return { remote: source, local: target };
  if (target.isRemote && !source.isRemote) return { remote: target, local: source };
  return null;
}

/**
 * Where the replication most likely begins, without a request.
 * @param {import('../pipeline/pipeline.js').Place} place
 * @param {(ends: End[]) => Promise<string>} idOf the replication between two databases
 * @returns {Promise<Ahead | null>}
 */
async function lookAhead(place, idOf) {
  const { source, target } = place;
  const both = ends(place);
  if (!both) return null;
  const { remote, local } = both;
  const known = remembered(local.handle, remote.handle).catch(
    () => /** @type {{ id?: string, isCouch?: boolean }} */ ({}),
  );
  const targetEmpty = local === target && (await isEmpty(local));
  const { id: server, isCouch } = await known;
  if (!server) return targetEmpty ? { since: 0, targetEmpty, isSame: false } : null;
  remote.remembered = server;
  remote.transport.lockout.raiseLimit();
  const warm = () => remote.warm(BULK_GET);
  const end = { id: async () => server };
  const id = await idOf(source === remote ? [end, target] : [source, end]);
  await untilEnded(id);
  const { last_seq: since, session_id: session } = await local.getLocal(id).catch(() => ({}));
  return {
    id,
    since: since || 0,
    targetEmpty,
    isSame: Boolean(session),
    ...(isCouch && source === remote && { warm }),
  };
}

/**
 * An attempt begins.
 * @param {import('./replicator.js').Run} run
 * @param {number} attempt
 * @returns {Promise<{ type: 'begun', since: any } | undefined>} nothing where something else happened meanwhile
 */
export async function open(run, attempt) {
  const { parts, place, remoteState } = run;
  const { source, target, options, chosen } = place;
  run.startTime = new Date().toISOString();
  place.stats.isAgain = true;
  await run.after;
  if (attempt > 1) remoteState?.reset();
  const mayLook = attempt === 1 && run.since === undefined && (options.checkpoint ?? true) === true;
  let ahead = mayLook ? await lookAhead(place, run.id) : null;
  if (!run.isStarting(attempt)) return undefined;
  /** @type {Promise<Set<string>> | undefined} */
  let first;
  /** @type {import('../changes/http-reader.js').OnReconnect} */
  const onReconnect = ({ wasOutage }) => {
    // Without checkpoints nothing reveals a restore, so the feed is read again, as by PouchDB.
    if (options.checkpoint === false && wasOutage) run.restart();
    else run.checkpoints?.checkSource();
  };
  /** @param {any} since @param {{ targetEmpty: boolean, isSame: boolean }} known */
  const begin = (since, { targetEmpty, isSame }) => {
    run.pipeline?.stop();
    const isPull = source.isRemote && !target.isRemote;
    if (chosen.first && isPull && targetEmpty) first ??= tellFirst(run, attempt);
    run.tracker =
      run.isPush && remoteState ? new PushTracker(remoteState, options, since) : undefined;
    run.pipeline = new Pipeline(place, since, parts, {
      targetEmpty,
      isSame,
      first,
      push: run.tracker,
      isRetry: attempt > 1,
      onReconnect,
    });
  };
  // A server's database is there, or is made, before anything is written. One that we know says so by its answers.
  const isThere = () => Promise.all([source, target].map((end) => end.isRemote && end.ready()));
  const there = ahead?.id ? undefined : isThere();
  there?.catch(() => {});
  if (ahead) begin(ahead.since, ahead);
  ahead?.warm?.();
  // To begin with, few requests may carry a password: those for the database and its feed go first.
  if (there && ahead) {
    await there;
    // The replication's id needs it.
    if (source.isRemote) source.greet();
  }
  const actual = Promise.all([run.id([source, target]), remoteState?.ledger()]);
  actual.catch(() => {});
  if (there) {
    run.asked();
    await there;
  }
  // A new device has nothing to push. Reading its feed later would mean reading everything that the pull writes.
  const isNewDevice = mayLook && !ahead && run.isPush && remoteState && (await isEmpty(source));
  if (isNewDevice && run.isStarting(attempt)) {
    ahead = { since: 0, targetEmpty: false, isSame: false };
    begin(ahead.since, ahead);
  }
  const id = ahead?.id ?? (await actual)[0];
  if (!run.isStarting(attempt)) return undefined;
  const checkpoints = new Checkpoints({
    source,
    target,
    id,
    checkpoint: options.checkpoint,
    rollbacks: parts.rollbacks,
    targetLacks: (samples) => lacksAny(target, samples),
    onError: (error) => run.fail(error, attempt),
  });
  run.checkpoints = checkpoints;
  if (run.since !== undefined) await beginAt(run, checkpoints);
  const reading = checkpoints.read();
  run.asked();
  const { since, sharesSession: isSame, isSourceAhead, isTargetAhead } = await reading;
  if ((await actual)[0] !== id)
    throw new WentBack('The URL leads to a different server than before');
  // A server is asked what it holds only once.
  const targetEmpty =
    ahead?.targetEmpty ?? (place.stats.docsWritten === 0 && (await isEmpty(target)));
  if (run.isPush && isSourceAhead) await remoteState?.rewind();
  const skipsUnchecked = since !== 0 && (options.since !== undefined || !isSame);
  if (run.isPush && skipsUnchecked) await remoteState?.checkForRestore(options);
  if (!run.isPush && isTargetAhead) await run.hooks.onRemoteBehind();
  // If the two checkpoints say something else than ours, what was asked for ahead is thrown away.
  const agrees =
    run.pipeline && !run.pipeline.failure && since === ahead?.since && isSame === ahead?.isSame;
  if (ahead?.id && !(agrees && isSame)) await isThere();
  // Apps may delete the remote database once the replication is active, and a late setup would recreate it.
  await Promise.all([source, target].map((end) => end.isRemote && end.handleSetupSettled()));
  // From here on nothing waits: what follows belongs to the attempt that is under way.
  if (!run.isStarting(attempt)) return undefined;
  const resumeSeq = parts.retryQueue.resume(checkpoints.fingerprint);
  if (!agrees) begin(resumeSeq ?? since, { targetEmpty, isSame });
  run.task.begin(since);
  return { type: 'begun', since };
}

/** Where the caller says. @param {import('./replicator.js').Run} run @param {Checkpoints} checkpoints */
async function beginAt(run, checkpoints) {
  const since = isRelativeSeq(run.since) ? (await run.place.source.info()).update_seq : run.since;
  if (since === undefined) throw new Error('the source does not tell how far it is');
  // A restart must not resolve 'now' to a later sequence.
  run.since = since;
  await checkpoints.overwrite(since);
  run.since = undefined;
}

/**
 * The option `first`: its event comes when the documents can be read.
 * @param {import('./replicator.js').Run} run @param {number} attempt
 * @returns {Promise<Set<string>>} the revisions, as `id rev`
 */
async function tellFirst(run, attempt) {
  const isOver = () => run.machine.attempt !== attempt || run.replication.cancelled;
  const { signal } = run;
  try {
    const confirm = async (/** @type {any[]} */ rows) => run.remoteState?.recordPulled(rows);
    const writing = fetchFirst(run.place, run.parts, run.place.chosen.first ?? {}, signal, confirm);
    // Not before it: the feed has to be among the first requests.
    /** @type {import('../database/http-database.js').Remote} */ (run.place.source).warm(BULK_GET);
    const written = await writing;
    const ids = [...new Set([...written].map((each) => each.slice(0, each.lastIndexOf(' '))))];
    if (!isOver()) run.replication.emit('first', { ids });
    return written;
  } catch {
    // They come with all others.
    return new Set();
  }
}

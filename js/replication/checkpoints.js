// Where a replication stands, kept in a `_local` document of each of the two databases,
// as PouchDB and CouchDB keep it (pouchdb-checkpointer): either continues what the other
// began. What is saved may lag behind what was written, and never leads.
import { remoteIdentity } from '../databases/identity.js';
import { WentBack } from '../errors.js';
import { pause } from '../pause.js';

/** Sessions that a document names; as PouchDB. */
const HISTORY = 5;
/** ms between two writes while more is to come. A replication that breaks off reads so much again. */
const INTERVAL_MS = 1_000;
/** The same once a live replication has caught up; and where nothing had to be written: to compare that again costs little. */
export const LIVE_MS = 3_000, LAZY_MS = 300_000;
/** For this long (ms) after it was read, a document need not be read again before it is written. */
const TRUSTED_MS = 500;
/** Another tab may write the same document. */
const TRIES = 5;

/** @typedef {import('../databases/index.js').Database} Database */

/** @typedef {{ seq: any, due: number, isLazy: boolean, isVoid?: boolean }} Next */

/** What replications that ended are still writing, by their id: who starts again waits for it. @type {Map<string, Promise<void>>} */
const ending = new Map();

/** Until a replication that was cancelled has written where it stood. @param {string} id */
export function untilEnded(id) {
  return ending.get(id);
}

/** Those of one attempt: each has a session of its own, so that two documents of one session are of one feed. */
export class Checkpoints {
  /**
   * @param {object} given
   * @param {Database} given.source
   * @param {Database} given.target
   * @param {string} given.id of the replication
   * @param {boolean | 'source' | 'target' | undefined} given.checkpoint where PouchDB's option of that name wants them
   * @param {(error: any) => void} given.failed a write failed that nobody waits for
   */
  constructor({ source, target, id, checkpoint, failed }) {
    this.id = id;
    const session = `${Date.now().toString(36)}-${Math.random().toString(36).slice(2)}`;
    this.source = checkpoint === false || checkpoint === 'target' ? null : new Log(source, id, session);
    this.target = checkpoint === false || checkpoint === 'source' ? null : new Log(target, id, session);
    this.failed = failed;
    /** What is to be written next, and when (ms, on the clock of `performance`). @type {Next | null} */
    this.next = null;
    /** Until all that was saved is written. @type {Promise<void> | null} */
    this.writing = null;
    /** The next one, unless it can wait longer. */
    this.due = performance.now() + INTERVAL_MS;
    /** What was read, or saved last. @type {any} */
    this.reached = 0;
    /** Why the source's document lags behind, where it is on this device. @type {any} */
    this.lag = undefined;
    /** Ends the wait for the next write. */
    this.hurry = () => {};
    /** Deletions are skipped until the feed's end: the target's document says so, for a sync that goes on another time. */
    this.skipsDeleted = false;
  }

  /** The sequence that both databases have reached; 0 where there is none. */
  async read() {
    await untilEnded(this.id);
    const since = await this.common();
    for (const log of [this.source, this.target]) if (log) log.isCommon = since !== 0;
    this.reached = since;
    return since;
  }

  async common() {
    const { source, target } = this;
    const ofSource = source?.read();
    ofSource?.catch(() => {});
    if (!target) return (await ofSource)?.last_seq || 0;
    const there = await target.read();
    if (!there) return 0;
    if (!source) return there.last_seq || 0;
    const here = await ofSource;
    // It is read only, and what it says is older than what was just saved.
    if (source.refused) return there.last_seq || 0;
    if (here) return here.version === there.version ? sharedSeq(here, there) : 0;
    // The source has none, but the target has: it was lost, or the source is read only.
    if (!there.last_seq) return 0;
    await this.writeSource(source, 0);
    return source.refused ? there.last_seq : 0;
  }

  /**
   * Which sessions the two databases named last: as long as they do, they are the same databases
   * as then, and nobody else went on. Nothing where one of them names none.
   */
  get mark() {
    const logs = [this.source, this.target].filter((log) => log !== null);
    const sessions = logs.map(({ last }) => last?.session_id && `${last.session_id} ${last.last_seq}`);
    return sessions.length > 0 && sessions.every(Boolean) ? sessions.join() : undefined;
  }

  /** Both databases know a session of this replication: they are the same ones as then. */
  get agree() {
    const [here, there] = [this.source, this.target].map((log) => sessionsOf(log?.last ?? {}));
    return here.some(([id]) => there.some(([other]) => other === id));
  }

  /** The source has saved more than the target now says: that was restored, or made anew. */
  get wentBack() {
    return parseInt(this.source?.last?.last_seq, 10) > parseInt(this.reached, 10);
  }

  /** The source says so too, from now on. */
  async goBack() {
    if (this.source) await this.writeSource(this.source, this.reached);
  }

  /** Stays where it is, and is written down there, even at the beginning. @returns {Promise<string | undefined>} the {@link mark} */
  async hold() {
    if (!this.mark) this.save(this.reached);
    await this.settle();
    return this.mark;
  }

  /**
   * Saves it soon; {@link settle} waits for it.
   * @param {any} seq
   * @param {number} [ms] it can wait
   */
  save(seq, ms) {
    if (!this.source && !this.target) return;
    this.reached = seq;
    const due = ms ? performance.now() + ms : this.due;
    if (this.next) {
      const { next } = this;
      Object.assign(next, { seq, due: Math.min(due, next.due), isLazy: next.isLazy && Boolean(ms) });
      // It waits until it is due anew.
      this.hurry();
      return;
    }
    this.next = { seq, due, isLazy: Boolean(ms) };
    // A cancelled replication would write over it.
    const writing = this.write(this.next, Promise.all([this.writing, ending.get(this.id)])).finally(() => {
      // Behind one that failed, the next was not tried.
      if (this.writing === writing) this.writing = this.next = null;
    });
    this.writing = writing;
    writing.catch(this.failed);
  }

  /** Until everything that was saved before is written. What is saved meanwhile can wait. @throws what the databases answered */
  async settle() {
    if (this.next) this.next.due = 0;
    this.hurry();
    await this.writing;
  }

  /**
   * Nothing more is saved.
   * @param {boolean} [isCancelled] the caller may delete the databases now, and make them anew: what can wait is not
   *   written any more, and nothing without a look at them
   */
  close(isCancelled = false) {
    const { id, next } = this;
    if (isCancelled && next) next.isVoid = next.isLazy;
    if (isCancelled) for (const log of [this.source, this.target]) if (log) log.known = null;
    const done = this.settle().catch(() => {}).then(() => {
      if (ending.get(id) === done) ending.delete(id);
    });
    ending.set(id, done);
    return done;
  }

  /** @param {Next} next @param {Promise<any>} before */
  async write(next, before) {
    await before;
    for (let wait; (wait = next.due - performance.now()) > 0;) await pause(wait, (end) => { this.hurry = end; });
    if (next.isVoid) return;
    this.next = null;
    this.due = performance.now() + INTERVAL_MS;
    // The target first: what the source says has then been reached there.
    if (this.target) await this.target.write(next.seq, this.skipsDeleted || undefined);
    if (this.source) await this.writeSource(this.source, next.seq);
  }

  /**
   * A source that refuses it is read only, or too busy: it is asked again later at most.
   * @param {Log} source @param {any} seq
   */
  async writeSource(source, seq) {
    if (source.refused) return;
    try {
      await source.write(seq);
      this.lag = undefined;
    } catch (/** @type {any} */ error) {
      if (error.code === 'fast_sync_recreated' || error instanceof WentBack) throw error;
      if (Math.floor(error.status / 100) === 4) source.refused = error.status !== 429 && error.status !== 408;
      else if (source.db.isRemote) throw error;
      // A full disk must not stop a push: it is told at the end.
      else this.lag = error;
    }
  }
}

/** One `_local` document. */
class Log {
  /** @param {Database} db @param {string} id @param {string} session */
  constructor(db, id, session) {
    this.db = db;
    this.id = id;
    this.session = session;
    this.refused = false;
    /** The other database knows a session of it; undefined until both were read. @type {boolean | undefined} */
    this.isCommon = undefined;
    /** When it was there last (ms, on the clock of `performance`). */
    this.seen = 0;
    /** As it was read first, or written last. @type {any} */
    this.last = undefined;
    /** As the database has it. @type {Promise<any> | null} */
    this.known = null;
  }

  /** Nothing where there is none. @returns {Promise<any>} */
  async read() {
    this.known ??= this.db.getLocal(this.id).then((/** @type {any} */ doc) => {
      this.seen = performance.now();
      this.last ??= doc;
      return doc;
    }).catch((/** @type {any} */ error) => {
      if (error.status === 404) return undefined;
      this.known = null;
      throw error;
    });
    return this.known;
  }

  /**
   * The database is an older copy, or was made anew and another replication began there.
   * Somebody else who only lags behind keeps what was written last among the sessions.
   * @param {any} found
   */
  wentBack(found) {
    const { session_id: session, last_seq: seq } = this.last ?? {};
    const isKept = sessionsOf(found).some(([id, reached]) => id === session && reached === seq);
    return !isKept && parseInt(found.last_seq, 10) < parseInt(seq, 10);
  }

  /** @param {any} seq @param {boolean} [skipsDeleted] */
  async write(seq, skipsDeleted) {
    const { last, session } = this;
    const isAt = (/** @type {any} */ doc) => doc?.last_seq === seq && doc.skipsDeleted === skipsDeleted;
    if (isAt(last) && last.session_id === session) return;
    if (this.seen > 0 && performance.now() - this.seen > TRUSTED_MS) this.known = null;
    for (let tries = 1; ; tries++) {
      const found = await this.read();
      // CouchDB takes any revision of such a document. But where it is gone, all that was
      // written before is gone with it, and to note this sequence would hide that.
      if (this.seen > 0 && !found) throw recreated(this.db);
      if (found && this.wentBack(found)) throw new WentBack(`${remoteIdentity(this.db.handle.name)} was restored`);
      const doc = found ?? {};
      // Of two that name the same sequence in sessions of their own, the next replication learns nothing.
      if (isAt(doc) && (this.isCommon || doc.session_id === session)) return;
      // Where the caller says where to begin, what was reached before counts no more.
      const before = this.isCommon === undefined ? [] : doc.history ?? [];
      const others = before.filter((/** @type {any} */ entry) => entry.session_id !== session);
      const history = [{ last_seq: seq, session_id: session }, ...others].slice(0, HISTORY);
      const next = { ...doc, _id: this.id, session_id: session, history, replicator: 'pouchdb', version: 1, last_seq: seq, skipsDeleted };
      try {
        await this.db.putLocal(next);
        this.seen = performance.now();
        this.last = next;
        // The database may be deleted and created again before the next one.
        this.known = null;
        return;
      } catch (/** @type {any} */ error) {
        this.known = null;
        if (error.status !== 409) throw error;
        // It may lag behind: another one follows.
        if (tries === TRIES) return;
      }
    }
  }
}

/** @param {Database} db */
function recreated({ handle: { name } }) {
  const message = `${remoteIdentity(name)} was deleted and created again`;
  return Object.assign(new Error(message), { name: 'fast_sync_error', code: 'fast_sync_recreated', status: 500, error: true });
}

/**
 * Where the newest session that both know was. The source's document is written last, and
 * so never leads, unless the target is an older copy of itself: a restored backup. Then
 * the target's own sequence is the one that it has reached.
 * @param {any} source @param {any} target
 */
function sharedSeq(source, target) {
  // Very old ones name no session.
  if (!source.session_id && !target.session_id) return source.last_seq === target.last_seq ? source.last_seq || 0 : 0;
  const known = new Map(sessionsOf(target));
  const [session = '', seq] = sessionsOf(source).find(([id]) => known.has(id)) ?? [];
  const there = known.get(session);
  return (parseInt(there, 10) < parseInt(seq, 10) ? there : seq) || 0;
}

/** Each with the sequence that it has reached, the newest first. @param {any} log @returns {[string, any][]} */
function sessionsOf({ session_id: id, last_seq: seq, history = [] }) {
  const entries = [{ session_id: id, last_seq: seq }, ...history];
  return entries.filter((entry) => entry.session_id).map((entry) => [entry.session_id, entry.last_seq]);
}

// What a caller of `replicate` and `sync` holds. They behave as PouchDB's objects of the
// same names do; the work is done by run.js, which is loaded with the first of them.
import { callListener } from '../util/listeners.js';

/** @typedef {import('./replicator.js').Run} Run */

/**
 * @param {any} Emitter the platform's EventEmitter, as PouchDB has it
 */
export function classes(Emitter) {
  /** A listener that throws affects neither the replication nor other listeners. */
  class SafeEmitter extends Emitter {
    /** @param {string} event @param {any[]} args */
    emit(event, ...args) {
      const listeners = this.rawListeners(event);
      // An `error` without a listener is thrown as usual.
      if (listeners.length === 0) return super.emit(event, ...args);
      for (const listener of listeners) callListener(listener, this, args);
      return true;
    }
  }

  class Replication extends SafeEmitter {
    /**
     * @param {any[]} ends both handles
     * @param {(error: any, result?: any) => void} [callback]
     */
    constructor(ends, callback) {
      super();
      this.cancelled = false;
      this.state = 'pending';
      /** @type {Run | null} */
      this.run = null;
      const promise = new Promise((resolve, reject) => {
        this.once('complete', resolve);
        this.once('error', reject);
      });
      // Whoever listens to `error` need not catch the promise too.
      promise.catch(() => {});
      this.then = promise.then.bind(promise);
      this.catch = promise.catch.bind(promise);
      if (callback) {
        this.once('error', callback);
        this.once('complete', (/** @type {any} */ result) => callback(null, result));
      }
      const cancel = () => this.cancel();
      for (const db of ends) db.once('destroyed', cancel);
      this.leave = () => {
        for (const db of ends) db.removeListener('destroyed', cancel);
      };
    }

    cancel() {
      // The halves of a live sync cancel each other.
      if (this.cancelled && !this.run) return undefined;
      this.cancelled = true;
      this.state = 'cancelled';
      const listeners = this.rawListeners('cancel');
      if (this.run) {
        this.run.handle({ type: 'cancel' });
      } else {
        const time = new Date().toISOString();
        const counts = {
          docs_read: 0,
          docs_written: 0,
          doc_write_failures: 0,
          errors: [],
          last_seq: 0,
        };
        this.end('complete', {
          ok: true,
          start_time: time,
          ...counts,
          status: 'cancelled',
          end_time: time,
        });
      }
      // As in PouchDB, they hear of it after `complete`.
      for (const listener of listeners) callListener(listener, this, []);
    }

    /** @param {'complete' | 'error'} event @param {any} value */
    end(event, value) {
      this.leave();
      this.leave = () => {};
      this.emit(event, value);
      this.removeAllListeners();
    }
  }

  /** Both directions, and the sum of their moods. */
  class Sync extends SafeEmitter {
    /**
     * @param {Replication} push
     * @param {Replication} pull
     * @param {boolean} live
     * @param {(error: any, result?: any) => void} [callback]
     */
    constructor(push, pull, live, callback) {
      super();
      this.canceled = false;
      this.push = push;
      this.pull = pull;
      /** @type {Record<string, { mood: string, error?: any }>} */
      const moods = { push: { mood: 'begins' }, pull: { mood: 'begins' } };
      for (const [direction, half, other] of /** @type {const} */ ([
        ['push', push, 'pull'],
        ['pull', pull, 'push'],
      ])) {
        half.on('change', (/** @type {any} */ change) =>
          this.emit('change', { direction, change }),
        );
        half.on('denied', (/** @type {any} */ doc) => this.emit('denied', { direction, doc }));
        half.on('first', (/** @type {any} */ first) => this.emit('first', first));
        half.on('progress', (/** @type {any} */ progress) =>
          this.emit('progress', { direction, ...progress }),
        );
        half.on('active', () => {
          moods[direction] = { mood: 'active' };
          if (moods[other].mood !== 'active') this.emit('active', { direction });
        });
        half.on('paused', (/** @type {any} */ error) => {
          moods[direction] = { mood: 'paused', error };
          if (moods[other].mood === 'paused') this.emit('paused', error ?? moods[other].error);
        });
        if (live) half.on('complete', () => this[other].cancel());
      }
      const promise = Promise.all([push, pull]).then(
        ([pushed, pulled]) => {
          const result = { push: pushed, pull: pulled };
          this.emit('complete', result);
          callback?.(null, result);
          this.removeAllListeners();
          return result;
        },
        (error) => {
          this.cancel();
          // As PouchDB: a callback gets the error in the event's place.
          if (callback) callback(error);
          else this.emit('error', error);
          this.removeAllListeners();
          if (callback) throw error;
        },
      );
      this.then = promise.then.bind(promise);
      this.catch = promise.catch.bind(promise);
    }

    cancel() {
      if (this.canceled) return;
      this.canceled = true;
      this.push.cancel();
      this.pull.cancel();
    }
  }

  return { Replication, Sync };
}

/**
 * The EventEmitter that a PouchDB is made of, so that none has to be brought along.
 * @param {any} PouchDB
 */
export function emitterOf(PouchDB) {
  let { prototype } = PouchDB;
  while (!Object.hasOwn(prototype, 'emit')) prototype = Object.getPrototypeOf(prototype);
  return prototype.constructor;
}

// The objects that `replicate()` and `sync()` return. They behave like PouchDB's classes of the
// same names (pouchdb-replication). They are created synchronously, before the replicator
// starts.
import { captureZone } from '../platform/timers.ts';
import { LISTENERS_PER_FEED, reserveListeners } from '../pouchdb-internals/listener-limit.ts';
import type {
  Callback,
  EventEmitter,
  EventEmitterClass,
  PouchInstance,
} from '../pouchdb-internals/members.ts';
import type { BulkDocsResult, Seq } from '../protocol/types.ts';
import { getProperty, isRecord } from '../util/guards.ts';
import { callListener, type Listener } from '../util/listeners.ts';

/** The counters of PouchDB's replication results. They start again after a failure. */
export interface Counters {
  docs_read: number;
  docs_written: number;
  doc_write_failures: number;
  errors: BulkDocsResult[];
  last_seq: Seq;
}

export type DirectionName = 'pull' | 'push';

type Thenable = Pick<Promise<unknown>, 'then' | 'catch'>;

export interface Replication extends EventEmitter, Thenable {
  readonly cancelled: boolean;
  /** One of PouchDB's values: `pending`, `active`, `stopped` or `cancelled`. */
  state: string;
  cancel(): void;
  /**
   * Lets the replicator handle `cancel()`. Until then, `cancel()` completes the replication itself.
   */
  setCancelHandler(handler: () => void): void;
  /** Emits the final event, and removes all listeners. */
  end(event: 'complete' | 'error', value: unknown): void;
}

export interface Sync extends EventEmitter, Thenable {
  /** PouchDB spells this differently than the property of a replication. */
  readonly canceled: boolean;
  readonly push: Replication;
  readonly pull: Replication;
  cancel(): void;
}

export interface EmitterClasses {
  /** @param databases - Destroying one of them cancels the replication. */
  Replication: new (databases: PouchInstance[], callback?: Callback) => Replication;
  Sync: new (push: Replication, pull: Replication, isLive: boolean, callback?: Callback) => Sync;
}

type Activity = { type: 'starting' | 'active' } | { type: 'paused'; error: unknown };

/** Defines the classes on top of PouchDB's own `EventEmitter`. */
export function defineEmitterClasses(Emitter: EventEmitterClass): EmitterClasses {
  /**
   * A listener that throws affects neither the replication nor other listeners. As in PouchDB,
   * listeners run in the zone in which the replication was started.
   */
  class SafeEmitter extends Emitter {
    // Not a private field, because Vue calls methods through a proxy.
    protected readonly runInZone = captureZone();

    // Version 1 of the `events` polyfill lacks these two methods, and PouchDB does not need them.
    override rawListeners(event: string): Listener[] {
      return [this._events?.[event] ?? []].flat();
    }

    override prependListener(event: string, listener: Listener): this {
      this.on(event, listener);
      const listeners = this._events?.[event];
      if (Array.isArray(listeners)) listeners.unshift(...listeners.splice(-1));
      return this;
    }

    override emit(event: string, ...args: unknown[]): boolean {
      const listeners = this.rawListeners(event);
      // An `error` event without a listener is thrown as usual.
      if (listeners.length === 0) return super.emit(event, ...args);
      this.runInZone(() => {
        for (const listener of listeners) callListener(listener, this, args);
      });
      return true;
    }
  }

  class Replication extends SafeEmitter {
    cancelled = false;
    state = 'pending';
    readonly then: Thenable['then'];
    readonly catch: Thenable['catch'];
    readonly #databases: PouchInstance[];
    readonly #endReservations: (() => void)[];
    #cancelHandler: (() => void) | undefined;
    /** Not a listener, because an app may remove all of those right after `cancel()`. */
    #resolve: ((result: unknown) => void) | undefined;

    constructor(databases: PouchInstance[], callback?: Callback) {
      super();
      const promise = new Promise((resolve, reject) => {
        this.#resolve = resolve;
        this.once('error', reject);
      });
      // An app that listens for `error` need not handle the rejection too.
      promise.catch(() => {});
      this.then = promise.then.bind(promise);
      this.catch = promise.catch.bind(promise);
      if (callback) {
        this.once('error', callback);
        this.once('complete', (result: unknown) => callback(null, result));
      }
      this.#databases = databases;
      this.#endReservations = databases.map((db) => reserveListeners(db, 1 + LISTENERS_PER_FEED));
      for (const db of databases) db.once('destroyed', this.cancel);
    }

    // An arrow function, because Vue calls methods through a proxy, which has no private fields.
    readonly cancel = (): void => {
      // The two directions of a live sync cancel each other, which must not recurse.
      if (this.cancelled && !this.#cancelHandler) return;
      this.cancelled = true;
      this.state = 'cancelled';
      const cancelListeners = this.rawListeners('cancel');
      if (this.#cancelHandler) this.#cancelHandler();
      else this.end('complete', createUnstartedResult());
      // As in PouchDB, these listeners are called after those of `complete`.
      for (const listener of cancelListeners) callListener(listener, this, []);
    };

    setCancelHandler(handler: () => void): void {
      this.#cancelHandler = handler;
    }

    end(event: 'complete' | 'error', value: unknown): void {
      // The error has waited for the last checkpoint, and the app has cancelled meanwhile.
      if (event === 'error' && this.cancelled)
        return this.end('complete', toCancelledResult(value));
      for (const db of this.#databases) db.removeListener('destroyed', this.cancel);
      for (const endReservation of this.#endReservations) endReservation();
      if (event === 'complete') this.#resolve?.(value);
      this.emit(event, value);
      this.removeAllListeners();
    }
  }

  class Sync extends SafeEmitter {
    canceled = false;
    readonly push: Directions['push'];
    readonly pull: Directions['pull'];
    readonly then: Thenable['then'];
    readonly catch: Thenable['catch'];
    readonly #activities: Record<DirectionName, Activity> = {
      push: { type: 'starting' },
      pull: { type: 'starting' },
    };
    #isActive = false;

    constructor(
      push: Directions['push'],
      pull: Directions['pull'],
      isLive: boolean,
      callback?: Callback,
    ) {
      super();
      this.push = push;
      this.pull = pull;
      this.#forwardEvents('push', 'pull');
      this.#forwardEvents('pull', 'push');
      if (isLive) {
        push.on('complete', () => pull.cancel());
        pull.on('complete', () => push.cancel());
      }
      const promise = Promise.all([push, pull]).then(
        ([pushResult, pullResult]) =>
          this.#complete({ push: pushResult, pull: pullResult }, callback),
        (error: unknown) => this.#fail(error, callback),
      );
      this.then = promise.then.bind(promise);
      this.catch = promise.catch.bind(promise);
    }

    cancel(): void {
      if (this.canceled) return;
      this.canceled = true;
      this.push.cancel();
      this.pull.cancel();
    }

    /**
     * The sync is active if either direction is, and paused if both are. An error does not wait for
     * the other direction, which may take hours. If that is transferring, `active` follows at once.
     */
    #forwardEvents(direction: DirectionName, otherDirection: DirectionName): void {
      const replication = this[direction];
      replication.on('change', (change: unknown) => this.emit('change', { direction, change }));
      replication.on('denied', (doc: unknown) => this.emit('denied', { direction, doc }));
      replication.on('active', () => {
        this.#activities[direction] = { type: 'active' };
        this.#emitActive(direction);
      });
      replication.on('paused', (error: unknown) => {
        this.#activities[direction] = { type: 'paused', error };
        const other = this.#activities[otherDirection];
        if (other.type !== 'paused' && !error) return;
        this.#isActive = false;
        this.emit('paused', other.type === 'paused' ? (error ?? other.error) : error);
        if (other.type === 'active') this.#emitActive(otherDirection);
      });
    }

    /** As in PouchDB, there is always a `paused` between two of these events. */
    #emitActive(direction: DirectionName): void {
      if (this.#isActive || this.canceled) return;
      this.#isActive = true;
      this.emit('active', { direction });
    }

    #complete(result: object, callback: Callback | undefined): object {
      this.emit('complete', result);
      callback?.(null, result);
      this.removeAllListeners();
      return result;
    }

    /**
     * As in PouchDB, the promise only rejects if there is a callback, or no listener for `error`.
     */
    #fail(error: unknown, callback: Callback | undefined): void {
      this.cancel();
      if (callback) callback(error);
      else this.emit('error', error);
      this.removeAllListeners();
      if (callback) throw error;
    }
  }

  return { Replication, Sync };
}

type Directions = Pick<Sync, DirectionName>;

/** Returns the `result` of an error as that of a cancelled replication. */
function toCancelledResult(error: unknown): object {
  const result = getProperty(error, 'result');
  return {
    ...(isRecord(result) ? result : createUnstartedResult()),
    ok: true,
    status: 'cancelled',
  };
}

export function createCounters(): Counters {
  return { docs_read: 0, docs_written: 0, doc_write_failures: 0, errors: [], last_seq: 0 };
}

/** The result of a replication that was cancelled before it started. */
function createUnstartedResult(): object {
  const now = new Date().toISOString();
  return { ok: true, start_time: now, ...createCounters(), status: 'cancelled', end_time: now };
}

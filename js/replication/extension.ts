// The seam between a replication and its extensions. The core keeps documents safe with none of
// them, and imports none. api/extensions.ts lists them, and transfer/events.ts has their events.
import type { StatsCollector } from '../core/stats.ts';
import type {
  EventEmitter,
  PouchInstance,
  ReplicateOptions,
} from '../pouchdb-internals/members.ts';
import type { Options } from '../public-types.ts';
import type { Listeners } from '../transfer/events.ts';
import type { TransferContext } from '../transfer/types.ts';
import type { Replication } from './emitters.ts';
import type { ServerPair } from './server-pair.ts';

/**
 * @example
 * ```ts
 * export const denialLog: Extension = {
 *   attach: ({ context }) => ({
 *     written({ result }) {
 *       for (const { id } of result.results.filter(isDenial)) context.log.debug(`${id} was denied`);
 *     },
 *   }),
 * };
 * ```
 */
export interface Extension {
  /** Runs before `replicate()` or `sync()` returns. The result's members are added to `fastSync`. */
  describe?(call: Call): object;
  /**
   * Runs at the start of each attempt of each direction, and returns the listeners for that attempt.
   * State that outlives it belongs in a `WeakMap`, by `call` or by `direction`.
   */
  attach(attempt: AttemptView): Listeners | undefined;
}

/** One call of `replicate()` or `sync()`. */
export interface Call {
  /** The object that the app holds. */
  readonly emitter: EventEmitter;
  /** A `sync` has a second direction, with the same databases in reverse. */
  readonly directions: [CallDirection] | [CallDirection, CallDirection];
  readonly pluginOptions: Options;
}

export interface CallDirection {
  readonly source: PouchInstance;
  readonly target: PouchInstance;
  readonly options: ReplicateOptions;
  readonly stats: StatsCollector;
  /** Emits PouchDB's events for this direction. */
  readonly replication: Replication;
}

/** What an extension may see and do in an attempt. */
export interface AttemptView {
  readonly call: Call;
  readonly direction: CallDirection;
  /** The opened databases, the options, and a log that names the URL and the direction. */
  readonly context: Omit<TransferContext, 'events'>;
  /** `undefined` unless one database is local, and the other one is a server. */
  readonly pair: ServerPair | undefined;
  /** An earlier attempt of this direction has failed or was restarted. */
  readonly isRetry: boolean;
  /** Aborts when the attempt ends. */
  readonly signal: AbortSignal;
  /** Ends the attempt, and starts another one. The reason is logged. */
  readonly restart: (reason: string) => void;
  /** Keeps the push of a `sync` from waiting for its pull. It may be used after the attempt. */
  readonly startPushNow: () => void;
}

/** Returns the direction that uploads to a server, if there is one. Of two, it is the first. */
export function pushOf({ directions }: Call): CallDirection | undefined {
  return directions.find(({ target }) => target._remote);
}

// Derives `fastSync.status` from the events of a replication, or of both directions of a `sync`.
// Pending uploads are only counted while the app observes it, and it is only saved if the app has
// ever done so. A value that is not kept up to date is `null`.
import { hasErrorClass } from '../../http/error-classes.ts';
import type { Liveness } from '../../http/liveness.ts';
import { globals } from '../../platform/environment.ts';
import { type EventEmitter, isLive } from '../../pouchdb-internals/members.ts';
import { leavesOfAll } from '../../protocol/revisions.ts';
import { scopeOf } from '../../protocol/scope.ts';
import type { RevisionRef } from '../../protocol/types.ts';
import type { Status } from '../../public-types.ts';
import {
  type AttemptView,
  type Call,
  type CallDirection,
  pushOf,
} from '../../replication/extension.ts';
import type { Listeners, Outcome } from '../../transfer/events.ts';
import { getString } from '../../util/guards.ts';
import { hash } from '../../util/hash.ts';
import { canonicalUrl } from '../../util/url.ts';
import type { RemoteState } from '../pending/remote-state.ts';
import { createMeterListeners } from './meter-listeners.ts';
import { ProgressMeter } from './progress-meter.ts';
import { loadStatus, type SavedStatus, saveStatus } from './saved-status.ts';
import { combineEstimates, type Progress, UNKNOWN_PROGRESS } from './status-progress.ts';
import type { StatusStore } from './status-store.ts';
import { type EditTracking, UploadCounter } from './upload-counter.ts';

type State = Status['state'];

/** The minimum time between two saves of the progress. A change of state is always saved. */
const SAVE_INTERVAL_MS = 1_000;

/** If the two directions differ, the state that comes first in this list is shown. */
const STATE_PRIORITY: State[] = [
  'error',
  'offline',
  'syncing',
  'connecting',
  'stopped',
  'up-to-date',
];

interface Failing {
  /** `undefined` while a transfer is under way again. */
  state: State | undefined;
  error: Error;
}

interface DirectionStatus {
  readonly replication: CallDirection['replication'];
  readonly meter: ProgressMeter;
  state: State;
  error: Error | null;
  /** The error of a document that keeps failing. It outlasts the start of the next attempt. */
  documentError?: Error | null;
  /** A failure that is still being retried. It hides `state` and `error`. */
  failing?: Failing;
  /** When it last failed, as a value of `performance.now()`, unless it has made progress since. */
  failedAt?: number;
  readonly isPush: boolean;
  /** The built-in replicator has taken over, so the progress is unknown. */
  usesBuiltin?: boolean;
}

export class StatusTracker {
  readonly #emitter: EventEmitter;
  readonly #store: StatusStore;
  readonly #remoteState: RemoteState | undefined;
  /** The state of each remote database, on the route of the latest attempt. */
  #servers: Liveness[] = [];
  /** Identifies this replication in the saved status. */
  readonly #key: number;
  #counter: UploadCounter | undefined;
  readonly #directions: DirectionStatus[];
  readonly #isLive: boolean;
  #runningCount: number;
  /** The app's last event is due, so the status cannot wait for the saved one. */
  #isFinal = false;

  /** The combined state of the directions, regardless of pending uploads. */
  #transferState: State = 'connecting';
  #transferStateSince = new Date();
  /** The progress of an earlier run of the app that was interrupted. */
  #resumedDone = 0;
  /** The progress of the tab that this replication waits for, or has waited for. */
  #otherTab: Progress | undefined;
  #progress = UNKNOWN_PROGRESS;
  /** Everything was exchanged, so the progress of the next backlog starts at 0. */
  #wasComplete = false;
  #lastSync: Date | null = null;
  #loading: Promise<void> | undefined;
  #saved: SavedStatus | undefined;
  #savedAt = performance.now();

  /** @param remoteState - `undefined` unless exactly one of the databases is remote. */
  constructor(call: Call, store: StatusStore, remoteState: RemoteState | undefined) {
    const { emitter, directions, pluginOptions } = call;
    const push = pushOf(call);
    this.#emitter = emitter;
    this.#store = store;
    this.#remoteState = remoteState;
    const remoteUrl = remoteState && canonicalUrl(remoteState.remote.pouch);
    const scopes = directions.map((direction) => scopeOf(direction.options));
    this.#key = hash(JSON.stringify([remoteUrl, Boolean(push), scopes]));
    this.#runningCount = directions.filter(({ replication }) => !replication.cancelled).length;
    if (remoteState && push && !this.#hasEnded) {
      const pull = directions.find((direction) => direction !== push);
      const onCount = () => this.#publish();
      this.#counter = new UploadCounter({
        remoteState,
        pushOptions: push.options,
        pluginOptions,
        getPulledCount: () => pull?.stats.docsWritten ?? 0,
        isObserved: () => store.isObserved,
        onCount,
      });
    }
    this.#isLive = directions.some((direction) => isLive(direction.options));
    this.#directions = directions.map((direction) => this.#track(direction, direction === push));
    if (remoteState && !this.#hasEnded) this.#loading = this.#load(remoteState);
    store.whenObserved(() => this.#activate());
  }

  /** `undefined` if nothing is being transferred. */
  get progressIfSyncing(): Progress | undefined {
    return this.#transferState === 'syncing' ? this.#progress : undefined;
  }

  /** Whether all directions have ended. */
  get #hasEnded(): boolean {
    return this.#runningCount === 0;
  }

  /** Shows the progress of another tab, while one direction waits for it. */
  showOtherTab(isPush: boolean, progress: Progress): void {
    const direction = this.#directions.find((candidate) => candidate.isPush === isPush);
    this.#otherTab = progress;
    if (direction) this.#setState(direction, 'syncing');
  }

  /** Returns the listeners that update the state, and the meter of the attempt's direction. */
  attach(attempt: AttemptView): Listeners {
    const { replication } = attempt.direction;
    const { source, target } = attempt.context;
    const direction = this.#directions.find((candidate) => candidate.replication === replication);
    if (!direction) throw new RangeError('The direction is not tracked');
    this.#servers = [source, target].flatMap(({ liveness }) => liveness ?? []);
    const meterListeners = createMeterListeners(attempt, direction.meter);
    return {
      ...meterListeners,
      compared: (event) => {
        const { changes, diff } = event;
        meterListeners.compared(event);
        if (!direction.isPush || diff.failed.length > 0 || attempt.signal.aborted) return;
        this.#onPresent(
          direction,
          leavesOfAll(changes).filter((leaf) => !diff.missing.has(leaf)),
        );
      },
      batchFinished: (advance) => {
        const hadBatch = advance.changes.length > 0 || advance.isCaughtUp;
        if (hadBatch) meterListeners.batchFinished(advance);
        // No `paused` follows changes that needed no work.
        else if (direction.isPush && this.#transferState === 'up-to-date') this.#counter?.confirm();
      },
      completing: () => this.#settle(),
      transferring: () => this.#setState(direction, 'syncing'),
      confirmed: (event) => {
        meterListeners.confirmed(event);
        this.#onPresent(direction, event.revisions);
      },
      requestsFailing: ({ error }) => this.#setFailing(direction, error),
      handedOver: () => this.#onBuiltinFallback(direction),
      ended: ({ outcome }) => this.#onEnded(direction, outcome),
    };
  }

  #onPresent(direction: DirectionStatus, revisions: RevisionRef[]): void {
    const failingId = getString(direction.documentError, 'id');
    if (failingId && revisions.some(({ id }) => id === failingId)) direction.documentError = null;
    if (direction.isPush && !this.#hasEnded) this.#counter?.subtract(revisions);
  }

  #setFailing(direction: DirectionStatus, error: Error | null): void {
    if (!error && !direction.failing) return;
    direction.failing = error ? { state: this.#stateAfter(direction, error), error } : undefined;
    this.#publish();
  }

  /** Resolves once the status reflects all events so far. */
  async #settle(): Promise<void> {
    await this.#loading;
    if (this.#transferState === 'up-to-date') await this.#counter?.settled();
  }

  #onEnded(direction: DirectionStatus, { event, value }: Outcome): void {
    this.#runningCount -= 1;
    direction.failing = undefined;
    // A `sync` reports an error without waiting for its other direction.
    if (event === 'error' || this.#hasEnded) {
      this.#counter?.stop();
      this.#isFinal = true;
    }
    if (event === 'error' && !direction.replication.cancelled) this.#setError(direction, value);
    else if (event === 'error' || value.status === 'cancelled')
      this.#setState(direction, 'stopped');
    else this.#update();
  }

  #onBuiltinFallback(direction: DirectionStatus): void {
    direction.usesBuiltin = true;
    direction.failing = undefined;
    if (direction.isPush) {
      this.#counter?.stop();
      this.#counter = undefined;
    }
    this.#publish();
  }

  #track({ replication }: CallDirection, isPush: boolean): DirectionStatus {
    const meter = new ProgressMeter(() => {
      if (!this.#hasEnded) this.#publish();
    });
    const state = replication.cancelled ? 'stopped' : 'connecting';
    const direction: DirectionStatus = { replication, meter, state, error: null, isPush };

    // The listeners are prepended, so that the app's listeners see the status that their event
    // causes.
    replication.prependListener('active', () => {
      if (direction.failing) direction.failing.state = undefined;
      // Each direction also becomes active for changes that the other one has just written.
      const mayBeEcho = !direction.usesBuiltin && direction.state === 'up-to-date';
      if (!mayBeEcho) this.#setState(direction, 'syncing');
    });
    replication.prependListener('paused', (error: Error | undefined) => {
      if (!error) this.#onCaughtUp(direction);
    });
    replication.prependListener('change', () => (direction.failedAt = undefined));
    replication.prependListener('requestError', (error: Error) => this.#setError(direction, error));
    return direction;
  }

  #setState(direction: DirectionStatus, state: State, error: Error | null = null): void {
    direction.state = state;
    direction.error = error;
    this.#update();
  }

  #setError(direction: DirectionStatus, error: Error): void {
    direction.failing = undefined;
    direction.documentError = getString(error, 'id') ? error : null;
    this.#setState(direction, this.#stateAfter(direction, error), error);
    direction.failedAt = performance.now();
  }

  /** A request may get no response although others do: a browser hides a 413 without CORS headers. */
  #stateAfter({ failedAt = Infinity }: DirectionStatus, error: Error): State {
    const isUnreachable = (server: Liveness) =>
      !server.isReachable && !server.hasRespondedSince(failedAt);
    const isOffline =
      hasErrorClass(error, 'network', 'timeout') && this.#servers.some(isUnreachable);
    return isOffline || globals.navigator?.onLine === false ? 'offline' : 'error';
  }

  #onCaughtUp(direction: DirectionStatus): void {
    direction.documentError = null;
    direction.failedAt = undefined;
    direction.meter.setChangesAfterBatch(0);
    // A push that has restarted pauses again without having been active, so the state does not
    // change.
    const isRepeated = direction.isPush && this.#transferState === 'up-to-date';
    if (isRepeated) this.#counter?.confirm();
    this.#setState(direction, 'up-to-date');
    if (this.#transferState !== 'up-to-date') return;
    for (const { meter } of this.#directions) meter.startBacklog();
  }

  #activate(): void {
    if (this.#hasEnded) return;
    if (!this.#loading) this.#counter?.setEditTracking(this.#editTracking);
    this.#recount();
    this.#save();
  }

  async #load({ local }: RemoteState): Promise<void> {
    const saved = await loadStatus(local, this.#key).catch(
      local.log.ignoreFailureOf('Loading the saved status'),
    );
    if (saved?.done === 1) this.#wasComplete = true;
    else if (saved?.done !== undefined && !this.#wasComplete) this.#resumedDone = saved.done;
    if (saved?.lastSync) this.#lastSync ??= new Date(saved.lastSync);
    if (saved?.done !== undefined) this.#saved = saved;
    this.#loading = undefined;
    this.#update();
  }

  /** A status that was saved once is kept current, even if this replication is not observed. */
  #save(): void {
    const isInUse = this.#store.isObserved || this.#saved !== undefined;
    if (!this.#remoteState || this.#loading || !isInUse) return;
    const { local } = this.#remoteState;
    const done = this.#wasComplete ? 1 : this.#progress.done;
    const status = { done, lastSync: this.#lastSync?.getTime() };
    if (status.done === this.#saved?.done && status.lastSync === this.#saved.lastSync) return;
    this.#saved = status;
    this.#savedAt = performance.now();
    const saving = local.pendingWrites.add(saveStatus(local, this.#key, status));
    saving.catch(local.log.ignoreFailureOf('Saving the status'));
  }

  /** The direction whose state is shown. */
  get #dominantDirection(): DirectionStatus {
    const priorityOf = ({ state }: DirectionStatus) => STATE_PRIORITY.indexOf(state);
    return this.#directions.reduce((first, second) =>
      priorityOf(second) < priorityOf(first) ? second : first,
    );
  }

  get #error(): Error | null {
    if (this.#transferState !== 'syncing') return this.#dominantDirection.error;
    return this.#directions.map(({ documentError }) => documentError).find(Boolean) ?? null;
  }

  get #editTracking(): EditTracking {
    // A one-shot replication waits for its last count, so further edits must not start new ones.
    const isCompleting = !this.#isLive && this.#transferState === 'up-to-date';
    if (this.#hasEnded || isCompleting) return 'off';
    const isPulling = this.#directions.some(({ isPush, state }) => !isPush && state === 'syncing');
    return isPulling ? 'poll' : 'feed';
  }

  #update(): void {
    const { state } = this.#dominantDirection;
    const hasChanged = state !== this.#transferState;
    if (hasChanged) {
      this.#transferState = state;
      this.#transferStateSince = new Date();
      this.#counter?.invalidate();
    }
    if (this.#store.isObserved) this.#counter?.setEditTracking(this.#editTracking);
    if (state === 'stopped') this.#counter?.stop();
    else if (hasChanged) this.#recount();
    this.#publish();
  }

  #recount(): void {
    if (this.#transferState === 'up-to-date') this.#counter?.confirm();
    else this.#counter?.count();
  }

  /** `up-to-date` requires a count that started after both directions had caught up. */
  #visibleState(): State {
    const counter = this.#counter;
    if (this.#transferState !== 'up-to-date' || !counter) return this.#transferState;
    // After the end, `pendingUploads` can no longer show that documents were denied.
    if (this.#hasEnded)
      return counter.isUpToDate && !counter.hasFoundPending ? 'up-to-date' : 'stopped';
    if (counter.isUpToDate) return 'up-to-date';
    // Do not show `syncing` for a moment if a sync starts with nothing to do.
    const isFirstCount = this.#store.current.state === 'connecting';
    return isFirstCount && !counter.hasUnprocessedChanges ? 'connecting' : 'syncing';
  }

  #nextProgress(visibleState: State): Progress {
    const progress = this.#transferProgress(visibleState);
    if (visibleState === 'syncing' || visibleState === 'up-to-date') return progress;
    // Changes that await a retry are still counted. A 0 may only mean that the feed has failed.
    const isRetrying = visibleState === 'error' && !this.#isFinal && progress.pendingChanges !== 0;
    const pendingChanges = isRetrying ? progress.pendingChanges : null;
    return { ...progress, remaining: null, pendingChanges, filesLeft: null };
  }

  #transferProgress(visibleState: State): Progress {
    const hasWork = this.#transferState === 'syncing' || this.#counter?.hasUnprocessedChanges;
    if (this.#transferState === 'up-to-date') {
      this.#wasComplete = true;
      this.#resumedDone = 0;
      this.#otherTab = undefined;
    } else if (hasWork && this.#wasComplete) {
      this.#wasComplete = false;
      this.#progress = UNKNOWN_PROGRESS;
    }
    if (!this.#wasComplete) return this.#measureProgress();
    // An edit may be counted before the push has read it.
    if (visibleState === 'syncing')
      return this.#progress.done < 1 ? this.#progress : UNKNOWN_PROGRESS;
    const { totalChanges } = this.#progress;
    return { done: 1, remaining: 0, totalChanges, pendingChanges: 0, filesLeft: null };
  }

  #measureProgress(): Progress {
    const estimates = this.#directions.map(({ meter, usesBuiltin }) =>
      usesBuiltin ? undefined : meter.estimate(),
    );
    const own = combineEstimates(estimates, this.#resumedDone, this.#progress);
    return own.totalChanges === null && this.#otherTab ? this.#otherTab : own;
  }

  #publish(): void {
    if (this.#loading && !this.#isFinal) return;
    const previous = this.#store.current;
    const failing = this.#directions.map((direction) => direction.failing).find(Boolean);
    const state = failing?.state ?? this.#visibleState();
    if (state === 'up-to-date') this.#lastSync = this.#transferStateSince;
    this.#progress = this.#nextProgress(state);
    const status: Status = {
      state,
      ...this.#progress,
      lastSync: this.#lastSync,
      pendingUploads: this.#counter?.pendingCount ?? null,
      error: failing?.error ?? this.#error,
    };
    if (isSameStatus(status, previous)) return;
    this.#store.set(status);
    const isSaveDue =
      state !== previous.state || performance.now() - this.#savedAt > SAVE_INTERVAL_MS;
    if (isSaveDue) this.#save();
    this.#emitter.emit('status', status);
  }
}

/** The remaining time alone is no change, because it differs each time that it is computed. */
function isSameStatus(a: Status, b: Status): boolean {
  return (
    a.state === b.state &&
    a.done === b.done &&
    a.totalChanges === b.totalChanges &&
    a.pendingChanges === b.pendingChanges &&
    a.filesLeft?.count === b.filesLeft?.count &&
    a.filesLeft?.bytes === b.filesLeft?.bytes &&
    a.lastSync === b.lastSync &&
    a.pendingUploads === b.pendingUploads &&
    a.error === b.error
  );
}

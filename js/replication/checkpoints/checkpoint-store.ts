// Reads and writes the checkpoint document of one database, and remembers its last known state.
import { hasStatus } from '../../core/errors.js';
import type { CheckpointDatabase } from '../../databases/checkpoint-database.js';
import type { RetryOptions } from '../../http/retry.js';
import {
  type CheckpointDoc,
  type CheckpointEntry,
  type CheckpointPosition,
  entriesOf,
  findSession,
  isEarlier,
  withEntry,
} from '../../protocol/checkpoint.js';
import { throwIfAborted, whenSettled } from '../../util/async.js';

/** A response that is newer than this is still current enough to base a write on. */
const MAX_RESPONSE_AGE_MS = 500;

/** Tries of a write. A conflict means that another tab is writing the same document. */
const MAX_WRITE_CONFLICTS = 5;

export interface CheckpointStoreOptions {
  database: CheckpointDatabase;
  replicationId: string;
  sessionId: string;
  /**
   * Ends retries. Requests are still sent after it aborts, so that a final checkpoint is written.
   */
  signal: AbortSignal;
  /** No write is sent after this aborts. */
  abandoned: AbortSignal;
}

export interface WriteOptions extends Pick<RetryOptions, 'competesWithUploads'> {
  /** Receives the stored document before each try, and throws to prevent the write. */
  check: (stored: CheckpointDoc | undefined) => Promise<void> | void;
}

export class CheckpointStore {
  readonly database: CheckpointDatabase;
  readonly #options: CheckpointStoreOptions;
  #lastKnown: CheckpointDoc | undefined;
  /** When `#lastKnown` was read. It is reset by the first write, which makes use of that read. */
  #readAt: number | undefined;
  /** Settles with {@link read}, which a first pull does not wait for. */
  #reading: Promise<void> | undefined;
  #keepsHistory = false;
  #discardedSessionIds: string[] = [];

  constructor(options: CheckpointStoreOptions) {
    this.database = options.database;
    this.#options = options;
  }

  /** The document as it was first read, or last written. */
  get lastKnown(): CheckpointDoc | undefined {
    return this.#lastKnown;
  }

  /** Reads the starting point. A write before this call, for `since`, discards the history. */
  read(onFailure: () => void): Promise<CheckpointDoc | undefined> {
    const reading = this.#read(onFailure);
    this.#reading = whenSettled(reading);
    return reading;
  }

  async #read(onFailure: () => void): Promise<CheckpointDoc | undefined> {
    this.#lastKnown = await this.peek(onFailure);
    this.#readAt = performance.now();
    this.#keepsHistory = true;
    return this.#lastKnown;
  }

  /**
   * Makes writes leave out the sessions after this one. Otherwise, a few attempts that end between
   * their two writes would push the only session that both documents have out of the history.
   */
  discardSessionsAfter(shared: CheckpointEntry): void {
    const sessionIds = entriesOf(this.#lastKnown).map(({ session_id }) => session_id);
    this.#discardedSessionIds = sessionIds.slice(0, sessionIds.indexOf(shared.session_id));
  }

  /** Whether the first write would be based on a document that has been replaced. */
  async isReadOutdated(): Promise<boolean> {
    return this.#readAt !== undefined && (await this.#get())?._rev !== this.#lastKnown?._rev;
  }

  /** Makes the first write read the document again, because another tab may have changed it. */
  expireRead(): void {
    this.#readAt = undefined;
  }

  /**
   * Reads the stored document without changing {@link lastKnown}.
   *
   * @param onFailure - Is called for each try that fails, and is repeated.
   */
  peek(onFailure?: () => void): Promise<CheckpointDoc | undefined> {
    const { database, signal } = this.#options;
    return database.withCheckpointRetries(() => this.#get(), {
      kind: 'checkpointRead',
      onFailure,
      signal,
    });
  }

  /** Whether a read returns the last write. It does not if a cache is in front of the server. */
  async readsOwnWrite(): Promise<boolean> {
    try {
      return !this.isBehind(await this.#get());
    } catch (error) {
      this.database.log.debug('Reading back a checkpoint failed', error);
      return false;
    }
  }

  /**
   * Writes a position. CouchDB accepts any `_rev` for a `_local` document, so a conflict would not
   * reveal a restore. Each try therefore reads and checks the document first.
   *
   * @returns False if nothing was written because every try ended in a conflict.
   */
  async write(
    position: CheckpointPosition,
    { check, ...retryOptions }: WriteOptions,
  ): Promise<boolean> {
    const { database, signal } = this.#options;
    const tryWrite = async () => {
      const stored = await this.#getForWrite();
      await check(stored);
      await this.#put(stored, position);
    };
    for (let conflicts = 0; conflicts < MAX_WRITE_CONFLICTS; conflicts++) {
      try {
        await database.withCheckpointRetries(tryWrite, {
          ...retryOptions,
          kind: 'checkpointWrite',
          signal,
        });
        return true;
      } catch (error) {
        if (!hasStatus(error, 409)) throw error;
      }
    }
    return false;
  }

  /**
   * Whether the stored document lacks the last known entry, and has not advanced past it either.
   */
  isBehind(stored: CheckpointDoc | undefined): boolean {
    if (!stored) return this.#lastKnown !== undefined;
    const [expected] = entriesOf(this.#lastKnown);
    if (!expected) return false;
    const storedEntry = findSession(stored, expected.session_id);
    if (storedEntry && !isEarlier(storedEntry, expected)) return false;
    return Boolean(expected.writes_ahead) || isEarlier(stored, expected);
  }

  /**
   * Whether another replication with the same ID has written the document since it was last known.
   */
  wasOverwritten(stored: CheckpointDoc | undefined): boolean {
    const [newest] = entriesOf(stored);
    const known = newest && findSession(this.#lastKnown, newest.session_id);
    return newest !== undefined && known !== undefined && isEarlier(known, newest);
  }

  /** Returns the stored document. The first write can reuse the result of {@link read}. */
  async #getForWrite(): Promise<CheckpointDoc | undefined> {
    if (!this.#options.signal.aborted) await this.#reading;
    const readAt = this.#readAt;
    this.#readAt = undefined;
    // Once the replication has ended, the app may delete the database and create it again.
    if (readAt === undefined || this.#options.signal.aborted) return this.#get();
    // A document that did not exist cannot have been rolled back.
    const isCurrent = !this.#lastKnown || performance.now() - readAt < MAX_RESPONSE_AGE_MS;
    return isCurrent ? this.#lastKnown : this.#get();
  }

  async #get(): Promise<CheckpointDoc | undefined> {
    try {
      return await this.database.getCheckpoint(this.#options.replicationId);
    } catch (error) {
      if (hasStatus(error, 404)) return undefined;
      throw error;
    }
  }

  async #put(stored: CheckpointDoc | undefined, position: CheckpointPosition): Promise<void> {
    const { replicationId, sessionId, abandoned } = this.#options;
    throwIfAborted(abandoned);
    const history = entriesOf(this.#keepsHistory ? stored : undefined).filter(
      ({ session_id }) => !this.#discardedSessionIds.includes(session_id),
    );
    const doc = withEntry(
      { ...stored, _id: replicationId, history },
      { ...position, session_id: sessionId },
    );
    await this.database.putCheckpoint(doc);
    this.#lastKnown = doc;
  }
}

// Reads and writes the checkpoint document of one database, and remembers its last known state.
import { hasStatus } from '../../core/errors.ts';
import type { Database } from '../../databases/database.ts';
import type { RequestFailures } from '../../http/request-failures.ts';
import {
  type CheckpointDoc,
  type CheckpointEntry,
  type CheckpointPosition,
  entriesOf,
  findSession,
  isEarlier,
  withEntry,
} from '../../protocol/checkpoint.ts';
import { throwIfAborted, whenSettled } from '../../util/async.ts';

/** A response that is newer than this is still current enough to base a write on. */
const MAX_RESPONSE_AGE_MS = 500;

/** Tries of a write. A conflict means that another tab is writing the same document. */
const MAX_WRITE_CONFLICTS = 5;

export interface CheckpointStoreOptions {
  database: Database;
  replicationId: string;
  sessionId: string;
  failures: RequestFailures;
  /**
   * Ends retries. Requests are still sent after it aborts, so that a final checkpoint is written.
   */
  signal: AbortSignal;
  /** No write is sent after this aborts. */
  abandoned: AbortSignal;
}

export interface WriteOptions {
  /** Receives the stored document, and throws to prevent the write. */
  check: (stored: CheckpointDoc | undefined) => void;
  /** Is called before each request that writes, and may throw too. */
  beforePut: () => void;
  /** See `RepeatOptions`. */
  competesWithUploads: boolean;
  /** Leaves out the earlier sessions. */
  startsHistory: boolean;
  /** Gives up after a 429, as PouchDB does on the source. A restore during the wait would be hidden. */
  isOptional: boolean;
}

interface PeekOptions {
  onFailure?: (() => void) | undefined;
  competesWithUploads?: boolean;
}

export class CheckpointStore {
  readonly database: Database;
  readonly #options: CheckpointStoreOptions;
  #lastKnown: CheckpointDoc | undefined;
  /** When `#lastKnown` was read. It is reset by the first write, which makes use of that read. */
  #readAt: number | undefined;
  /** Settles with {@link read}, which a first pull does not wait for. */
  #reading: Promise<void> | undefined;

  constructor(options: CheckpointStoreOptions) {
    this.database = options.database;
    this.#options = options;
  }

  /** The document as it was first read, or last written. */
  get lastKnown(): CheckpointDoc | undefined {
    return this.#lastKnown;
  }

  /** Reads the starting point. */
  read(onFailure?: () => void): Promise<CheckpointDoc | undefined> {
    const reading = this.#read(onFailure);
    this.#reading = whenSettled(reading);
    return reading;
  }

  async #read(onFailure?: () => void): Promise<CheckpointDoc | undefined> {
    this.#lastKnown = await this.peek({ onFailure });
    this.#readAt = performance.now();
    return this.#lastKnown;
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
   * @param options.onFailure - Is called for each try that fails.
   */
  peek({ onFailure, competesWithUploads }: PeekOptions = {}): Promise<CheckpointDoc | undefined> {
    const { database, failures, signal } = this.#options;
    const get = () =>
      this.#get().catch((error: unknown) => {
        onFailure?.();
        throw error;
      });
    return database.withRepeats(get, {
      kind: 'checkpointRead',
      failures,
      competesWithUploads,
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
   * reveal a restore. So the document is read and checked first.
   *
   * @returns False if nothing was written because every try ended in a conflict, or an optional
   *   write was throttled.
   */
  async write(position: CheckpointPosition, options: WriteOptions): Promise<boolean> {
    const { database, failures, signal } = this.#options;
    const { check, beforePut, competesWithUploads, startsHistory, isOptional } = options;
    for (let conflicts = 0; conflicts < MAX_WRITE_CONFLICTS; conflicts++) {
      const stored = await this.#getForWrite({ competesWithUploads });
      check(stored);
      const put = async () => {
        beforePut();
        try {
          await this.#put(stored, position, startsHistory ? [] : entriesOf(stored));
          return true;
        } catch (error) {
          if (isOptional && hasStatus(error, 429)) return false;
          throw error;
        }
      };
      try {
        const kind = 'checkpointWrite';
        return await database.withRepeats(put, { kind, failures, competesWithUploads, signal });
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
    return isEarlier(stored, expected);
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
  async #getForWrite(options: PeekOptions): Promise<CheckpointDoc | undefined> {
    if (!this.#options.signal.aborted) await this.#reading;
    const readAt = this.#readAt;
    this.#readAt = undefined;
    // Once the replication has ended, the app may delete the database and create it again.
    if (readAt === undefined || this.#options.signal.aborted) return this.peek(options);
    // A document that did not exist cannot have been rolled back.
    const isCurrent = !this.#lastKnown || performance.now() - readAt < MAX_RESPONSE_AGE_MS;
    return isCurrent ? this.#lastKnown : this.peek(options);
  }

  async #get(): Promise<CheckpointDoc | undefined> {
    try {
      return await this.database.getCheckpoint(this.#options.replicationId);
    } catch (error) {
      if (hasStatus(error, 404)) return undefined;
      throw error;
    }
  }

  async #put(
    stored: CheckpointDoc | undefined,
    position: CheckpointPosition,
    history: CheckpointEntry[],
  ): Promise<void> {
    const { replicationId, sessionId, abandoned } = this.#options;
    throwIfAborted(abandoned);
    const doc = withEntry(
      { ...stored, _id: replicationId, history },
      { ...position, session_id: sessionId },
    );
    await this.database.putCheckpoint(doc);
    this.#lastKnown = doc;
  }
}

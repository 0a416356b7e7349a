// What one attempt believes a server to have, until a checkpoint covers it: samples of its uploads
// and diffs, and its echoes. A checkpoint asks for their confirmation, which fails after a restore.
import type { Sample } from '../../databases/common/write.js';
import type { Database } from '../../databases/database.js';
import type { TransferContext } from '../../pipeline/context.js';
import { prepareQuorumCheck } from '../../pipeline/transfer.js';
import type { CheckpointDoc } from '../../protocol/checkpoint.js';
import { leavesOfAll } from '../../protocol/revisions.js';
import type { DocLeaves } from '../../protocol/types.js';
import type { CheckpointStore } from '../checkpoints/checkpoint-store.js';
import type { Echoes } from './echoes.js';
import type { RestoreDetector } from './restore-detector.js';

/** As many as PouchDB compares in one request. */
const MAX_RECENT_REVISIONS = 100;

export interface UnconfirmedOptions {
  context: TransferContext;
  detector: RestoreDetector;
  /** Only for a push from a local database to a server. */
  echoes: Echoes | undefined;
  /** Ends retries. */
  signal: AbortSignal;
}

/** The lookups for one checkpoint. They throw a `RestartRequiredError` if the target has lost any. */
export interface Confirmation {
  /**
   * Call this before each try to write the target's checkpoint.
   *
   * @param options.mayOverlap - Lets the lookups run alongside that write, which saves a round trip.
   */
  begin(options: { mayOverlap: boolean }): Promise<void>;
  /** Call this after that write, and before the source's checkpoint. */
  finish(): Promise<void>;
}

export class UnconfirmedRevisions {
  readonly echoes: Echoes | undefined;
  readonly #options: UnconfirmedOptions;
  /** One list for each write or batch. */
  readonly #samples: Sample[][] = [];
  /** The latest revisions that each server has had, whether or not a checkpoint covers them. */
  readonly #recentByDatabase = new Map<Database, Sample[]>();

  constructor(options: UnconfirmedOptions) {
    this.#options = options;
    this.echoes = options.echoes;
  }

  get isEmpty(): boolean {
    return this.#samples.length === 0 && !this.hasEchoes;
  }

  get hasEchoes(): boolean {
    return this.echoes?.isEmpty === false;
  }

  /** Adds revisions that the target has. Only the checkpoint of a server needs them. */
  addSamples(samples: Sample[]): void {
    const { target, options } = this.#options.context;
    const hasCheckpoint = options.checkpoint !== false && options.checkpoint !== 'source';
    if (samples.length === 0 || !target.isRemote || !hasCheckpoint) return;
    this.#samples.push(samples);
    this.#addRecent(target, samples);
  }

  /** @param present - Those of `changes` that needed no transfer. */
  addBatch(changes: DocLeaves[], present: DocLeaves[]): void {
    const { source } = this.#options.context;
    // The app's own `changes` may decrypt IDs, and a lookup would reveal them.
    if (source.isRemote && source.isUnmodified('changes'))
      this.#addRecent(source, leavesOfAll(changes.slice(-MAX_RECENT_REVISIONS)));
    const presentLeaves = leavesOfAll(present);
    this.addSamples(presentLeaves);
    this.echoes?.recordPresent(presentLeaves);
  }

  /** Returns the confirmation of everything so far. Finish the previous one first. */
  takeConfirmation(): Confirmation {
    const { context, detector, signal } = this.#options;
    const samples = [...this.#samples];
    const checkSamples = detector.prepareSampleCheck(samples, signal);
    const checkQuorum = prepareQuorumCheck(context);
    const echoCheck = this.echoes?.takeCheck();
    return {
      begin: async ({ mayOverlap }) => {
        const checking = checkSamples();
        if (mayOverlap) echoCheck?.startIfSmall();
        else await checking;
      },
      finish: async () => {
        await checkQuorum();
        await checkSamples();
        await echoCheck?.finish();
        this.#samples.splice(0, samples.length);
      },
    };
  }

  /** @throws {RestartRequiredError} if a stored checkpoint shows that its database has gone back. */
  checkDocument(store: CheckpointStore, stored: CheckpointDoc | undefined): Promise<void> {
    const { detector, signal } = this.#options;
    const recentRevisions = this.#recentByDatabase.get(store.database) ?? [];
    return detector.checkDocument(store, stored, recentRevisions, signal);
  }

  /** Call this after both checkpoints were written. */
  afterCheckpoint(store: CheckpointStore): Promise<void> {
    return this.#options.detector.resetIfReadsAreFresh(store);
  }

  #addRecent(database: Database, revisions: Sample[]): void {
    const all = [...(this.#recentByDatabase.get(database) ?? []), ...revisions];
    this.#recentByDatabase.set(database, all.slice(-MAX_RECENT_REVISIONS));
  }
}

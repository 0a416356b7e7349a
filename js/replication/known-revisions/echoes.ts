// Postpones the comparison of pulled revisions ("echoes") in a push, so that edits can go first.
//
// The server may have lost any of them since the pull. So each one is looked up before the local
// checkpoint passes it. If one is lost, the push restarts, and compares everything in order.
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../../core/options.js';
import { RestartRequiredError } from '../../core/restarts.js';
import { serverOf } from '../../databases/open.js';
import type { RemoteDatabase } from '../../databases/remote-database.js';
import {
  confirmLoss,
  findMissing,
  findUnlisted,
  MAX_CONFIRMING_READS,
} from '../../databases/server-checks.js';
import { batchSizeOf } from '../../pipeline/batch-limits.js';
import type { TransferContext } from '../../pipeline/context.js';
import type { PullHints } from '../../pipeline/diff-shortcuts.js';
import { type DiffFunction, unconfirmedLeaves } from '../../protocol/diff-result.js';
import { RevisionSet } from '../../protocol/revision-set.js';
import { toDocLeaves } from '../../protocol/revisions.js';
import { seqNumber } from '../../protocol/sequences.js';
import type { DocLeaves, RevisionRef, Seq } from '../../protocol/types.js';
import { awaitLater } from '../../util/async.js';
import { MAX_PULLED_REVISIONS, type Pull, type PulledRevisions } from './pulled-revisions.js';
import { RollbackError } from './restore-detector.js';

/** Postponing fewer revisions from before the push saves less than checking their pull costs. */
const MIN_EARLIER_PULLS = 200;

/**
 * In the middle of a backlog, fewer echoes than this point to a slow link. Reading the feed would
 * then wait behind the downloads, and delay the checkpoint.
 */
const MIN_LISTED_IN_BACKLOG = 1_000;

/** The revisions of one diff on the planned route, which divides it further if it has to. */
const DIFF_SIZE = 1_000;

export interface EchoesOptions {
  context: TransferContext & { target: RemoteDatabase };
  diff: DiffFunction;
  pulled: PulledRevisions;
  /** Ends retries, and a lookup that needs more than one request. */
  signal: AbortSignal;
}

/** The lookup of the echoes that one checkpoint covers. */
export interface EchoCheck {
  /** Lets a single request run alongside the write of the server's checkpoint, to save a round trip. */
  startIfSmall(): void;
  /**
   * Call this after that write, which a later restore undoes, and before the local one.
   *
   * @throws {RestartRequiredError} if the server may lack an echo. Also if a diff keeps failing, with
   *   its error, or if the signal aborts.
   */
  finish(): Promise<void>;
}

/** Belongs to one attempt of a push. */
export class Echoes implements PullHints {
  readonly #options: EchoesOptions;
  readonly #pushNumber: number;
  /** Whether what was pulled before this attempt is postponed too. */
  #includesEarlierPulls: boolean;
  readonly #postponed: RevisionRef[] = [];
  /** Where the server's feed starts to list them, if that is known. */
  #since: Seq | undefined;
  #expectsMore = false;

  constructor(options: EchoesOptions) {
    this.#options = options;
    this.#pushNumber = options.pulled.startPush();
    const hasEarlierPulls = options.pulled.size >= MIN_EARLIER_PULLS;
    this.#includesEarlierPulls = hasEarlierPulls && this.#mayPostpone && this.#isRegularPush;
  }

  /** Whether no revision has yet to be looked up. */
  get isEmpty(): boolean {
    return this.#postponed.length === 0;
  }

  /** Whether more revisions have yet to be looked up than PouchDB compares in one request. */
  get hasBacklog(): boolean {
    return this.#postponed.length > BUILTIN_BATCH_SIZE;
  }

  /** Whether the latest echo was from the middle of a backlog. */
  get expectsMore(): boolean {
    return this.#expectsMore;
  }

  get includesEarlierPulls(): boolean {
    return this.#includesEarlierPulls;
  }

  excludeEarlierPulls(): void {
    this.#includesEarlierPulls = false;
  }

  /** Call this if the feed is read again from its start. */
  discard(): void {
    this.#postponed.length = 0;
    this.#since = undefined;
  }

  wasPulled(revision: RevisionRef): boolean {
    return this.#options.pulled.pullOf(revision) !== undefined;
  }

  postpone({ leaves }: DocLeaves): boolean {
    // The limit bounds the memory until the next checkpoint.
    if (!this.#mayPostpone || this.#postponed.length >= MAX_PULLED_REVISIONS) return false;
    const [pull, ...otherPulls] = leaves.map((leaf) => this.#postponablePullOf(leaf));
    if (!pull || otherPulls.includes(undefined)) return false;
    this.#postponed.push(...leaves);
    this.#since ??= pull.since;
    this.#expectsMore = !pull.isLast;
    return true;
  }

  /** Call this for revisions that a diff has found on the server. */
  recordPresent(revisions: RevisionRef[]): void {
    if (this.#isRegularPush) this.#options.pulled.forget(revisions);
  }

  /** Call this at the end of the local feed. No further row can be from an earlier pull. */
  markCaughtUp(): void {
    if (this.#isRegularPush) this.#options.pulled.forgetBefore(this.#pushNumber);
  }

  /** Returns the check of all echoes so far, if there are any. Finish the previous one first. */
  takeCheck(): EchoCheck | undefined {
    const { target, options } = this.#options.context;
    const echoes = [...this.#postponed];
    const prefersDiff = this.#expectsMore && echoes.length < MIN_LISTED_IN_BACKLOG;
    const since = prefersDiff ? undefined : this.#since;
    this.#since = undefined;
    if (echoes.length === 0) return undefined;

    const { failureCount } = target;
    let earlyCheck: Promise<void> | undefined;
    return {
      startIfSmall: () => {
        if (echoes.length <= builtinReadSize(options.batch_size))
          earlyCheck ??= awaitLater(this.#check(echoes, since));
      },
      finish: async () => {
        await earlyCheck;
        // A restore comes with an outage, which the retries of the write may have hidden.
        if (!earlyCheck || target.failureCount > failureCount) await this.#check(echoes, since);
        this.#postponed.splice(0, echoes.length);
        this.recordPresent(echoes);
      },
    };
  }

  /** Echoes are looked up before a local checkpoint. A push without one compares them at once. */
  get #mayPostpone(): boolean {
    const { checkpoint } = this.#options.context.options;
    return checkpoint !== false && checkpoint !== 'target';
  }

  /** A push of a few IDs leaves the memory to the regular one. */
  get #isRegularPush(): boolean {
    return !this.#options.context.options.doc_ids;
  }

  #postponablePullOf(leaf: RevisionRef): Pull | undefined {
    const { context, pulled } = this.#options;
    const pull = pulled.pullOf(leaf);
    if (pull && pull.pushNumber < this.#pushNumber)
      return this.#includesEarlierPulls ? pull : undefined;
    // The later a revision is compared, the likelier it is to be uploaded again after a purge.
    return context.target.purgeCount > 0 ? undefined : pull;
  }

  async #check(echoes: RevisionRef[], since: Seq | undefined): Promise<void> {
    const { context, pulled, signal } = this.#options;
    const { target } = context;
    // The app's own `changes` may make up rows.
    const readsFeed = since !== undefined && target.isUnmodified('changes');
    const unlisted = readsFeed ? await findUnlisted(target, echoes, since, signal) : echoes;
    const missing = await this.#findMissing(unlisted);
    const loss = await confirmLoss(target, missing, { isSuspected: true });
    if (loss === 'purgedOrLost' && (await this.#werePurged(missing))) return;
    if (loss !== 'none') throw new RollbackError(target, { isConfirmed: loss === 'lost' });
    if (missing.length <= MAX_CONFIRMING_READS) return;
    pulled.clear();
    throw new RestartRequiredError('replicaBehind');
  }

  /**
   * Whether everything points to a purge since the pull, which an upload would undo. A purge raises
   * `update_seq`, whereas a restore lowers it, and comes with an outage.
   */
  async #werePurged(missing: RevisionRef[]): Promise<boolean> {
    const { context, pulled } = this.#options;
    const { failureCount, purgeCount, initialPurgeCount } = context.target;
    const { documentCount } = new RevisionSet(missing);
    if (failureCount > 0 || documentCount > purgeCount - initialPurgeCount) return false;
    const info = await context.target.optionalInfo();
    const updateSeq = seqNumber(info?.update_seq);
    const isPurgedSince = (pull: Pull | undefined) =>
      pull?.updateSeq !== undefined &&
      pull.pushNumber >= this.#pushNumber &&
      updateSeq > pull.updateSeq;
    return missing.every((leaf) => isPurgedSince(pulled.pullOf(leaf)));
  }

  async #findMissing(revisions: RevisionRef[]): Promise<RevisionRef[]> {
    const { context, diff, signal } = this.#options;
    const { target, options } = context;
    if (revisions.length === 0) return [];
    if (revisions.length <= builtinReadSize(options.batch_size)) {
      // Unlike a diff, this is still sent for the final checkpoint of an attempt that has ended.
      const retryOptions = { kind: 'diff', signal, competesWithUploads: true } as const;
      return target.withRetries(() => findMissing(target, revisions), retryOptions);
    }
    const size = batchSizeOf(context) ?? (serverOf(target) ? DIFF_SIZE : BUILTIN_BATCH_SIZE);
    const missing: RevisionRef[] = [];
    for (let start = 0; start < revisions.length; start += size) {
      const rows = revisions.slice(start, start + size).map(toDocLeaves);
      missing.push(...unconfirmedLeaves(rows, await diff(rows, signal)));
    }
    return missing;
  }
}

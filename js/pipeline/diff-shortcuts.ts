// Skips a diff in two cases: the target was empty or nearly so a moment ago, or the local feed ends
// with a few kB of edits. After a wrong guess, the target ignores the revisions that it has.
import { builtinReadSize } from '../core/options.ts';
import { totalStubBytes } from '../databases/common/attachments.ts';
import { allMissing, type DiffFunction, type DiffResult } from '../protocol/diff-result.ts';
import type { RevisionSet } from '../protocol/revision-set.ts';
import { attachmentsOf, leavesOfAll } from '../protocol/revisions.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type { Change, Doc } from '../protocol/types.ts';
import { utf8Length } from '../util/json.ts';
import { maxQueuedChangesOf } from './batch-limits.ts';
import type { TransferContext } from './context.ts';

/** Up to this many changes look like edits by a person, rather than like an import. */
const MAX_SMALL_BATCH_CHANGES = 50;

/** Uploading this much in vain takes about one round trip on a slow uplink, as the diff would. */
const MAX_UNCOMPARED_BYTES = 8_000;

/** What is known about the target when an attempt starts. */
export interface DiffHints {
  /** Nothing was ever written to the target. */
  isTargetEmpty?: boolean;
  /** The documents of a target that only has a few. Any others will come from this attempt. */
  targetIds?: ReadonlySet<string> | undefined;
  /** This replication has run before, between the same two databases. */
  hasRunBefore?: boolean;
  /** An earlier attempt has failed, so every change is compared until the end of the feed. */
  isRetry?: boolean;
  /** For a push from a local database to a server, the revisions that have just come from there. */
  pulls?: Pick<RevisionSet, 'has'> | undefined;
  /** Resolves once `pulls` is emptied if the server was restored since. */
  checkPulls?: (() => Promise<void>) | undefined;
  /** Resolves with the revisions that were written ahead of the feed. */
  writtenAhead?: Promise<RevisionSet>;
}

/** Fewer echoes in a page do not delay an edit enough to be skipped. */
export function minEchoesOf(options: TransferContext['options']): number {
  return builtinReadSize(options.batch_size) / 2;
}

export class DiffShortcuts {
  readonly #context: TransferContext;
  readonly #diff: DiffFunction;
  #hints: DiffHints;
  #comparesUpToSeq = 0;
  /** The changes that {@link #isStillEmpty} was asked about. */
  #changeCount = 0;

  constructor(context: TransferContext, diff: DiffFunction, hints: DiffHints) {
    this.#context = context;
    this.#diff = diff;
    this.#hints = hints;
  }

  get isTargetEmpty(): boolean {
    return this.#hints.isTargetEmpty ?? false;
  }

  /** Call this at the end of the feed, when all changes but the echoes have been compared. */
  markCaughtUp(): void {
    const { pulls, checkPulls } = this.#hints;
    this.#hints = { pulls, checkPulls, hasRunBefore: true };
  }

  /** Call this if revisions up to a local sequence may have been sent before their own changes. */
  compareUpTo(seq: number): void {
    this.#comparesUpToSeq = Math.max(this.#comparesUpToSeq, seq);
  }

  /** Returns the changes that were pulled from the target, if there are enough to delay an edit. */
  async findEchoes(changes: Change[]): Promise<Change[]> {
    const { pulls, checkPulls, isRetry } = this.#hints;
    const { options } = this.#context;
    if (!pulls || isRetry || changes.length < builtinReadSize(options.batch_size)) return [];
    await checkPulls?.();
    const echoes = changes.filter(({ leaves }) => leaves.every((leaf) => pulls.has(leaf)));
    return echoes.length >= minEchoesOf(options) ? echoes : [];
  }

  async diff(changes: Change[], signal: AbortSignal): Promise<DiffResult> {
    const { target, stats } = this.#context;
    const { isTargetEmpty, targetIds, hasRunBefore, isRetry, writtenAhead } = this.#hints;
    const alreadyWritten = await writtenAhead;
    const mayBeSent =
      this.#comparesUpToSeq > 0 &&
      changes.some(({ seq }) => seqNumber(seq) <= this.#comparesUpToSeq);
    const canSkipDiff = target.canSkipDiff && !mayBeSent;
    if (isTargetEmpty && canSkipDiff && (await this.#isStillEmpty(changes))) {
      const missing = allMissing(changes);
      if (alreadyWritten) {
        for (const leaf of missing.list()) if (alreadyWritten.has(leaf)) missing.delete(leaf);
      }
      return { missing, failed: [] };
    }
    if (targetIds && canSkipDiff && changes.length > MAX_SMALL_BATCH_CHANGES) {
      const mayExist = (id: string) =>
        targetIds.has(id) || Boolean(alreadyWritten?.hasDocument(id));
      return this.#diffOnly(changes, mayExist, signal);
    }
    const mayGuess = hasRunBefore && !isRetry && canSkipDiff;
    if (mayGuess && (await this.#areNewEdits(changes))) {
      // The feed of the `indexeddb` adapter may repeat these rows before their upload is recorded.
      this.compareUpTo(Math.max(...changes.map(({ seq }) => seqNumber(seq))));
      return { missing: allMissing(changes), failed: [], isAssumed: true };
    }
    const startedAt = performance.now();
    const result = await this.#diff(changes, signal);
    stats.recordWait('diff', startedAt);
    return result;
  }

  /** Compares some documents, and takes the others for missing. */
  async #diffOnly(
    changes: Change[],
    mayExist: (id: string) => boolean,
    signal: AbortSignal,
  ): Promise<DiffResult> {
    const compared = changes.filter(({ id }) => mayExist(id));
    const result = await this.#diff(compared, signal);
    const missing = allMissing(changes);
    for (const leaf of leavesOfAll(compared)) if (!result.missing.has(leaf)) missing.delete(leaf);
    return { ...result, missing };
  }

  async #isStillEmpty(changes: Change[]): Promise<boolean> {
    const { target, options } = this.#context;
    this.#changeCount += changes.length;
    // Another device may upload the same revisions, so this reaches no further than a diff does.
    if (target.isRemote && this.#changeCount > maxQueuedChangesOf(options)) return false;
    if (changes.length > MAX_SMALL_BATCH_CHANGES) return true;
    // A few changes may have been written a moment ago, and transferred by another replication. For
    // a local target, ruling that out takes one read instead of one for each change.
    return !target.isRemote && target.isEmpty();
  }

  /** Whether the server most likely has none of these revisions, and they are few. */
  async #areNewEdits(changes: Change[]): Promise<boolean> {
    const { pulls } = this.#hints;
    if (!pulls || !(await this.#isSmallTail(changes))) return false;
    const hasConflicts = changes.some(({ leaves }) => leaves.length > 1);
    if (hasConflicts || leavesOfAll(changes).some((leaf) => pulls.has(leaf))) return false;
    const answers = await this.#context.hooks.run((each) => each.mayTargetHave?.(changes));
    return !answers.includes(true);
  }

  /** Whether these are the last changes of a local source, and their upload is known to be small. */
  async #isSmallTail(changes: Change[]): Promise<boolean> {
    const { source } = this.#context;
    const last = changes[changes.length - 1];
    if (!last || changes.length > MAX_SMALL_BATCH_CHANGES) return false;
    if (seqNumber(last.seq) < (await source.updateSeq())) return false;
    let byteCount = 0;
    for (const leaf of leavesOfAll(changes)) {
      const doc = await source.readUntransformed?.(leaf);
      byteCount += doc ? uploadBytesOf(doc) : Infinity;
      if (byteCount > MAX_UNCOMPARED_BYTES) return false;
    }
    return true;
  }
}

/** Includes the data of the stubs, in base64. */
function uploadBytesOf(doc: Doc): number {
  return utf8Length(JSON.stringify(doc)) + (totalStubBytes(attachmentsOf(doc)) * 4) / 3;
}

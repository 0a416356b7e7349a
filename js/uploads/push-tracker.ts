// Records in the ledger what one pass over the local changes feed finds out about the server.
import type { BatchWriteResult } from '../pipeline/batch.js';
import type { UploadHints } from '../pipeline/diff-shortcuts.js';
import type { DiffResult } from '../pipeline/revs-diff.js';
import type { FeedOptions } from '../protocol/changes.js';
import {
  docsToLeaves,
  isMissingIn,
  leavesOf,
  revisionKey,
  revisionOf,
  toRevsDiffRequest,
} from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, RevisionRef, RevsDiff, Seq } from '../protocol/types.js';
import { Evidence } from './evidence.js';
import { watermarkOf } from './ledger-state.js';
import type { Findings } from './ledger.js';
import type { RemoteState } from './remote-state.js';
import { scopeOf } from './scope.js';

/** Returns the leaves that a diff did not find on the target, or could not compare. */
export function unconfirmedLeaves(
  changes: Change[],
  { missing, failed }: DiffResult,
): RevisionRef[] {
  const failedIds = new Set(failed.map(({ id }) => id));
  return changes
    .flatMap(leavesOf)
    .filter((leaf) => failedIds.has(leaf.id) || isMissingIn(missing, leaf));
}

/** For each batch, call `recordDiff`, then `recordWrite` for each write, and then `advance`. */
export class PushTracker implements UploadHints {
  readonly #remoteState: RemoteState;
  readonly #scope: string;
  #position: number;
  #isStale = false;
  /** The ledger as it was before the pass. It is only kept until the pass has caught up. */
  #earlierEvidence: Evidence | undefined;
  /** The leaves of the current batch that the server has not confirmed, by key. */
  #unconfirmed = new Map<string, RevisionRef>();

  /** @param since - The local sequence at which the pass starts. */
  constructor(remoteState: RemoteState, pushOptions: FeedOptions, since: Seq) {
    this.#remoteState = remoteState;
    this.#scope = scopeOf(pushOptions);
    this.#position = seqNumber(since);
  }

  /** The local sequence up to which the pass is finished. */
  get position(): number {
    return this.#position;
  }

  async readWatermark(): Promise<number> {
    const ledger = await this.#remoteState.ledger();
    return watermarkOf(await ledger.read(), this.#scope);
  }

  /**
   * Lets {@link recordDiff} notice if the server has lost a revision, until {@link markCaughtUp}.
   */
  async loadEarlierEvidence(): Promise<void> {
    this.#earlierEvidence = await this.#loadEvidence(Infinity);
  }

  markCaughtUp(): void {
    this.#earlierEvidence = undefined;
  }

  /** Stops recording, because the responses of this pass may be from before a restore. */
  markStale(): void {
    this.#isStale = true;
  }

  isEcho(change: Change): boolean {
    return this.#remoteState.wasPulled(change);
  }

  async areNewEdits(changes: Change[]): Promise<boolean> {
    const hasConflicts = changes.some((change) => change.changes.length > 1);
    if (hasConflicts) return false;
    // Another replication or tab may just have transferred them.
    const evidence = await this.#loadEvidence(1);
    return changes.every((change) => leavesOnServer(change, evidence).length === 0);
  }

  /** Starts a batch. */
  async recordDiff(changes: Change[], diff: DiffResult): Promise<void> {
    this.#unconfirmed = new Map(
      unconfirmedLeaves(changes, diff).map((leaf) => [revisionKey(leaf), leaf]),
    );
    const evidence = this.#earlierEvidence;
    if (!evidence) return;
    const recordedLeaves = changes.flatMap((change) => leavesOnServer(change, evidence));
    const hasLostRevisions = recordedLeaves.some((leaf) =>
      this.#unconfirmed.has(revisionKey(leaf)),
    );
    if (!hasLostRevisions) return;
    this.#earlierEvidence = undefined;
    await this.#remoteState.handleRestore();
  }

  /** Records the server's response to a part of the batch. */
  async recordWrite({ docs, results, present = [] }: BatchWriteResult): Promise<void> {
    for (const revision of present) this.#unconfirmed.delete(revisionKey(revision));
    const rejections = results.filter(({ error }) => error);
    const ids = new Set(docs.map(({ _id }) => _id));
    // If a wrapper of the target has renamed documents, it is unknown which ones were rejected.
    if (rejections.some(({ id }) => !ids.has(id))) return;

    const dropped = await this.#findDropped(docs);
    const isRejected = (revision: RevisionRef) =>
      rejections.some(({ id, rev = revision.rev }) => id === revision.id && rev === revision.rev);
    const revisions = docs.map(revisionOf);
    const missing = revisions.filter(
      (revision) => isRejected(revision) || isMissingIn(dropped, revision),
    );
    for (const revision of revisions) this.#unconfirmed.delete(revisionKey(revision));
    for (const revision of missing) this.#unconfirmed.set(revisionKey(revision), revision);
    // Store a denial now: the batch may never finish, and older evidence must not stay valid.
    if (missing.length > 0) await this.#record({ missing }, this.#position);
  }

  /**
   * Finishes a batch, or passes changes that needed no work.
   *
   * @param seq - `undefined` while another tab may still write at earlier sequences.
   */
  async advance(changes: Change[], seq: Seq | undefined): Promise<void> {
    const missing = [...this.#unconfirmed.values()];
    this.#unconfirmed.clear();
    // While the watermark cannot advance, every push reads the same rows. Store their hashes once.
    const evidence = seq === undefined ? this.#earlierEvidence : undefined;
    const isRecorded = (change: Change) =>
      evidence !== undefined && leavesOnServer(change, evidence).length === change.changes.length;
    const newChanges = changes.filter((change) => !isRecorded(change));
    const position = seq === undefined ? this.#position : seqNumber(seq);
    await this.#record({ ...presentLeaves(newChanges, missing), missing }, position);
  }

  /** Records that the server now has all leaves of these finished changes, except `missing`. */
  async recordPresent(changes: Change[], missing: RevisionRef[]): Promise<void> {
    await this.#record(presentLeaves(changes, missing), this.#position);
  }

  async #loadEvidence(maxChunks: number): Promise<Evidence> {
    const ledger = await this.#remoteState.ledger();
    return new Evidence(ledger, this.#scope).load(maxChunks);
  }

  /** If the app has replaced `bulkDocs`, its result is not the server's, so ask the server. */
  async #findDropped(docs: Doc[]): Promise<RevsDiff> {
    const { remote } = this.#remoteState;
    if (docs.length === 0 || !remote.isHttp || remote.isUnmodified('bulkDocs')) return {};
    return remote.revsDiff(toRevsDiffRequest(docsToLeaves(docs)));
  }

  async #record(findings: Findings, newPosition: number): Promise<void> {
    const ledger = await this.#remoteState.ledger();
    if (this.#isStale) return;
    const range = { from: this.#position, to: newPosition };
    await ledger.record({ ...findings, scope: this.#scope, range });
    this.#position = newPosition;
  }
}

function leavesOnServer(change: Change, evidence: Evidence): RevisionRef[] {
  return leavesOf(change).filter((leaf) => evidence.isOnServer(leaf, change.seq));
}

function presentLeaves(changes: Change[], missing: RevisionRef[]): Findings {
  const missingKeys = new Set(missing.map(revisionKey));
  const leaves = changes.flatMap(leavesOf);
  return {
    present:
      missingKeys.size === 0
        ? leaves
        : leaves.filter((leaf) => !missingKeys.has(revisionKey(leaf))),
    presentSeq: changes.reduce((max, { seq }) => Math.max(max, seqNumber(seq)), 0),
  };
}

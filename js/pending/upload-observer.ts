// Keeps the upload records up to date during one pass over a changes feed. The replication loop only
// reports its steps, and this decides what they prove about the server.
import type { ChangesPage } from '../databases/common/changes-reader.js';
import type { BatchWriteResult } from '../pipeline/batch.js';
import type { TransferContext } from '../pipeline/context.js';
import type { UploadHints } from '../pipeline/diff-shortcuts.js';
import type { PullObserver } from '../pipeline/priority-docs.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { leavesOfAll, revisionOf } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, DocLeaves, Seq } from '../protocol/types.js';
import type { PulledPage } from './pulled-revisions.js';
import { PushTracker } from './push-tracker.js';
import type { RemoteState } from './remote-state.js';
import { scopeOf, UNFILTERED_SCOPE } from './scope.js';

export class UploadObserver implements PullObserver {
  readonly #remoteState: RemoteState;
  /** `undefined` for a pull. */
  readonly #push: PushTracker | undefined;
  readonly #isFiltered: boolean;
  #page: PulledPage = { since: undefined, updateSeq: undefined, isLast: false };
  #lastSeq: Seq;

  /** @param since - The sequence of the source at which the pass starts. */
  constructor(remoteState: RemoteState, { target, options }: TransferContext, since: Seq) {
    this.#remoteState = remoteState;
    this.#push = target.isRemote ? new PushTracker(remoteState, options, since) : undefined;
    this.#isFiltered = scopeOf(options) !== UNFILTERED_SCOPE || Boolean(options.query_params);
    this.#lastSeq = since;
  }

  /** The local sequence up to which a push is finished, or `undefined` for a pull. */
  get pushedSeq(): number | undefined {
    return this.#push?.position;
  }

  /** The page that a pull is working on. */
  get page(): PulledPage {
    return this.#page;
  }

  get hints(): UploadHints | undefined {
    return this.#push;
  }

  /** Call this once the checkpoints have confirmed where the pass starts. */
  async started(): Promise<void> {
    await this.#push?.loadEarlierRecords();
  }

  /** Call this with each page of the source's feed, but not with retries. */
  afterRead({ lastSeq, pending }: ChangesPage): void {
    this.#page = {
      since: this.#isFiltered ? undefined : this.#lastSeq,
      updateSeq: seqNumber(lastSeq) + (pending ?? 0),
      isLast: pending === 0,
    };
    this.#lastSeq = lastSeq;
  }

  afterDiff(changes: Change[], diff: DiffResult): Promise<void> {
    return this.#push ? this.#push.recordDiff(changes, diff) : this.afterPullDiff(changes, diff);
  }

  /** Records the leaves that need no download, so that they do not count as pending uploads. */
  async afterPullDiff(rows: DocLeaves[], { missing }: DiffResult): Promise<void> {
    const isMissing = ({ id }: DocLeaves) => missing.hasDocument(id);
    const incomplete = rows.filter(isMissing);
    const writeCount = incomplete.reduce((sum, { leaves }) => sum + leaves.length, 0);
    // Writing a conflict gives the document's other leaves a new local sequence too.
    const conflicts = incomplete.filter(({ leaves }) => leaves.length > 1);
    const otherLeaves = leavesOfAll(conflicts).filter((leaf) => !missing.has(leaf));
    await this.#remoteState.recordPulled(otherLeaves, this.#page, { writeCount });
    await this.#remoteState.recordShared(rows.filter((row) => !isMissing(row)));
  }

  /**
   * Stores the record first. Otherwise, another tab would show each batch of a first sync as pending
   * uploads. Never rejects.
   */
  beforePullWrite(docs: Doc[]): Promise<void> {
    return this.#remoteState.recordPulled(docs.map(revisionOf), this.#page);
  }

  /** See {@link PushTracker.prepareQuorumCheck}. Returns `undefined` for a pull. */
  prepareQuorumCheck(): (() => Promise<void>) | undefined {
    return this.#push?.prepareQuorumCheck();
  }

  async afterWrite(result: BatchWriteResult): Promise<void> {
    await this.#push?.recordWrite(result);
  }

  /** See {@link PushTracker.advance}. */
  async advanced(changes: Change[], seq: Seq | undefined): Promise<void> {
    await this.#push?.advance(changes, seq);
  }

  /** Call this whenever the pass has reached the end of the feed. Never rejects. */
  async caughtUp(): Promise<void> {
    if (this.#push) this.#push.markCaughtUp();
    else await this.#remoteState.confirmWrites();
  }

  /** Call this if the server may have been restored, so that earlier uploads are not recorded. */
  restored(): void {
    this.#push?.markStale();
  }
}

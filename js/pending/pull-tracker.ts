// Updates the upload records during one pass over the server's changes feed, so that what a pull
// writes does not count as pending. push-tracker.ts does that for the other direction.
import type { ChangesPage } from '../databases/common/changes-reader.js';
import type { PullObserver } from '../pipeline/priority-docs.js';
import type { ReplicateOptions } from '../pouchdb-internals/members.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { leavesOfAll, revisionOf } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Doc, DocLeaves, RevisionRef, Seq } from '../protocol/types.js';
import type { PulledPage } from './pulled-revisions.js';
import type { RemoteState } from './remote-state.js';
import { scopeOf, UNFILTERED_SCOPE } from './scope.js';

/** If more are pulled before the push reads their changes, it compares them at once. */
const MAX_RECENT_PULLS = 20_000;

export class PullTracker implements PullObserver {
  readonly #remoteState: RemoteState;
  readonly #isFiltered: boolean;
  #page: PulledPage = { since: undefined, updateSeq: undefined, isLast: false };
  #lastSeq: Seq;

  /** @param since - The sequence of the server at which the pass starts. */
  constructor(remoteState: RemoteState, options: ReplicateOptions, since: Seq) {
    this.#remoteState = remoteState;
    this.#isFiltered = scopeOf(options) !== UNFILTERED_SCOPE || Boolean(options.query_params);
    this.#lastSeq = since;
  }

  /** The page that the pull is working on. */
  get page(): PulledPage {
    return this.#page;
  }

  /** Call this with each page of the feed, but not with retries. */
  recordPage({ lastSeq, pending }: ChangesPage): void {
    this.#page = {
      since: this.#isFiltered ? undefined : this.#lastSeq,
      updateSeq: seqNumber(lastSeq) + (pending ?? 0),
      isLast: pending === 0,
    };
    this.#lastSeq = lastSeq;
  }

  /** Records the leaves that need no download, even if the server has denied them earlier. */
  async recordDiff(rows: DocLeaves[], { missing }: DiffResult): Promise<void> {
    const isMissing = ({ id }: DocLeaves) => missing.hasDocument(id);
    const incomplete = rows.filter(isMissing);
    // Writing a conflict gives the document's other leaves a new local sequence too.
    const conflicts = incomplete.filter(({ leaves }) => leaves.length > 1);
    const otherLeaves = leavesOfAll(conflicts).filter((leaf) => !missing.has(leaf));
    await this.#recordPulled(otherLeaves, leavesOfAll(incomplete).length);
    const present = leavesOfAll(rows.filter((row) => !isMissing(row)));
    if (present.length === 0) return;
    const recordStore = await this.#remoteState.recordStore();
    await recordStore.record({ present });
  }

  /**
   * Call this before documents are written, so that they never count as pending, not even in another
   * tab. But not before they are downloaded: of revisions that never arrive, a restore check only
   * knows the newest. Never rejects.
   */
  recordDownload(docs: Doc[]): Promise<void> {
    return this.#recordPulled(docs.map(revisionOf), docs.length);
  }

  /**
   * Call this whenever the pass has reached the end of the feed. Later, `revs_limit` may have pruned
   * the revisions that it has written, which looks like a failed write. Never rejects.
   */
  async confirmWrites(): Promise<void> {
    const onError = this.#remoteState.local.log.ignoreFailureOf('Confirming pulled revisions');
    await this.#remoteState.findUnwritten().catch(onError);
  }

  /** @param writeCount - At most this many revisions are written until their documents are stored. */
  async #recordPulled(revisions: RevisionRef[], writeCount: number): Promise<void> {
    const { local, recentPulls } = this.#remoteState;
    const present = revisions.filter((leaf) => !recentPulls.pageOf(leaf));
    if (present.length === 0) return;
    if (recentPulls.size > MAX_RECENT_PULLS) recentPulls.clear();
    recentPulls.add(present, this.#page);
    try {
      const opening = this.#remoteState.recordStore();
      const [recordStore, updateSeq] = await Promise.all([opening, local.updateSeq()]);
      // Estimate the local sequence after the write, at one sequence per revision. The hashes of
      // these revisions are kept until the watermark reaches it, so it need not be exact.
      await recordStore.record({ present, presentSeq: updateSeq + writeCount, isPulled: true });
    } catch (error) {
      local.log.warn(
        'Recording pulled revisions failed; they are pending until the next push',
        error,
      );
    }
  }
}

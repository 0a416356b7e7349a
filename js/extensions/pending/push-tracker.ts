// Updates the upload records with the server's responses during one pass over the local changes
// feed.
import { isDenial } from '../../core/errors.ts';
import type { WriteResult } from '../../databases/common/write.ts';
import type { RemoteDatabase } from '../../databases/database.ts';
import type { FeedOptions } from '../../protocol/changes.ts';
import { type DiffResult, unconfirmedLeaves } from '../../protocol/diff-result.ts';
import { isDesignDocId } from '../../protocol/paths.ts';
import { RevisionSet } from '../../protocol/revision-set.ts';
import {
  docsToLeaves,
  leavesOfAll,
  missingRevisionsOf,
  revisionOf,
  toRevsDiffRequest,
} from '../../protocol/revisions.ts';
import { scopeOf } from '../../protocol/scope.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { BulkDocsResult, Change, Doc, RevisionRef, Seq } from '../../protocol/types.ts';
import { flatMap } from '../../util/lists.ts';
import type { RecordUpdate } from './record-store.ts';
import { UploadRecordView } from './record-view.ts';
import type { RemoteState } from './remote-state.ts';

/** With more chunks of hashes than this, asking the server is cheaper than reading them. */
const MAX_CHUNKS_PER_EDIT = 1;

/** Returns the revisions that a result of `bulkDocs` reports as denied. */
export function deniedRevisions(
  revisions: RevisionRef[],
  results: BulkDocsResult[],
): RevisionRef[] {
  const denials = results.filter(isDenial);
  return revisions.filter((revision) => isListedIn(denials, revision));
}

/** Returns the changes that another replication or tab may just have transferred. */
export async function findRecorded(
  remoteState: RemoteState,
  pushOptions: FeedOptions,
  changes: Change[],
): Promise<Change[]> {
  const recordStore = await remoteState.recordStore();
  const { chunkSeqs } = await recordStore.read();
  if (chunkSeqs.length > MAX_CHUNKS_PER_EDIT) return changes;
  const records = await new UploadRecordView(recordStore, scopeOf(pushOptions)).load();
  return changes.filter((change) => leavesOnServer(change, records).length > 0);
}

/** For each batch, call `recordDiff`, then `recordWrite` for each write, and then `advance`. */
export class PushTracker {
  readonly #remoteState: RemoteState;
  readonly #scope: string;
  readonly #start: number;
  #position: number;
  #isStale = false;
  /** The upload records from before the pass. They are only kept until the pass has caught up. */
  #earlierRecords: UploadRecordView | undefined;
  /** For each unfinished batch, the leaves that the server has not confirmed. */
  readonly #unconfirmedByBatch = new WeakMap<Change[], RevisionSet>();

  /** @param since - The local sequence at which the pass starts. */
  constructor(remoteState: RemoteState, pushOptions: FeedOptions, since: Seq) {
    this.#remoteState = remoteState;
    this.#scope = scopeOf(pushOptions);
    this.#start = seqNumber(since);
    this.#position = this.#start;
  }

  /** The local sequence up to which the pass is finished. */
  get position(): number {
    return this.#position;
  }

  /**
   * Loads the existing upload records. Until {@link markCaughtUp} is called, {@link recordDiff}
   * uses them to notice a revision that the server no longer has.
   *
   * @returns Whether they cover all changes before the pass.
   */
  async loadEarlierRecords(): Promise<boolean> {
    const recordStore = await this.#remoteState.recordStore();
    this.#earlierRecords = await new UploadRecordView(recordStore, this.#scope).load();
    return this.#earlierRecords.watermark >= this.#start;
  }

  markCaughtUp(): void {
    this.#earlierRecords = undefined;
  }

  /** Stops recording, because the responses of this pass may be from before a restore. */
  markStale(): void {
    this.#isStale = true;
  }

  /** Starts a batch by noting which of its leaves the diff did not confirm. */
  async recordDiff(changes: Change[], diff: DiffResult): Promise<void> {
    const unconfirmed = new RevisionSet(unconfirmedLeaves(changes, diff));
    this.#unconfirmedByBatch.set(changes, unconfirmed);
    const records = this.#earlierRecords;
    if (!records || diff.missing.isEmpty) return;
    const recordedLeaves = flatMap(changes, (change) => leavesOnServer(change, records));
    const missing = recordedLeaves.filter((leaf) => diff.missing.has(leaf));
    if (missing.length > 0) await this.#record({ missing });
  }

  /** Makes the changes of this pass pending, because a response has missed its quorum. */
  handleLostQuorum(): Promise<void> {
    return this.#remoteState.handleLostQuorum(this.#start);
  }

  /** Records the server's response to a part of the batch. */
  async recordWrite({ docs, results, present = [] }: WriteResult, batch: Change[]): Promise<void> {
    const unconfirmed = this.#unconfirmedByBatch.get(batch) ?? new RevisionSet();
    for (const revision of present) unconfirmed.delete(revision);
    const rejections = results.filter(({ error }) => error);
    // If a wrapper of the target has renamed documents, it is unknown which ones were rejected.
    if (rejections.some(({ id }) => !docs.some(({ _id }) => _id === id))) return;

    const dropped = await findDropped(this.#remoteState.remote, docs);
    const revisions = docs.map(revisionOf);
    const missing = revisions.filter(
      (revision) => isListedIn(rejections, revision) || dropped.has(revision),
    );
    for (const revision of revisions) unconfirmed.delete(revision);
    for (const revision of missing) unconfirmed.add(revision);
    const denied = deniedRevisions(missing, results);
    // Store a denial now: the batch may never finish, and an earlier confirmation must not stay
    // valid.
    const denials = denied.map((revision) => ({ ...revision, isDenied: true }));
    if (missing.length > 0) await this.#record({ missing: [...missing, ...denials] });
    await this.recordDenied(denied);
  }

  /** Notes which of these denied revisions are design documents, which then stop being pending. */
  async recordDenied(revisions: RevisionRef[]): Promise<void> {
    const designDocs = revisions.filter(({ id }) => isDesignDocId(id));
    const missing = designDocs.map((revision) => ({ ...revision, isDeniedDesignDoc: true }));
    if (missing.length > 0) await this.#record({ missing });
  }

  /**
   * Finishes a batch, or advances past changes that needed no work.
   *
   * @param seq - `undefined` while another tab may still write at earlier sequences.
   * @param changes - The part of the batch that is finished.
   */
  async advance(batch: Change[], seq: Seq | undefined, changes: Change[]): Promise<void> {
    const unconfirmed = this.#unconfirmedByBatch.get(batch) ?? new RevisionSet();
    // While the watermark cannot advance, every push reads the same rows. Store their hashes once.
    const records = seq === undefined ? this.#earlierRecords : undefined;
    const isRecorded = (change: Change) =>
      records !== undefined && leavesOnServer(change, records).length === change.leaves.length;
    const newChanges = changes.filter((change) => !isRecorded(change));
    const position = seq === undefined ? undefined : seqNumber(seq);
    const missing = unconfirmed.list();
    await this.#record({ ...presentLeaves(newChanges, unconfirmed), missing }, position);
  }

  /** Records that the server now has all leaves of these finished changes, except `missing`. */
  async recordPresent(changes: Change[], missing: RevisionRef[]): Promise<void> {
    await this.#record(presentLeaves(changes, new RevisionSet(missing)));
  }

  async #record(update: RecordUpdate, newPosition?: number): Promise<void> {
    const recordStore = await this.#remoteState.recordStore();
    if (this.#isStale) return;
    const range = { from: this.#position, to: newPosition ?? this.#position };
    await recordStore.record({ ...update, scope: this.#scope, range });
    this.#position = newPosition ?? this.#position;
  }
}

/** Returns which of these documents the app's own `bulkDocs` has accepted, but not written. */
async function findDropped(remote: RemoteDatabase, docs: Doc[]): Promise<RevisionSet> {
  if (docs.length === 0 || remote.isUnmodified('bulkDocs')) return new RevisionSet();
  const diff = await remote.revsDiff(toRevsDiffRequest(docsToLeaves(docs)));
  return new RevisionSet(missingRevisionsOf(diff));
}

/** A result without a `rev` applies to all revisions of its document. */
function isListedIn(results: BulkDocsResult[], revision: RevisionRef): boolean {
  return results.some(({ id, rev = revision.rev }) => id === revision.id && rev === revision.rev);
}

function leavesOnServer(change: Change, records: UploadRecordView): RevisionRef[] {
  return change.leaves.filter((leaf) => records.isOnServer(leaf, change.seq));
}

function presentLeaves(changes: Change[], unconfirmed: RevisionSet): RecordUpdate {
  return {
    present: leavesOfAll(changes).filter((leaf) => !unconfirmed.has(leaf)),
    presentSeq: changes.reduce((max, { seq }) => Math.max(max, seqNumber(seq)), 0),
  };
}

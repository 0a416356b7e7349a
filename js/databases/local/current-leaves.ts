// Replaces local revisions that were edited after the feed listed them with their current leaves, as
// PouchDB's replicator does with `latest: true`. With `auto_compaction` their bodies are gone, so a
// document that is saved often would otherwise never be sent.
//
// Unlike in PouchDB, a new leaf has to pass the filter, because the edit may have made it private.
// And all new leaves of the document are added, so that a resolved conflict is not sent in halves.
import pLimit from 'p-limit';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { matchByDocument } from '../../protocol/bulk-get-results.ts';
import { createChangeFilter } from '../../protocol/changes.ts';
import { RevisionSet } from '../../protocol/revision-set.ts';
import { groupRevisions, leavesOf, leavesOfAll, revisionOf } from '../../protocol/revisions.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { BulkGetResult, Change, DocLeaves, RevisionRef } from '../../protocol/types.ts';
import {
  type FetchResult,
  mergeResults,
  missingOf,
  type Refresh,
  toResult,
  type Undelivered,
} from '../common/fetch-result.ts';
import { createFilteredQuery } from '../pouch/page-query.ts';
import type { PouchSource } from '../pouch/pouch-source.ts';

/** Reads of a leaf that is replaced again each time. */
const MAX_READ_TRIES = 5;

/** Revision trees to read at once. The `indexeddb` adapter reads their bodies too. */
export const MAX_CONCURRENT_TREE_READS = 20;

export interface TreeEntry {
  isLeaf: boolean;
  isDeleted: boolean;
  /** `undefined` for the oldest revision that a branch has kept. */
  parent: string | undefined;
}

/** `LocalDatabase` documents the members. */
interface TreeSource extends PouchSource {
  readRevisions(revisions: RevisionRef[], latest?: boolean): Promise<BulkGetResult[]>;
  readRevisionTree(id: string): Promise<Map<string, TreeEntry>>;
}

interface RefreshOptions {
  options: ReplicateOptions;
  /** The rows that have listed the documents. */
  changes: readonly Change[];
  /** Returns which of some leaves that the feed has not listed the target lacks. */
  compare: (documents: DocLeaves[]) => Promise<RevisionSet>;
  /** The source's sequence before those rows were read, if it is known. */
  startSeq: number | undefined;
  /** Is called if leaves up to this sequence were read in place of earlier revisions. */
  onReplaced?: (seq: number) => void;
}

interface CurrentLeavesOptions extends RefreshOptions {
  source: TreeSource;
}

/** Returns `undefined` for a server, which is asked with `latest=true` instead. */
export function followEdits(source: PouchSource, options: RefreshOptions): Refresh | undefined {
  if (!hasRevisionTrees(source)) return undefined;
  const currentLeaves = new CurrentLeaves({ ...options, source });
  return (read) => currentLeaves.refresh(read);
}

function hasRevisionTrees(source: PouchSource): source is TreeSource {
  return Boolean(source.hasRevisionTrees);
}

/** Belongs to the documents of one read. */
class CurrentLeaves {
  readonly #options: CurrentLeavesOptions;
  /** The leaves that the feed has listed, or that were read since. Most batches never need it. */
  #knownLeaves: RevisionSet | undefined;

  constructor(options: CurrentLeavesOptions) {
    this.#options = options;
  }

  /** See `Refresh`. */
  async refresh(read: FetchResult): Promise<FetchResult> {
    const { source, startSeq, onReplaced } = this.#options;
    const hasChanged = (await source.updateSeq()) !== startSeq;
    if (!hasChanged && read.undelivered.length === 0) return read;
    const revisions = hasChanged ? read.docs.map(revisionOf) : [];
    const missing = missingOf(read).map(({ revision }) => revision);
    let edited = await this.#findEdited(groupRevisions([...revisions, ...missing]));
    const results = [withoutDocuments(read, edited, ['failed'])];

    for (let tries = 0; edited.length > 0 && tries < MAX_READ_TRIES; tries++) {
      const current = await this.#read(leavesOfAll(edited));
      onReplaced?.(await source.updateSeq());
      // Another write may have hidden a document from the feed, or removed a body.
      const absentIds = new Set(current.undelivered.map(({ revision }) => revision.id));
      const absent = edited.filter(({ id }) => absentIds.has(id));
      edited = await this.#findEdited(absent, { countsNewBranches: true });
      results.push(withoutDocuments(current, edited, ['failed', 'omitted']));
    }
    const unread = leavesOfAll(edited).map(
      (revision) => ({ reason: 'missing', revision }) as const,
    );
    return mergeResults([...results, { docs: [], undelivered: unread }]);
  }

  /**
   * Returns the documents that have changed, with the leaves to read instead.
   *
   * @param options.countsNewBranches - A new branch alone was probably pulled from the target.
   */
  async #findEdited(
    documents: DocLeaves[],
    { countsNewBranches = false } = {},
  ): Promise<DocLeaves[]> {
    const { source, changes } = this.#options;
    const known = (this.#knownLeaves ??= new RevisionSet(leavesOfAll(changes)));
    const grown: DocLeaves[] = [];
    const lookUp = async ({ id, leaves }: DocLeaves): Promise<DocLeaves[]> => {
      // The app's own `revsDiff` or `bulkGet` may have named other leaves than the feed.
      for (const leaf of leaves) known.add(leaf);
      const tree = await source.readRevisionTree(id);
      const isLeaf = ({ rev }: RevisionRef) => tree.get(rev)?.isLeaf;
      const kept = leaves.filter(isLeaf);
      const revisions = Array.from(tree.keys(), (rev) => ({ id, rev }));
      const added = revisions.filter((revision) => isLeaf(revision) && !known.has(revision));
      for (const leaf of added) known.add(leaf);
      const hasEdit = added.some(({ rev }) => countsNewBranches || tree.get(rev)?.isDeleted);
      if (!hasEdit && kept.length === leaves.length) return [];
      const document = { id, leaves: [...kept, ...added] };
      if (document.leaves.length > leaves.length) grown.push(document);
      return [document];
    };
    const edited = await pLimit(MAX_CONCURRENT_TREE_READS).map(documents, lookUp);
    return this.#withoutPulled(edited.flat(), grown);
  }

  /** A document that has more leaves than before may have got them from the target. */
  async #withoutPulled(edited: DocLeaves[], grown: DocLeaves[]): Promise<DocLeaves[]> {
    if (grown.length === 0) return edited;
    const missing = await this.#options.compare(grown);
    return edited.map((document) => {
      const { id } = document;
      return grown.includes(document) ? { id, leaves: missing.revisionsOf(id) } : document;
    });
  }

  async #read(leaves: RevisionRef[]): Promise<FetchResult> {
    const { source, options } = this.#options;
    const isFiltered =
      Boolean(options.filter || options.selector || options.view) || source.hasCustomFeed;
    const selected = isFiltered ? await this.#select(leaves) : leaves;
    // A local `bulkGet` without documents never settles.
    const results = selected.length > 0 ? await source.readRevisions(selected, !isFiltered) : [];
    return toResult(matchByDocument(results, selected)(leaves));
  }

  /** Returns the leaves that the replication's feed now lists. */
  async #select(leaves: RevisionRef[]): Promise<RevisionRef[]> {
    const { source, options, changes, startSeq = 0 } = this.#options;
    const firstSeq = changes.reduce((min, { seq }) => Math.min(min, seqNumber(seq)), Infinity);
    const ids = new Set(leaves.map(({ id }) => id));
    const passesFilter = createChangeFilter(options);
    // With `doc_ids`, PouchDB would ignore a selector or a named filter (pouchdb-changes-filter).
    const pageQuery = createFilteredQuery(
      source,
      options,
      (row) => ids.has(row.id) && passesFilter(row),
    );
    const page = await pageQuery.read(Math.max(startSeq, firstSeq), Infinity);
    const listed = new RevisionSet(page.changes.flatMap(leavesOf));
    return leaves.filter((leaf) => listed.has(leaf));
  }
}

/** Keeps only the undelivered revisions with one of the `reasons`. */
function withoutDocuments(
  { docs, undelivered }: FetchResult,
  documents: DocLeaves[],
  reasons: Undelivered['reason'][],
): FetchResult {
  const ids = new Set(documents.map(({ id }) => id));
  return {
    docs: docs.filter(({ _id }) => !ids.has(_id)),
    undelivered: undelivered.filter(
      ({ reason, revision }) => reasons.includes(reason) && !ids.has(revision.id),
    ),
  };
}

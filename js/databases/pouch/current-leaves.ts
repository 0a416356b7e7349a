// Replaces local revisions that were edited after the feed listed them with their current leaves, as
// PouchDB's replicator does with `latest: true`. With `auto_compaction` their bodies are gone, so a
// document that is saved often would otherwise never be sent.
//
// Unlike in PouchDB, the new leaf has to pass the filter, because the edit may have made it private.
import pMap from 'p-map';
import { BUILTIN_BATCH_SIZE } from '../../core/options.js';
import { matchByDocument } from '../../protocol/bulk-get-results.js';
import { createChangeFilter, toChangesOptions } from '../../protocol/changes.js';
import { RevisionSet } from '../../protocol/revision-set.js';
import { leavesOf, revisionKey, revisionOf } from '../../protocol/revisions.js';
import { seqNumber } from '../../protocol/sequences.js';
import type { RevisionRef, Seq } from '../../protocol/types.js';
import type {
  EditFollower,
  EditFollowerOptions,
  FetchResult,
  Undelivered,
} from '../common/downloader.js';
import { missingOf, toResult } from '../common/fetch-results.js';
import { PageQuery } from './page-query.js';
import { MAX_CONCURRENT_TREE_READS, type PouchSource } from './pouch-source.js';

/** Reads of a leaf that is replaced again each time. */
const MAX_READ_TRIES = 5;

interface CurrentLeavesOptions extends EditFollowerOptions {
  source: PouchSource;
}

export class CurrentLeaves implements EditFollower {
  readonly #options: CurrentLeavesOptions;

  constructor(options: CurrentLeavesOptions) {
    this.#options = options;
  }

  async refresh(read: FetchResult, processedSeq: Seq): Promise<FetchResult> {
    const { source, startSeq, onReplaced } = this.#options;
    const hasChanged = (await source.updateSeq()) !== startSeq;
    if (!hasChanged && read.undelivered.length === 0) return read;
    const revisions = hasChanged ? read.docs.map(revisionOf) : [];
    const missing = missingOf(read).map(({ revision }) => revision);
    let replacements = await this.#findReplacements([...revisions, ...missing]);
    const docs = read.docs.filter((doc) => !replacements.has(revisionKey(revisionOf(doc))));
    const undelivered: Undelivered[] = read.undelivered.filter(({ reason }) => reason === 'failed');

    for (let tries = 0; replacements.size > 0 && tries < MAX_READ_TRIES; tries++) {
      const since = Math.max(startSeq, seqNumber(processedSeq));
      const current = await this.#read(distinctLeaves(replacements), since);
      onReplaced?.(await source.updateSeq());
      // Another edit may have hidden a leaf from the feed, or removed its body.
      const absent = current.undelivered.filter(({ reason }) => reason !== 'failed');
      replacements = await this.#findReplacements(absent.map(({ revision }) => revision));
      docs.push(...current.docs);
      for (const entry of current.undelivered) {
        const isReplaced = replacements.has(revisionKey(entry.revision));
        const isExcluded = entry.reason === 'omitted' && !isReplaced;
        if (isExcluded || entry.reason === 'failed') undelivered.push(entry);
      }
    }
    for (const revision of distinctLeaves(replacements))
      undelivered.push({ reason: 'missing', revision });
    return { docs, undelivered };
  }

  /** Returns the leaves that have replaced revisions, by the keys of those revisions. */
  async #findReplacements(revisions: RevisionRef[]): Promise<Map<string, RevisionRef[]>> {
    const replacements = new Map<string, RevisionRef[]>();
    const lookUp = async (revision: RevisionRef) => {
      const leaves = await this.#options.source.findLeavesOf(revision);
      const isReplaced = leaves.some(({ rev }) => rev !== revision.rev);
      if (isReplaced) replacements.set(revisionKey(revision), leaves);
    };
    await pMap(revisions, lookUp, { concurrency: MAX_CONCURRENT_TREE_READS });
    return replacements;
  }

  async #read(leaves: RevisionRef[], since: number): Promise<FetchResult> {
    const { source, options } = this.#options;
    const isFiltered =
      Boolean(options.filter || options.selector || options.view) || source.hasCustomFeed;
    const selected = isFiltered ? await this.#select(leaves, since) : leaves;
    // A local `bulkGet` without documents never settles.
    const results = selected.length > 0 ? await source.readRevisions(selected, !isFiltered) : [];
    const outcomeOf = matchByDocument(results, selected);
    return toResult(leaves.map((revision) => ({ revision, outcome: outcomeOf(revision) })));
  }

  /** Returns the leaves that the replication's feed lists after `since`. */
  async #select(leaves: RevisionRef[], since: number): Promise<RevisionRef[]> {
    const { source, options } = this.#options;
    const ids = new Set(leaves.map(({ id }) => id));
    const passesFilter = createChangeFilter(options);
    // With `doc_ids`, PouchDB would ignore a selector or a named filter (pouchdb-changes-filter).
    const pageQuery = new PageQuery({
      changesOptions: toChangesOptions(options),
      maxQueryRows: BUILTIN_BATCH_SIZE,
      filter: (change) => ids.has(change.id) && passesFilter(change),
      query: (query) => source.changes(query),
    });
    const { changes } = await pageQuery.read(since, Infinity);
    const listed = new RevisionSet(changes.flatMap(leavesOf));
    return leaves.filter((leaf) => listed.has(leaf));
  }
}

function distinctLeaves(replacements: Map<string, RevisionRef[]>): RevisionRef[] {
  const leaves = Array.from(replacements.values()).flat();
  return new RevisionSet(leaves).list();
}

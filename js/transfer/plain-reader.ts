// Reads what the target lacks for the plain loop, in parts that fit into memory. Unless a document
// fails, it never divides a group: the changes that PouchDB would write at once.

import { BUILTIN_BATCH_SIZE, maxBufferBytesOf } from '../core/options.ts';
import { totalStubBytes } from '../databases/common/attachments.ts';
import type { Refresh, Undelivered } from '../databases/common/fetch-result.ts';
import { followEdits } from '../databases/local/current-leaves.ts';
import { asPouchDatabase, isLocal, type PouchDatabase } from '../databases/open.ts';
import { addAttachments, announceFiles } from '../databases/pouch/pouch-documents.ts';
import { isDesignDocId } from '../protocol/paths.ts';
import type { RevisionSet } from '../protocol/revision-set.ts';
import { attachmentsOf, isDeletion } from '../protocol/revisions.ts';
import type { Change, Doc } from '../protocol/types.ts';
import { throwIfAborted } from '../util/async.ts';
import { utf8Length } from '../util/json.ts';
import { chunksOf, groupBy } from '../util/lists.ts';
import { findRemovals } from './removals.ts';
import type { Batch, SideTransfers, TransferOptions } from './types.ts';
import { errorOf, isReadFailure, isWithheldByApp, recordOmissions } from './undelivered.ts';

/** The app's own `bulkGet` was written for PouchDB, which has at most two calls at a time. */
const MAX_CHANGES_FOR_APP = 2 * BUILTIN_BATCH_SIZE;

/** Groups only share an upload up to nginx's default limit. Beyond it, they may be sent in vain. */
const MAX_SHARED_UPLOAD_BYTES = 1_000_000;

/** The documents of one write. */
export interface ReadPart {
  docs: Doc[];
  /** The changes that it stands for. A wrapper may have omitted or renamed their documents. */
  ids: Set<string>;
  /** Why nothing further may be written. */
  error?: Error | undefined;
}

/** A group that has been read, with stubs. */
interface Group {
  changes: Change[];
  docs: Doc[];
  undelivered: Undelivered[];
  /** Its size with attachments in base64, or `Infinity` if it needs a write of its own. */
  weight: number;
}

export class PlainReader {
  /** Whether to keep to PouchDB's sizes. */
  isCareful: boolean;
  readonly #options: TransferOptions;
  readonly #sideTransfers: SideTransfers;
  readonly #source: PouchDatabase;
  readonly #maxBytes: number;
  /** If its first `_bulk_get` fails, PouchDB never sends another one. So that one is a group. */
  #changesPerRead = 0;
  #startSeq: number | undefined;

  constructor(options: TransferOptions, sideTransfers: SideTransfers) {
    this.isCareful = (options.care ?? 'none') !== 'none';
    this.#options = options;
    this.#sideTransfers = sideTransfers;
    this.#source = asPouchDatabase(options.context.source);
    this.#maxBytes = maxBufferBytesOf(options.context.pluginOptions) / 2;
  }

  /** Call this before a feed is read, so that later edits can be told from its rows. */
  async start(): Promise<void> {
    if (isLocal(this.#source)) this.#startSeq = await this.#source.updateSeq();
  }

  /** Passes the parts of a batch to `store`, in their order. */
  async read(
    { changes, rowBytes = 0 }: Batch,
    missing: RevisionSet,
    store: (part: ReadPart) => Promise<void>,
  ): Promise<void> {
    const { context, care } = this.#options;
    // A lagging replica may list a document twice.
    const unlisted = new Set(missing.list().map(({ id }) => id));
    const unread = chunksOf(changes, context.options.batch_size ?? BUILTIN_BATCH_SIZE)
      .map((group) => group.filter(({ id }) => unlisted.delete(id)))
      .filter((group) => group.length > 0);
    // A call of a local database costs no round trip, but each upload does.
    const collectsReads = !this.#source.isRemote && context.target.isRemote && !this.isCareful;
    const maxUploadBytes = context.target.isRemote ? MAX_SHARED_UPLOAD_BYTES : Infinity;
    const maxWriteBytes = Math.min(this.#maxBytes, maxUploadBytes);
    const ready: Group[] = [];
    while (unread.length > 0) {
      const maxCount = this.isCareful
        ? 0
        : Math.min(this.#changesPerRead, this.#maxBytes / rowBytes);
      const listed = takeWithin(unread, maxCount, ({ length }) => length);
      ready.push(...(await this.#readGroups(listed, missing)));
      const mayGrow = () =>
        collectsReads &&
        unread.length > 0 &&
        ready.reduce((sum, { weight }) => sum + weight, 0) < maxWriteBytes;
      while (ready.length > 0 && !mayGrow())
        await store(await this.#complete(takeWithin(ready, maxWriteBytes, ({ weight }) => weight)));
      this.isCareful &&= care === 'always';
    }
  }

  /** Reads some groups with one call. */
  async #readGroups(groups: Change[][], missing: RevisionSet): Promise<Group[]> {
    const { context, signal } = this.#options;
    const { target, options, events } = context;
    const source = this.#source;
    const changes = groups.flat();
    const revisions = changes.flatMap(({ id }) => missing.revisionsOf(id));
    throwIfAborted(signal);
    const listed = await source.readDocuments(revisions, options.batch_size, signal);
    const read = (await this.#followEdits(changes)?.(listed)) ?? listed;
    const sample = read.docs.slice(-BUILTIN_BATCH_SIZE);
    const bytesPerDoc = utf8Length(JSON.stringify(sample)) / Math.max(1, sample.length);
    const byteCount = bytesPerDoc * read.docs.length;
    const maxCount = source.isUnmodified('bulkGet') ? Infinity : MAX_CHANGES_FOR_APP;
    if (source.isRemote)
      this.#changesPerRead = Math.min(maxCount, (changes.length * this.#maxBytes) / byteCount);
    announceFiles(read.docs, (event) => events.notify(event));
    events.notify({ type: 'documentsRead', count: changes.length, byteCount });

    // A document that a wrapper has renamed counts for the first change.
    const listedIds = new Set(changes.map(({ id }) => id));
    const docsById = groupBy(read.docs, ({ _id }) =>
      listedIds.has(_id) ? _id : (changes[0]?.id ?? ''),
    );
    const undeliveredById = groupBy(read.undelivered, ({ revision }) => revision.id);
    return groups.map((group) => {
      const docs = group.flatMap(({ id }) => docsById.get(id) ?? []);
      // With PouchDB, a design document validates the documents from the next group on.
      const goesAlone =
        (isLocal(target) && target.needsSmallWrites) || group.some(({ id }) => isDesignDocId(id));
      return {
        changes: group,
        docs,
        undelivered: group.flatMap(({ id }) => undeliveredById.get(id) ?? []),
        weight: goesAlone
          ? Infinity
          : bytesPerDoc * docs.length + (totalStubBytes(docs.flatMap(attachmentsOf)) * 4) / 3,
      };
    });
  }

  /** Adds the attachments, and returns what precedes the first document that cannot be read. */
  async #complete(groups: Group[]): Promise<ReadPart> {
    const { context, hints, signal } = this.#options;
    const changes = groups.flatMap((group) => group.changes);
    const { docs, undelivered } = await addAttachments(
      groups.flatMap((group) => group.docs),
      {
        ...context,
        source: this.#source,
        mayReuse: !hints?.isTargetEmpty,
        refresh: this.#followEdits(changes),
        signal,
      },
    );
    const positions = new Map(changes.map(({ id }, index) => [id, index]));
    const positionOf = (id: string) => positions.get(id) ?? 0;
    docs.sort((a, b) => positionOf(a._id) - positionOf(b._id));
    undelivered.push(...groups.flatMap((group) => group.undelivered));
    undelivered.sort((a, b) => positionOf(a.revision.id) - positionOf(b.revision.id));
    const failures = undelivered.filter(isReadFailure);
    const [failure] = failures;
    const ids = new Set(
      failure ? await this.#idsBefore(failure, failures, groups) : positions.keys(),
    );
    recordOmissions(
      undelivered.filter(({ revision }) => ids.has(revision.id)),
      context,
    );
    if (!failure) return { docs, ids };
    return { docs: docs.filter(({ _id }) => ids.has(_id)), ids, error: errorOf(failure, context) };
  }

  /** Returns the documents that may be written despite a failure. Its group keeps its removals. */
  async #idsBefore(
    first: Undelivered,
    failures: Undelivered[],
    groups: Group[],
  ): Promise<string[]> {
    const { context } = this.#options;
    const isFailed = ({ id }: Change) => failures.some(({ revision }) => revision.id === id);
    const index = groups.findIndex(({ changes }) => changes.some(isFailed));
    const { changes = [], docs = [] } = groups[index] ?? {};
    const end = isWithheldByApp(first, context) ? changes.length : changes.findIndex(isFailed);
    const others = changes
      .slice(0, end)
      .filter((change) => !isFailed(change) && !isDeletion(change));
    const isOther = ({ _id }: Doc) => others.some(({ id }) => id === _id);
    const removals = await findRemovals(docs.filter(isOther), context);
    const kept = others.filter(({ id }) => removals.get(id) !== 'removes');
    const earlier = groups.slice(0, index).flatMap((group) => group.changes);
    return [...earlier, ...kept].map(({ id }) => id);
  }

  #followEdits(changes: Change[]): Refresh | undefined {
    const { context, signal } = this.#options;
    return followEdits(this.#source, {
      options: context.options,
      changes,
      startSeq: this.#startSeq,
      compare: (documents) => this.#sideTransfers.compare(documents, signal),
    });
  }
}

/** Removes and returns the first item, and the next ones while their total weight is within `max`. */
function takeWithin<T>(items: T[], max: number, weigh: (item: T) => number): T[] {
  let total = 0;
  const count = items.findIndex((item) => (total += weigh(item)) > max);
  return items.splice(0, count === -1 ? items.length : Math.max(1, count));
}

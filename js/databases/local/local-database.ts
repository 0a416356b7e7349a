// A database on this device. It is only accessed through the methods of its PouchDB instance, with
// workarounds for the faults of the local adapters.
import pLimit, { type LimitFunction } from 'p-limit';
import { hasStatus } from '../../core/errors.ts';
import type { Log } from '../../core/log.ts';
import { isMainThread, yieldToEventLoop } from '../../platform/environment.ts';
import { captureZone } from '../../platform/timers.ts';
import { splitIntoSafeWrites } from '../../pouchdb-internals/adapters/attachment-storage.ts';
import {
  assertSameDatabase,
  isKnownToBeDeleted,
} from '../../pouchdb-internals/adapters/idb-identity.ts';
import {
  recoverFromStorageError,
  runningReopen,
} from '../../pouchdb-internals/adapters/idb-recovery.ts';
import { getIndexedDbName, usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.ts';
import { guardLevelChanges, usesLevelDb } from '../../pouchdb-internals/adapters/level-changes.ts';
import { rejectIfLost } from '../../pouchdb-internals/adapters/lost-calls.ts';
import { isOpenInOtherTab } from '../../pouchdb-internals/adapters/per-tab-sequences.ts';
import type { MethodName } from '../../pouchdb-internals/builtin-code.ts';
import { IndexPause } from '../../pouchdb-internals/indexes.ts';
import type { PouchInstance, RevisionRoot } from '../../pouchdb-internals/members.ts';
import { bulkGetWithHistories, getRawReader, isWrapped } from '../../pouchdb-internals/wrappers.ts';
import { matchByDocument } from '../../protocol/bulk-get-results.ts';
import { generationOf } from '../../protocol/revisions.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type {
  BulkDocsResult,
  BulkGetResult,
  BulkGetRow,
  DatabaseInfo,
  Doc,
  NewDoc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
  Seq,
  WholeDocument,
} from '../../protocol/types.ts';
import { fromCallback, throwIfAborted } from '../../util/async.ts';
import { getProperty } from '../../util/guards.ts';
import { withLock } from '../../util/web-locks.ts';
import { type FetchResult, toResult } from '../common/fetch-result.ts';
import type { WriteRequest } from '../common/write.ts';
import { Database } from '../database.ts';
import { type PouchSource, prepareBulkDocs } from '../pouch/pouch-source.ts';
import { MAX_CONCURRENT_TREE_READS, type TreeEntry } from './current-leaves.ts';
import { LocalDiff } from './local-diff.ts';
import { PendingWrites } from './pending-writes.ts';
import { WriteGate } from './write-gate.ts';

/** A call is lost if it is still pending after the database has been idle for this long. */
const MAX_IDLE_MS = 60_000;

/** The same limit for a `_local` document, which is small. */
export const MAX_LOCAL_DOC_IDLE_MS = 15_000;

/** The queue of writes for each instance of the `indexeddb` adapter. */
const writeQueues = new WeakMap<PouchInstance, LimitFunction>();

export class LocalDatabase extends Database implements PouchSource {
  readonly isRemote = false;
  readonly liveness = undefined;
  /**
   * Whether the adapter may run one statement at a time, as those for SQLite do. An app's read then
   * waits for all earlier calls, which take three statements for each document. So diffs and writes
   * are divided into slices of PouchDB's batch size, which take turns.
   */
  readonly isSerial = !usesIndexedDb(this.pouch) && !usesLevelDb(this.pouch);
  readonly pendingWrites = new PendingWrites();
  readonly writeGate = new WriteGate();
  readonly #indexPause = new IndexPause(this.pouch, () => this.updateSeq());
  /** The listeners of the app's own `db.changes()` run in the zone of a write. */
  readonly #runInZone = captureZone();
  readonly #enqueueSlice = this.isSerial ? pLimit(1) : undefined;
  readonly #diff = new LocalDiff(
    this.pouch,
    (operation) => this.call(operation),
    this.#enqueueSlice,
  );

  constructor(pouch: PouchInstance, log: Log) {
    super(pouch, log);
    guardLevelChanges(pouch);
  }

  /** Whether a large write would block a page, or the app's own reads. */
  get needsSmallWrites(): boolean {
    return isMainThread || this.isSerial;
  }

  /** Whether each tab has its own sequence counter. See per-tab-sequences.ts. */
  get hasPerTabSequences(): boolean {
    return this.pouch.adapter === 'indexeddb';
  }

  /**
   * False for the `indexeddb` adapter (7.3 to 9.0), whose `_changes` does not return the feed's
   * `cancel`. A cancelled live feed emits nothing, but still queries the database after each write.
   */
  get canCloseLiveFeeds(): boolean {
    return this.pouch.adapter !== 'indexeddb';
  }

  /** Whether the feed is PouchDB's own, and `update_seq` shows the writes of all tabs. */
  get hasPlainFeed(): boolean {
    return !this.hasCustomFeed && !this.hasPerTabSequences;
  }

  /**
   * Calls the PouchDB instance. The call is not made if the database was deleted, it is rejected if
   * PouchDB loses it, and the database is reopened if the browser has closed it.
   *
   * @param maxIdleMs - Pass `Infinity` if the app's code runs during the call, and may be slow.
   */
  async call<T>(operation: () => PromiseLike<T>, maxIdleMs = MAX_IDLE_MS): Promise<T> {
    const { pouch } = this;
    // The `indexeddb` adapter reopens its database by name on any call, which would recreate it.
    const reopensItself = usesIndexedDb(pouch) && pouch.adapter === 'indexeddb';
    try {
      if (runningReopen(pouch)) await runningReopen(pouch);
      if (reopensItself || isKnownToBeDeleted(pouch)) await assertSameDatabase(pouch);
      const result = rejectIfLost(pouch, operation(), maxIdleMs);
      return await (usesIndexedDb(pouch) ? this.writeGate.add(result) : result);
    } catch (error) {
      throw await this.recoverFrom(error);
    }
  }

  /**
   * Like {@link call}, but writes to the `indexeddb` adapter run one at a time. That adapter
   * updates its document count before it commits. If a full disk aborts one write, an overlapping
   * write would store the wrong count.
   *
   * @throws if {@link pendingWrites} was closed.
   */
  callWrite<T>(operation: () => Promise<T>, maxIdleMs?: number): Promise<T> {
    const start = () => {
      this.pendingWrites.assertOpen();
      return this.#runInZone(operation);
    };
    const write = () => this.call(start, maxIdleMs);
    if (this.pouch.adapter !== 'indexeddb') return this.pendingWrites.add(write());
    const enqueue = writeQueues.get(this.pouch) ?? pLimit(1);
    writeQueues.set(this.pouch, enqueue);
    return this.pendingWrites.add(enqueue(write));
  }

  /** Keeps other tabs from changing a `_local` document while `task` reads or updates it. */
  withLock<T>(docId: string, mode: LockMode, task: () => Promise<T>): Promise<T> {
    if (!usesIndexedDb(this.pouch)) return task();
    return withLock(`pouchdb-fast-sync ${getIndexedDbName(this.pouch)} ${docId}`, mode, task);
  }

  /** Reopens the database if an error has closed it, and returns the error to report. */
  recoverFrom(error: unknown): Promise<unknown> {
    return recoverFromStorageError(this.pouch, error, this.log);
  }

  id(): Promise<string> {
    return this.call(() => this.pouch.id());
  }

  info(): Promise<DatabaseInfo> {
    return this.call(() => this.pouch.info());
  }

  override async stableSeq(seq: Seq): Promise<Seq | undefined> {
    if (!this.hasPerTabSequences) return seq;
    if (await isOpenInOtherTab(this.pouch.name)) return undefined;
    return Math.min(seqNumber(seq), await this.updateSeq());
  }

  revsDiff(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff> {
    return this.#diff.compare(request, signal);
  }

  /**
   * Calls `bulkGet` with its wrappers, for revisions with their histories and attachment stubs.
   *
   * @param latest - Only for revisions that were leaves a moment ago. See {@link findLeavesOf}.
   */
  async readRevisions(revisions: RevisionRef[], latest = false): Promise<BulkGetResult[]> {
    const { pouch } = this;
    // With a low `revs_limit`, a few edits are enough to stem even those.
    const query = { revs: true, ...(latest && !pouch.__opts?.revs_limit && { latest }) } as const;
    // `bulkGet` never settles if the database is closed meanwhile, and the app's wrappers may be
    // slow.
    const read = (docs: RevisionRef[]) =>
      this.call(() => bulkGetWithHistories(pouch, { ...query, docs }), Infinity);
    const isPlain = this.isUnmodified('bulkGet') && !isWrapped(pouch, 'bulkGet');

    // A local `bulkGet` reports every failed read as `missing`, whereas `get` fails with a 404 only
    // if the revision is missing.
    const confirmMissing = async (id: string, row: BulkGetRow): Promise<BulkGetRow[]> => {
      if (!row.missing) return [row];
      const doc = await getIfExists(pouch, id, { rev: row.missing, revs: true });
      if (!doc) return [row];
      if (isPlain) return [{ ok: doc }];
      // The app's `bulkGet` may transform the document, or withhold it on purpose.
      const results = await read([{ id, rev: row.missing }]);
      return results.flatMap(({ docs }) => docs);
    };

    const results = await read(revisions);
    for (const result of results.filter(({ docs }) => docs.some(({ missing }) => missing))) {
      const rows = await Promise.all(result.docs.map((row) => confirmMissing(result.id, row)));
      result.docs = rows.flat();
    }
    return results;
  }

  async readDocuments(revisions: RevisionRef[]): Promise<FetchResult> {
    return toResult(matchByDocument(await this.readRevisions(revisions), revisions)(revisions));
  }

  override async readUntransformed({ id, rev }: RevisionRef): Promise<Doc | undefined> {
    const { pouch } = this;
    // PouchDB's `bulkGet` calls `get`.
    const methods: MethodName[] = ['get', 'bulkGet', 'getAttachment'];
    if (!methods.every((name) => this.isUnmodified(name))) return undefined;
    if (isWrapped(pouch, 'get') || isWrapped(pouch, 'bulkGet')) return undefined;
    const read = this.call(() => pouch.get(id, { rev, revs: true }));
    return read.catch(this.log.ignoreFailureOf('Reading a revision'));
  }

  override async readCurrent(ids: string[]): Promise<Doc[]> {
    const read = async (id: string) => (await getIfExists(this.pouch, id)) ?? [];
    return (await pLimit(MAX_CONCURRENT_TREE_READS).map(ids, read)).flat();
  }

  /** Gives the app's first query time to return with what was written. */
  waitForFirstQuery(signal: AbortSignal): Promise<void> {
    return this.#indexPause.waitForFirstQuery(signal);
  }

  /** Makes the next write wait until the app's queries have seen the earlier ones, or have timed out. */
  restartIndexPause(signal: AbortSignal): void {
    this.#indexPause.restart(signal);
  }

  /** Calls `bulkDocs` without its wrappers, once the app's index and other reads have had their turn. */
  async write(documents: WholeDocument[], request: WriteRequest): Promise<BulkDocsResult[]> {
    const { signal, restoreAttachments, skipsIndexPause, onBegin } = request;
    const results: BulkDocsResult[][] = [];
    const bulkDocs = (docs: Doc[]) => this.callWrite(prepareBulkDocs(this, docs, request));
    const writeOrRestore = (docs: Doc[]) =>
      bulkDocs(docs).catch(async (error: unknown) => {
        // 412 is `missing_stub`: a stored leaf whose data is lost would become the winner.
        if (!hasStatus(error, 412) || !(await restoreAttachments(docs, signal))) throw error;
        return bulkDocs(docs);
      });
    const write = async () => {
      throwIfAborted(signal);
      onBegin?.();
      await yieldToEventLoop();
      for (const docs of splitIntoSafeWrites(this.pouch, documents))
        results.push(await writeOrRestore(docs));
      if (!skipsIndexPause) this.#indexPause.recordWrite(documents.flat(), signal);
    };
    await this.#indexPause.wait();
    await this.writeGate.run(() => this.#enqueueSlice?.(write) ?? write(), signal);
    return results.flat();
  }

  getCheckpoint(id: string): Promise<Doc> {
    return this.call(() => this.pouch.get(id), MAX_LOCAL_DOC_IDLE_MS);
  }

  async putCheckpoint(doc: NewDoc): Promise<void> {
    await this.callWrite(() => this.pouch.put(doc), MAX_LOCAL_DOC_IDLE_MS);
  }

  get hasRevisionTrees(): boolean {
    return this.pouch._getRevisionTree !== undefined;
  }

  /**
   * Returns all revisions of a document, including those whose bodies were compacted away. The map
   * is empty if the document does not exist. Parents come before their children.
   */
  async readRevisionTree(id: string): Promise<Map<string, TreeEntry>> {
    const revisions = new Map<string, TreeEntry>();
    const roots = await this.call(() => this.#readRoots(id));
    // The traversal uses a queue, because a history can be deeper than the call stack.
    const queue: (RevisionRoot & { parent?: string })[] = [...roots];
    for (const { pos, ids: node, parent } of queue) {
      const [hash, status, children] = node;
      const rev = `${pos}-${hash}`;
      const isDeleted = Boolean(getProperty(status, 'deleted'));
      revisions.set(rev, { isLeaf: children.length === 0, isDeleted, parent });
      for (const child of children) queue.push({ pos: pos + 1, ids: child, parent: rev });
    }
    return revisions;
  }

  async hasDescendant({ id, rev }: RevisionRef): Promise<boolean> {
    const tree = await this.readRevisionTree(id);
    return tree.get(rev)?.isLeaf === false;
  }

  /**
   * Returns the revision if it is a leaf, and otherwise the leaves that have replaced it. PouchDB's
   * `latest` does that too, but throws an uncatchable error for a revision that it has stemmed.
   */
  async findLeavesOf({ id, rev }: RevisionRef): Promise<RevisionRef[]> {
    const tree = await this.readRevisionTree(id);
    const family = new Set([rev]);
    for (const [candidate, { parent }] of tree) {
      const mayFollowStemmed = !tree.has(rev) && generationOf(candidate) > generationOf(rev);
      if (parent ? family.has(parent) : mayFollowStemmed) family.add(candidate);
    }
    const leaves = Array.from(family).filter((member) => tree.get(member)?.isLeaf);
    return leaves.map((leaf) => ({ id, rev: leaf }));
  }

  /**
   * Whether PouchDB lists the revision as a leaf, but has not stored it. `bulkDocs` leaves such a
   * branch behind if it rejects one edit of a document as a conflict, and accepts another one.
   */
  async isLeafWithoutBody({ id, rev }: RevisionRef): Promise<boolean> {
    const tree = await this.readRevisionTree(id);
    const leaves = Array.from(tree.values()).filter(({ isLeaf }) => isLeaf);
    if (leaves.length < 2) return false;
    try {
      await this.call(() => getRawReader(this.pouch)(id, { rev }));
      return false;
    } catch (error) {
      if (!hasStatus(error, 404)) throw error;
    }
    // The revision may just have been replaced and compacted away.
    const currentTree = await this.readRevisionTree(id);
    return currentTree.get(rev)?.isLeaf === true;
  }

  async #readRoots(id: string): Promise<RevisionRoot[]> {
    try {
      const roots = await fromCallback<RevisionRoot[]>((callback) => {
        if (!this.pouch._getRevisionTree) throw new TypeError('The adapter has no revision trees');
        this.pouch._getRevisionTree(id, callback);
      });
      return roots ?? [];
    } catch (error) {
      if (hasStatus(error, 404)) return [];
      throw error;
    }
  }
}

async function getIfExists(db: PouchInstance, id: string, options = {}): Promise<Doc | undefined> {
  try {
    return await db.get(id, options);
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
    return undefined;
  }
}

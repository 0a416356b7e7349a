// Compares revisions with a local database, in calls that are no larger than PouchDB's own. Only
// LevelDB gets a whole batch.
//
// In IndexedDB, PouchDB's `revsDiff` opens a transaction for each document, and all of them in one
// task. For a thousand documents, that blocks a page for a quarter of a second. `allDocs({ keys })`
// needs only one transaction, and settles the documents that are new or unchanged.
import pLimit, { type LimitFunction } from 'p-limit';
import { BUILTIN_BATCH_SIZE } from '../../core/options.ts';
import { yieldToEventLoop } from '../../platform/environment.ts';
import { usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.ts';
import type { KeyLookup, PouchInstance } from '../../pouchdb-internals/members.ts';
import { isBuiltinMethod } from '../../pouchdb-internals/wrappers.ts';
import { createDictionary } from '../../protocol/revisions.ts';
import type { RevsDiff, RevsDiffRequest } from '../../protocol/types.ts';
import { awaitLater, fromCallback, throwIfAborted } from '../../util/async.ts';

/** Fewer documents are mostly edits, for which a lookup would only be one more transaction. */
const MIN_LOOKUP_DOCS = 10;

/** See `LocalDatabase.call`. */
type Call = <T>(operation: () => Promise<T>) => Promise<T>;

export class LocalDiff {
  readonly #pouch: PouchInstance;
  readonly #call: Call;
  readonly #enqueueSlice: LimitFunction | undefined;
  /** The diff of a batch ends before the next one starts, because its download waits for it. */
  readonly #enqueueDiff = pLimit(1);

  /** @param enqueueSlice - Set if the calls have to take turns with those for writes. */
  constructor(pouch: PouchInstance, call: Call, enqueueSlice: LimitFunction | undefined) {
    this.#pouch = pouch;
    this.#call = call;
    this.#enqueueSlice = enqueueSlice;
  }

  /**
   * Returns what the database's `revsDiff` would.
   *
   * @throws if the database fails, or the signal aborts.
   */
  compare(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff> {
    const enqueueSlice = this.#enqueueSlice;
    if (enqueueSlice)
      return this.#enqueueDiff(() => this.#compareInTurn(request, enqueueSlice, signal));
    if (!usesIndexedDb(this.#pouch)) return this.#revsDiff(request, signal);
    return this.#enqueueDiff(() => this.#compareInIndexedDb(request, signal));
  }

  async #compareInTurn(
    request: RevsDiffRequest,
    enqueueSlice: LimitFunction,
    signal?: AbortSignal,
  ): Promise<RevsDiff> {
    const diffs: RevsDiff[] = [];
    for (const slice of slicesOf(request))
      diffs.push(await enqueueSlice(() => this.#revsDiff(slice, signal)));
    return joinDiffs(diffs);
  }

  /** The slices overlap, because each of them would otherwise wait for another write. */
  async #compareInIndexedDb(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff> {
    const diffs: Promise<RevsDiff>[] = [];
    for (const slice of slicesOf(request)) {
      await yieldToEventLoop();
      throwIfAborted(signal);
      diffs.push(awaitLater(this.#compareWithLookup(slice, signal)));
    }
    return joinDiffs(await Promise.all(diffs));
  }

  async #compareWithLookup(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff> {
    const ids = Object.keys(request);
    // The app's own `revsDiff` has to see every document, and PouchDB's reports a closed database.
    const mayLookUp = isBuiltinMethod(this.#pouch, 'revsDiff') && !this.#pouch._closed;
    if (!mayLookUp || ids.length < MIN_LOOKUP_DOCS) return this.#revsDiff(request, signal);

    const winners = await this.#readWinners(ids);
    const absent = createDictionary<RevsDiff[string]>();
    const unsettled = createDictionary<string[]>();
    for (const [id, revs] of Object.entries(request)) {
      const winner = winners.get(id);
      if (winner === undefined) absent[id] = { missing: revs };
      else if (revs.some((rev) => rev !== winner)) unsettled[id] = revs;
    }
    return joinDiffs([absent, await this.#revsDiff(unsettled, signal)]);
  }

  /**
   * Returns the winning revisions by ID, also of deleted documents. Like PouchDB's `revsDiff`, this
   * asks the adapter, so a wrapper of `allDocs` sees no call that PouchDB would not make.
   */
  async #readWinners(keys: string[]): Promise<Map<string, string | undefined>> {
    const lookup = await this.#call(() =>
      fromCallback<KeyLookup>((callback) => this.#pouch._allDocs({ keys }, callback)),
    );
    return new Map(lookup?.rows.map(({ key, value }) => [key, value?.rev]));
  }

  #revsDiff(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff> {
    throwIfAborted(signal);
    return this.#call(() => this.#pouch.revsDiff(request));
  }
}

function slicesOf(request: RevsDiffRequest): RevsDiffRequest[] {
  const remaining = Object.entries(request);
  const slices: RevsDiffRequest[] = [];
  while (remaining.length > 0)
    slices.push(Object.fromEntries(remaining.splice(0, BUILTIN_BATCH_SIZE)));
  return slices;
}

function joinDiffs(diffs: RevsDiff[]): RevsDiff {
  const joined: RevsDiff = {};
  for (const diff of diffs) Object.assign(joined, diff);
  return joined;
}

// Compares a local database with a server in both directions, and repairs what it is allowed to.
import { Log } from '../../core/log.ts';
import { StatsCollector } from '../../core/stats.ts';
import { LocalDatabase } from '../../databases/local/local-database.ts';
import { withDatabase } from '../../databases/open.ts';
import { isRemote } from '../../databases/remote-database.ts';
import type { PouchInstance, ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import type { Options, VerifyOptions, VerifyResult } from '../../public-types.ts';
import { ServerPair } from '../../replication/server-pair.ts';
import { createChildController, onAbort } from '../../util/async.ts';
import { callListener } from '../../util/listeners.ts';
import { redactedUrl } from '../../util/url.ts';
import { compressionHooksOf } from '../compression/index.ts';
import { scanPending } from '../pending/find-pending.ts';
import { compareLeaves, type ComparisonParams } from '../pending/leaf-comparison.ts';
import { RemoteState } from '../pending/remote-state.ts';
import { hasWriteQuorum } from '../pending/write-quorum.ts';
import { findDifferentAttachments } from './attachments.ts';
import { createLocalPurgeFinder, createServerPurgeFinder, type PurgeFinder } from './purges.ts';
import { type Direction, filterOf } from './sync-setups.ts';

export interface DirectionPlan {
  /** The filter and the batch limits of the app's replication. */
  options: ReplicateOptions;
  /** Only these documents, of those that pass the filter. A repair restores them even if purged. */
  ids: string[] | undefined;
  repair: boolean;
}

export type DirectionPlans = Record<Direction, DirectionPlan>;

export interface VerifyParams extends Pick<VerifyOptions, 'signal' | 'onProgress'> {
  db: PouchInstance;
  remote: PouchInstance;
  pluginOptions: Options;
  plans: DirectionPlans;
}

type Observer = Pick<ComparisonParams, 'onRow' | 'onBatch'>;

export function compareDatabases(params: VerifyParams): Promise<VerifyResult> {
  const { db, remote, pluginOptions, signal = new AbortController().signal } = params;
  const log = new Log(pluginOptions.logger).child(`${redactedUrl(remote)} verify`);
  const stats = new StatsCollector();
  return withDatabase(remote, { stats, log, pluginOptions }, async (database) => {
    if (!isRemote(database)) throw new TypeError('verify: expected a remote database');
    const remoteState = new RemoteState(new ServerPair(new LocalDatabase(db, log), database));
    const controller = createChildController(signal);
    try {
      const comparison = new Comparison(params, remoteState, controller.signal);
      return await rejectOnAbort(signal, () => comparison.run());
    } finally {
      controller.abort();
    }
  });
}

class Comparison {
  readonly #params: VerifyParams;
  readonly #remoteState: RemoteState;
  readonly #signal: AbortSignal;
  /** The IDs of the documents that the target of each direction lacks. */
  readonly #missing = { push: new Set<string>(), pull: new Set<string>() };
  readonly #possiblyPurged = new Set<string>();
  readonly #differentAttachments = new Set<string>();

  constructor(params: VerifyParams, remoteState: RemoteState, signal: AbortSignal) {
    this.#params = params;
    this.#remoteState = remoteState;
    this.#signal = signal;
  }

  async run(): Promise<VerifyResult> {
    // Even without documents to compare, the server's feed soon shows whether it can be reached.
    await this.#compare('pull', createLocalPurgeFinder(this.#remoteState.local));
    // Local changes come last, so that the result includes the edits that were made meanwhile.
    await this.#comparePush(this.#params.plans.push);
    return {
      missingOnLocal: Array.from(this.#missing.pull).sort(),
      missingOnRemote: Array.from(this.#missing.push).sort(),
      possiblyPurged: Array.from(this.#possiblyPurged).sort(),
      differentAttachments: Array.from(this.#differentAttachments).sort(),
    };
  }

  async #comparePush(plan: DirectionPlan): Promise<void> {
    const remoteState = this.#remoteState;
    const { local, remote } = remoteState;
    const signal = this.#signal;
    if (await remoteState.lacksQuorum()) await remoteState.resumeIfQuorum(signal);
    const findPurged = await createServerPurgeFinder(remoteState, plan.options, signal);
    const { isTruncated } = await this.#compare('push', findPurged, this.#createAttachmentCheck());
    // Only some writes reveal a missing quorum, so any earlier response may have come from that node.
    const mayLackQuorum = plan.repair && (await remote.isCouchDB());
    if (mayLackQuorum && !(await hasWriteQuorum(remote, signal)))
      await remoteState.handleLostQuorum(0);
    if (!isTruncated && !(await remoteState.lacksQuorum())) return;
    // The latest local changes were not compared, or only with a node that is cut off. Unless
    // confirmed as uploaded, they count as missing.
    const { options, ids } = selectionOf(plan);
    const { revsById } = await scanPending(local, remote.pouch, options, { signal });
    for (const id of revsById.keys()) if (!ids || ids.has(id)) this.#missing.push.add(id);
  }

  #compare(direction: Direction, findPurged: PurgeFinder, { onRow, onBatch }: Observer = {}) {
    const { plans, pluginOptions, onProgress } = this.#params;
    const { ids, repair } = plans[direction];
    const missing = this.#missing[direction];
    let checked = 0;
    return compareLeaves({
      remoteState: this.#remoteState,
      direction,
      ...selectionOf(plans[direction]),
      pluginOptions,
      repair,
      signal: this.#signal,
      createHooks: compressionHooksOf,
      onRow,
      findWithheld: repair && ids ? undefined : findPurged,
      onBatch: async (batch) => {
        for (const { id } of batch.missing) {
          missing.add(id);
          if (batch.withheldIds.has(id)) this.#possiblyPurged.add(id);
        }
        await onBatch?.(batch);
        checked += batch.changes.length;
        const progress = { direction, checked, pending: batch.pending, missing: missing.size };
        if (onProgress && !this.#signal.aborted) callListener(onProgress, undefined, [progress]);
      },
    });
  }

  #createAttachmentCheck(): Observer {
    const { local, remote } = this.#remoteState;
    const { pluginOptions } = this.#params;
    const context = { target: local, pluginOptions, stats: new StatsCollector(), log: local.log };
    const downloader = remote.createDownloader(context, { signal: this.#signal });
    const candidateIds = new Set<string>();
    return {
      onRow({ id, doc, changes }) {
        // A row only has the winning revision.
        if (!doc || doc._attachments || changes.length > 1) candidateIds.add(id);
      },
      onBatch: async ({ present }) => {
        const leaves = present.filter(({ id }) => candidateIds.has(id));
        for (const id of await findDifferentAttachments(local, downloader, leaves)) {
          this.#differentAttachments.add(id);
          this.#missing.push.add(id);
        }
      },
    };
  }
}

/** With `doc_ids`, both PouchDB and a server ignore some other filters. */
function selectionOf({ options, ids }: DirectionPlan): Pick<ComparisonParams, 'options' | 'ids'> {
  const allLeaves = { ...options, style: 'all_docs' };
  if (!ids) return { options: allLeaves };
  if (ids.length === 0) return { options: { doc_ids: ids } };
  if (filterOf(options) === UNFILTERED_SCOPE) return { options: { ...allLeaves, doc_ids: ids } };
  return { options: allLeaves, ids: new Set(ids) };
}

/** Runs `task`, but rejects with the signal's reason as soon as it aborts. */
function rejectOnAbort<T>(signal: AbortSignal, task: () => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const removeListener = onAbort(signal, () => reject(abortReasonOf(signal)));
    if (!signal.aborted) void task().then(resolve, reject).finally(removeListener);
  });
}

/** React Native's signals have no `reason`. */
function abortReasonOf(signal: AbortSignal): unknown {
  if (signal.reason !== undefined) return signal.reason;
  const error = new Error('The operation was aborted');
  error.name = 'AbortError';
  return error;
}

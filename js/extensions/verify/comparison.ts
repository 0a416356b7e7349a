// Compares a local database with a server in both directions, and repairs what it is allowed to.
import { Log } from '../../core/log.ts';
import { StatsCollector } from '../../core/stats.ts';
import { isRemote } from '../../databases/database.ts';
import { isLocal, withDatabases } from '../../databases/open.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import type { Options, VerifyOptions, VerifyResult } from '../../public-types.ts';
import { ServerPair } from '../../replication/server-pair.ts';
import { standaloneContextOf } from '../../transfer/transfer.ts';
import { createChildController, onAbort } from '../../util/async.ts';
import { callListener } from '../../util/listeners.ts';
import { redactedUrl } from '../../util/url.ts';
import { scanPending } from '../pending/find-pending.ts';
import { compareLeaves, type ComparisonParams } from '../pending/leaf-comparison.ts';
import { RemoteState } from '../pending/remote-state.ts';
import { hasWriteQuorum } from '../pending/write-quorum.ts';
import { findDifferentAttachments } from './attachments.ts';
import { type DirectionPlan, type DirectionPlans, selectionOf } from './plans.ts';
import { createLocalPurgeFinder, createServerPurgeFinder, type PurgeFinder } from './purges.ts';
import { compareServers } from './servers.ts';
import type { Direction } from './sync-setups.ts';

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
  return withDatabases([db, remote], { stats, log, pluginOptions }, async ([first, second]) => {
    if (!isRemote(second)) throw new TypeError('verify: expected a remote database');
    const controller = createChildController(signal);
    const compare = () =>
      isLocal(first)
        ? new Comparison(
            params,
            new RemoteState(new ServerPair(first, second)),
            controller.signal,
          ).run()
        : compareServers([first, second], { ...params, stats, log, signal: controller.signal });
    try {
      return await rejectOnAbort(signal, compare);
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
    const context = standaloneContextOf(remote, local, {
      pluginOptions,
      stats: new StatsCollector(),
      log: local.log,
    });
    const candidateIds = new Set<string>();
    return {
      onRow({ id, doc, changes }) {
        // A row only has the winning revision.
        if (!doc || doc._attachments || changes.length > 1) candidateIds.add(id);
      },
      onBatch: async ({ present }) => {
        const leaves = present.filter(({ id }) => candidateIds.has(id));
        for (const id of await findDifferentAttachments(local, context, leaves, this.#signal)) {
          this.#differentAttachments.add(id);
          this.#missing.push.add(id);
        }
      },
    };
  }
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

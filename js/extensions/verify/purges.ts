// Finds the documents that a database may lack because they were purged there. A purge leaves no
// trace of its documents on a server, so a repair cannot tell it from a loss, and leaves them alone.
import { hasStatus } from '../../core/errors.ts';
import { StatsCollector } from '../../core/stats.ts';
import type { Database } from '../../databases/database.ts';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { readLocalDoc } from '../../databases/local/plugin-docs.ts';
import { getBuiltinReplicate, type ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { computeReplicationId } from '../../pouchdb-internals/replication-id.ts';
import { purgeCountOf } from '../../protocol/database-info.ts';
import { generationOf, isDeletion } from '../../protocol/revisions.ts';
import { scopeOf } from '../../protocol/scope.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { Change, DocLeaves } from '../../protocol/types.ts';
import { findMissing, standaloneContextOf } from '../../transfer/transfer.ts';
import { getNumber, getString, isArray } from '../../util/guards.ts';
import type { Withheld } from '../pending/leaf-comparison.ts';
import { PURGES_DOC_ID } from '../pending/leaf-snapshot.ts';
import { UploadRecordView } from '../pending/record-view.ts';
import type { RemoteState } from '../pending/remote-state.ts';

/** @param missing - Changes with only the leaves that the target lacks. */
export type PurgeFinder = (missing: Change[]) => Promise<Withheld[]>;

/**
 * On a server with purges, any document may have been purged. The exceptions are those that the
 * app's push has yet to send, and denied ones that are new, or of which the server has a revision.
 *
 * Call this before the comparison changes the upload records.
 */
export async function createServerPurgeFinder(
  remoteState: RemoteState,
  pushOptions: ReplicateOptions,
  signal: AbortSignal,
): Promise<PurgeFinder> {
  const { remote } = remoteState;
  const recordStore = await remoteState.recordStore();
  const records = await new UploadRecordView(recordStore, scopeOf(pushOptions)).load();
  let readingPushedSeq: Promise<number> | undefined;
  return async (missing) => {
    remote.forgetInfo?.();
    const info = await remote.optionalInfo().catch(remote.log.ignoreFailureOf('Counting purges'));
    if (info && purgeCountOf(info) === 0) return [];
    const pushedSeq = await (readingPushedSeq ??= readPushedSeq(remoteState, pushOptions));
    const unconfirmedOf = ({ leaves, seq }: Change) =>
      leaves.filter((leaf) => !records.isOnServer(leaf, seq));
    const passed = missing.filter(
      (change) => seqNumber(change.seq) <= pushedSeq || unconfirmedOf(change).length === 0,
    );
    const deniedOf = ({ leaves }: Change) => leaves.filter((leaf) => records.isDenied(leaf));
    const toLookUp = passed.filter((change) => isDeletion(change) || deniedOf(change).length > 0);
    const unknownIds = await findUnknown(remoteState, toLookUp, signal);
    const suspects = passed.filter(
      (change) =>
        !deniedOf(change).some(({ id, rev }) => generationOf(rev) === 1 || !unknownIds.has(id)),
    );
    return suspects.map((change) => ({
      id: change.id,
      wasConfirmed: unconfirmedOf(change).length === 0,
      isGone: isDeletion(change) && unknownIds.has(change.id),
    }));
  };
}

/** PouchDB lists its latest purges in a document, and counts them from 0. */
export function createLocalPurgeFinder(local: LocalDatabase): PurgeFinder {
  return async (missing) => {
    const doc = await readLocalDoc(local, PURGES_DOC_ID);
    const purges = isArray(doc.purges) ? doc.purges : [];
    const isComplete = purges.length > (getNumber(doc, 'purgeSeq') ?? -1);
    const ids = new Set(purges.map((purge) => getString(purge, 'docId')));
    return missing.filter(({ id }) => !isComplete || ids.has(id)).map(({ id }) => ({ id }));
  };
}

/** Returns the IDs of the documents of which the server has no revision at all. */
async function findUnknown(
  { local, remote }: RemoteState,
  changes: Change[],
  signal: AbortSignal,
): Promise<Set<string>> {
  const rows: DocLeaves[] = [];
  for (const { id } of changes) {
    const tree = await local.readRevisionTree(id);
    rows.push({ id, leaves: Array.from(tree.keys(), (rev) => ({ id, rev })) });
  }
  if (rows.length === 0) return new Set();
  const context = standaloneContextOf(local, remote, {
    stats: new StatsCollector(),
    log: local.log,
  });
  const missing = await findMissing(context, rows, signal);
  const unknown = rows.filter(({ leaves }) => leaves.every((revision) => missing.has(revision)));
  return new Set(unknown.map(({ id }) => id));
}

/** Returns the local sequence of the push's checkpoint, or of that without a filter if it is later. */
async function readPushedSeq(
  { local, remote }: RemoteState,
  pushOptions: ReplicateOptions,
): Promise<number> {
  const PouchDB = local.pouch.constructor;
  const builtinReplicate = getBuiltinReplicate(PouchDB);
  if (!builtinReplicate) return 0;
  const pair = {
    PouchDB,
    builtinReplicate,
    sourceId: await local.id(),
    targetId: await remote.id(),
  };
  let pushedSeq = 0;
  for (const options of [pushOptions, {}]) {
    const id = await computeReplicationId({ ...pair, options });
    const seq = (await readCheckpointSeq(local, id)) ?? (await readCheckpointSeq(remote, id));
    pushedSeq = Math.max(pushedSeq, seq ?? 0);
  }
  return pushedSeq;
}

async function readCheckpointSeq(database: Database, id: string): Promise<number | undefined> {
  try {
    return getNumber(await database.getCheckpoint(id), 'last_seq');
  } catch (error) {
    if (hasStatus(error, 404)) return undefined;
    throw error;
  }
}

// Implements `getDocs()`, which fetches documents without a replication. index.ts documents it.
//
// The engine downloads what it can. Every other document is read with `bulkGet`, as by `getDocs` in
// pouchdb-replication, so that the same rows decide about `ok`.

import pLimit from 'p-limit';
import { inspectError, revisionError } from '../core/errors.ts';
import { Log } from '../core/log.ts';
import { StatsCollector } from '../core/stats.ts';
import type { CouchDatabase } from '../databases/couch/couch-database.ts';
import { MAX_CONCURRENT_TREE_READS } from '../databases/local/current-leaves.ts';
import { LocalDatabase } from '../databases/local/local-database.ts';
import { asPouchDatabase, openDatabase, type PouchDatabase, serverOf } from '../databases/open.ts';
import { PlainDatabase } from '../databases/plain/plain-database.ts';
import { addAttachments } from '../databases/pouch/pouch-documents.ts';
import { isPouchInstance } from '../pouchdb-internals/members.ts';
import { bulkGetWithHistories } from '../pouchdb-internals/wrappers.ts';
import { docsOf } from '../protocol/bulk-get-results.ts';
import { missingRevisionsOf } from '../protocol/revisions.ts';
import type { BulkGetResult, Doc, RevisionRef, RevsDiff } from '../protocol/types.ts';
import { fetchDocuments, standaloneContextOf } from '../transfer/transfer.ts';
import type { TransferContext } from '../transfer/types.ts';
import { cancelledError, createAbortController } from '../util/async.ts';
import { getString } from '../util/guards.ts';

interface GetDocsResult {
  ok: boolean;
  docs: Doc[];
}

interface CancellationState {
  cancelled?: boolean;
}

interface CallContext extends TransferContext {
  state: CancellationState;
  /** Aborts when the call has ended. */
  signal: AbortSignal;
}

export async function getDocs(
  sourceDb: unknown,
  targetDb: unknown,
  diffs: RevsDiff,
  state: CancellationState,
): Promise<GetDocsResult> {
  if (!isPouchInstance(sourceDb) || !isPouchInstance(targetDb)) {
    throw new TypeError('getDocs: the first two arguments must be databases');
  }
  const revisions = missingRevisionsOf(diffs);
  if (revisions.length === 0) return { ok: true, docs: [] };

  const settings = { stats: new StatsCollector(), log: new Log() };
  const target = targetDb._remote
    ? new PlainDatabase(targetDb, settings.log, 'nothing is written')
    : new LocalDatabase(targetDb, settings.log);
  const source = await openDatabase(sourceDb, settings);
  const server = serverOf(source);
  const controller = createAbortController();
  const context = {
    ...standaloneContextOf(source, target, settings),
    state,
    signal: controller.signal,
  };
  try {
    return await (server
      ? fetchPlanned(server, revisions, context)
      : fetchPlain(asPouchDatabase(source), revisions, context));
  } finally {
    controller.abort();
    source.close?.();
  }
}

async function fetchPlanned(
  source: CouchDatabase,
  revisions: RevisionRef[],
  context: CallContext,
): Promise<GetDocsResult> {
  const { state, signal, log } = context;
  source.assertOpen();
  const docs: Doc[] = [];
  const collect = (fetched: Doc[]) => {
    if (state.cancelled) throw cancelledError();
    for (const doc of fetched) docs.push(doc);
  };
  try {
    await fetchDocuments(context, revisions, collect, { readsLatest: true, signal });
    return { ok: true, docs };
  } catch (error) {
    if (state.cancelled) throw cancelledError();
    if (!source.whyUnusable && !mayBeErrorRow(source, error)) throw error;
  }
  // After a failure, the engine would find out about each further document by itself.
  const deliveredIds = new Set(docs.map(({ _id }) => _id));
  const undelivered = revisions.filter(({ id }) => !deliveredIds.has(id));
  const plainSource = new PlainDatabase(source.pouch, log, 'revisions were not delivered');
  const rest = await fetchPlain(plainSource, undelivered, context);
  return { ok: rest.ok, docs: docs.concat(rest.docs) };
}

/** Without `_bulk_get`, PouchDB also turns the failed request for a document into a row. */
function mayBeErrorRow(source: CouchDatabase, error: unknown): boolean {
  const { code } = inspectError(error);
  if (getString(error, 'id') === undefined || code === 'fast_sync_attachment') return false;
  return code === 'fast_sync_row' || !source.capabilities.hasServedBulkGet;
}

async function fetchPlain(
  source: PouchDatabase,
  revisions: RevisionRef[],
  context: CallContext,
): Promise<GetDocsResult> {
  const results = await readLatest(source, revisions);
  if (context.state.cancelled) throw cancelledError();
  const rows = results.flatMap((result) => result.docs);
  const { docs, undelivered } = await addAttachments(docsOf(rows), {
    ...context,
    source,
    mayReuse: true,
  });
  for (const entry of undelivered) if (entry.reason === 'failed') throw entry.error;
  const [compacted] = undelivered;
  if (compacted) throw revisionError(compacted.revision, { status: 404 }, 'fast_sync_attachment');
  return { ok: rows.every(({ error }) => !error), docs };
}

async function readLatest(
  source: PouchDatabase,
  revisions: RevisionRef[],
): Promise<BulkGetResult[]> {
  if (source.isRemote) return source.readRevisions(revisions);
  const docs = source.hasRevisionTrees ? await replaceStemmed(source, revisions) : revisions;
  // A local `bulkGet` without documents never settles.
  if (docs.length === 0) return [];
  const query = { docs, revs: true, latest: true };
  return source.call(() => bulkGetWithHistories(source.pouch, query), Infinity);
}

/** With `latest`, PouchDB throws an uncatchable error for a revision that a document's tree lacks. */
async function replaceStemmed(
  source: LocalDatabase,
  revisions: RevisionRef[],
): Promise<RevisionRef[]> {
  const replace = async (revision: RevisionRef) => {
    const tree = await source.readRevisionTree(revision.id);
    return tree.size === 0 || tree.has(revision.rev) ? [revision] : source.findLeavesOf(revision);
  };
  const replacements = await pLimit(MAX_CONCURRENT_TREE_READS).map(revisions, replace);
  return replacements.flat();
}

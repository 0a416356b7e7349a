// Implements `getDocs()`, which fetches documents without a replication. index.ts documents it.
import { withRoute } from './routes/choose-route.js';
import { PouchDatabase } from './routes/plain/pouch-database.js';
import { createDownloader } from './routes/download/create-downloader.js';
import type { FetcherContext } from './routes/download/types.js';
import { Log } from './log.js';
import { detectBuild } from './pouchdb/detect-build.js';
import { isPouchInstance } from './pouchdb/internals.js';
import { missingRevisionsOf } from './protocol/revisions.js';
import type { Doc, RevisionRef, RevsDiff } from './protocol/types.js';
import { StatsCollector } from './stats.js';
import { cancelledError, createAbortController } from './util/async.js';

interface GetDocsResult {
  ok: boolean;
  docs: Doc[];
}

interface CancellationState {
  cancelled?: boolean;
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
  detectBuild(sourceDb.constructor);
  const stats = new StatsCollector();
  const log = new Log();
  const target = new PouchDatabase(targetDb, log);
  return withRoute(sourceDb, { stats, log }, (source) =>
    fetchAll({ source, target, pluginOptions: {}, stats, log }, revisions, state),
  );
}

async function fetchAll(
  context: FetcherContext,
  revisions: RevisionRef[],
  state: CancellationState,
): Promise<GetDocsResult> {
  const controller = createAbortController();
  const result: GetDocsResult = { ok: true, docs: [] };
  try {
    const job = createDownloader(context, { signal: controller.signal }).enqueue(revisions);
    while (job.hasMore) {
      const { docs, missing, omitted, failed } = await job.next(true);
      if (state.cancelled) throw cancelledError();
      for (const doc of docs) result.docs.push(doc);
      result.ok &&= [missing, omitted, failed].every((list) => list.length === 0);
      const [firstFailure] = failed;
      if (firstFailure && result.docs.length === 0) throw firstFailure.error;
    }
    return result;
  } finally {
    controller.abort();
  }
}

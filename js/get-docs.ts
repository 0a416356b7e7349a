// Implements `getDocs()`, which fetches documents without a replication. index.ts documents it.
import { openDatabase } from './database/database.js';
import { RestartRequiredError } from './errors.js';
import { Downloader } from './download/downloader.js';
import { createReadBatcher } from './download/simple/revision-reader.js';
import type { FetcherContext } from './download/types.js';
import { Log } from './log.js';
import { detectBuild } from './pouchdb/detect-build.js';
import { isPouchInstance, type PouchInstance } from './pouchdb/internals.js';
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
  const open = (db: PouchInstance) => openDatabase(db, { stats, log });
  const [source, target] = await Promise.all([open(sourceDb), open(targetDb)]);
  const context = { source, target, pluginOptions: {}, stats, log };
  try {
    return await fetchAll(context, revisions, state);
  } catch (error) {
    if (!(error instanceof RestartRequiredError)) throw error;
    // The engine has become unusable. The next fetcher works without it.
    return await fetchAll(context, revisions, state);
  } finally {
    source.close();
    target.close();
  }
}

async function fetchAll(
  context: FetcherContext,
  revisions: RevisionRef[],
  state: CancellationState,
): Promise<GetDocsResult> {
  const controller = createAbortController();
  const options = { batcher: createReadBatcher(context), signal: controller.signal };
  const result: GetDocsResult = { ok: true, docs: [] };
  try {
    const job = new Downloader(context, options).enqueue(revisions);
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

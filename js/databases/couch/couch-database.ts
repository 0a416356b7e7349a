// A server on the planned route. The plugin sends the requests itself, in place of the methods of
// PouchDB's HTTP adapter. This class adds the transfers of the folders next to it to the connection.
import { RestartRequiredError } from '../../core/errors.js';
import type { LackingFiles } from '../../core/progress.js';
import type { StatsCollector } from '../../core/stats.js';
import { globals, isNodeBuild } from '../../platform/environment.js';
import { isWrapped } from '../../pouchdb-internals/wrappers.js';
import { buildChangesPath, type PageParams } from '../../protocol/changes.js';
import type { DiffFunction } from '../../protocol/diff-result.js';
import type {
  Doc,
  DocLeaves,
  NewDoc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
} from '../../protocol/types.js';
import type { First } from '../../public-types.js';
import { throwIfAborted } from '../../util/async.js';
import type { ChangesReader, FeedOptions } from '../common/changes-reader.js';
import type { Downloader, DownloaderOptions } from '../common/downloader.js';
import type { TransferSettings, WriteFunction, WriteRequest } from '../common/transfer.js';
import type { DatabaseRetryOptions, DownloadContext } from '../database.js';
import { getLocalDoc, putLocalDoc } from './checkpoint-requests.js';
import { CouchDownloader } from './documents/couch-downloader.js';
import { CouchChangesReader } from './feed/couch-changes-reader.js';
import { listPriorityDocs } from './feed/priority-rows.js';
import { WrappedChangesReader } from './feed/wrapped-changes-reader.js';
import { lookUp, postOnce } from './job.js';
import { createServerDiff, postRevsDiff } from './revs-diff.js';
import { Server } from './server/server.js';
import { findLargeUploads } from './upload/upload-stubs.js';
import { createUploadFunction } from './upload/uploader.js';

const PRIMING = 'Priming the preflight cache';

export class CouchDatabase extends Server {
  // As a source

  openFeed(options: FeedOptions): ChangesReader {
    const reader = new CouchChangesReader({ ...options, source: this });
    if (isWrapped(this.pouch, 'changes'))
      return new WrappedChangesReader({ ...options, source: this, reader });
    return {
      next: async () => {
        const page = await reader.next();
        throwIfAborted(options.signal);
        if (this.hasCustomFeed) throw new RestartRequiredError('the method changes was replaced');
        return { ...page, changes: page.changes.filter(options.filter) };
      },
      pollNow: (isNewNetwork) => reader.pollNow(isNewNetwork),
    };
  }

  readFeedPage(page: PageParams, operation: string): Promise<unknown> {
    const path = buildChangesPath('style=all_docs', page);
    return this.requestJson(path, { operation, isOptional: true });
  }

  override listPriorityDocs(
    first: First,
    settings: TransferSettings,
  ): Promise<DocLeaves[] | undefined> {
    return listPriorityDocs(this, first, settings);
  }

  /** Sends an empty `_bulk_get`, so that a browser has cached its CORS preflight, if it needs one. */
  override prepareReads(): void {
    if (isNodeBuild() || !globals.origin || this.liveness.origin === globals.origin) return;
    lookUp(this, 'preflight', [], { operation: PRIMING }).catch(this.log.ignoreFailureOf(PRIMING));
  }

  createDownloader(context: DownloadContext, options: DownloaderOptions): Downloader {
    return new CouchDownloader({ ...context, source: this }, options);
  }

  readFromAllReplicas(docs: RevisionRef[], operation: string): Promise<unknown> {
    return lookUp(this, 'missingRevisions', docs, { operation });
  }

  // As a target

  revsDiff(request: RevsDiffRequest): Promise<RevsDiff> {
    return postRevsDiff(this, request);
  }

  override createDiff(stats?: StatsCollector): DiffFunction {
    return createServerDiff(this, stats);
  }

  override findLargeUploads(request: WriteRequest): Promise<LackingFiles[]> {
    return findLargeUploads(this, request);
  }

  createWrite(settings: TransferSettings, diff: DiffFunction): WriteFunction {
    return createUploadFunction(this, settings, diff);
  }

  override async probeQuorum(docs: NewDoc[]): Promise<void> {
    await postOnce(this, '_bulk_docs', JSON.stringify({ docs }), {
      operation: 'Checking the write quorum',
    });
  }

  // Checkpoints

  getCheckpoint(id: string): Promise<Doc> {
    return getLocalDoc(this, id);
  }

  putCheckpoint(checkpoint: NewDoc): Promise<void> {
    return putLocalDoc(this, checkpoint);
  }

  override withCheckpointRetries<T>(
    task: () => Promise<T>,
    options: DatabaseRetryOptions,
  ): Promise<T> {
    const tryTask = (isRetry: boolean) => {
      // Whatever its status, this failure would have stopped PouchDB. See feed-guard.ts.
      if (isRetry) this.liveness.recordInterruption();
      return task();
    };
    return this.withRetries(tryTask, options);
  }
}

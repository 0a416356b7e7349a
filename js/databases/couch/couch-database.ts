// A server on the planned route. The plugin sends the requests itself, in place of the methods of
// PouchDB's HTTP adapter. This class adds the transfers of the folders next to it to the connection.
import type { LackingFiles } from '../../core/progress.js';
import type { StatsCollector } from '../../core/stats.js';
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
import type { ChangesReader, FeedOptions } from '../common/changes-reader.js';
import type { Downloader, DownloaderOptions } from '../common/downloader.js';
import type { TransferSettings, WriteFunction, WriteRequest } from '../common/transfer.js';
import type { DatabaseRetryOptions, DownloadContext } from '../database.js';
import { getLocalDoc, putLocalDoc } from './checkpoint-requests.js';
import { CouchDownloader } from './documents/couch-downloader.js';
import { primePreflight } from './documents/prime-preflight.js';
import { openFeed } from './feed/open-feed.js';
import { listPriorityDocs } from './feed/priority-rows.js';
import { lookUp, postOnce } from './post-once.js';
import { createServerDiff, postRevsDiff } from './revs-diff.js';
import { Server } from './server/server.js';
import { findLargeUploads } from './upload/large-uploads.js';
import { createUploadFunction } from './upload/uploader.js';

export class CouchDatabase extends Server {
  // As a source

  openFeed(options: FeedOptions): ChangesReader {
    return openFeed(this, options);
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

  override prepareReads(): void {
    primePreflight(this);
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

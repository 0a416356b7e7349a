// A server on the planned route. The plugin sends the requests itself, in place of the methods of
// PouchDB's HTTP adapter. This class only connects the interface to the folders next to it.
import type { LackingFiles } from '../../core/progress.js';
import type { Liveness } from '../../http/liveness.js';
import { withRetries } from '../../http/retry.js';
import { buildChangesPath, type PageParams } from '../../protocol/changes.js';
import type { DiffFunction } from '../../protocol/diff-result.js';
import type {
  DatabaseInfo,
  Doc,
  DocLeaves,
  NewDoc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
  Seq,
} from '../../protocol/types.js';
import type { First } from '../../public-types.js';
import type { ChangesReader, FeedOptions } from '../common/changes-reader.js';
import type { Downloader, DownloaderOptions } from '../common/downloader.js';
import type { TransferSettings, WriteFunction, WriteRequest } from '../common/transfer.js';
import { type CheckpointRetryOptions, Database, type DownloadContext } from '../database.js';
import { getLocalDoc, putLocalDoc } from './checkpoint-requests.js';
import { CouchDownloader } from './documents/couch-downloader.js';
import { primePreflight } from './documents/prime-preflight.js';
import { openFeed } from './feed/open-feed.js';
import { listPriorityDocs } from './feed/priority-rows.js';
import { lookUp, postOnce } from './post-once.js';
import { createServerDiff, postRevsDiff } from './revs-diff.js';
import { Server, type ServerOptions } from './server/server.js';
import { findLargeUploads } from './upload/large-uploads.js';
import { Uploader } from './upload/uploader.js';

export class CouchDatabase extends Database {
  readonly isRemote = true;
  readonly server: Server;

  constructor(options: ServerOptions) {
    super(options.pouch, options.log);
    this.server = new Server(options, (info) => this.recordPurgeCount(info));
  }

  // The connection

  override get liveness(): Liveness {
    return this.server.liveness;
  }

  override get quorumMissCount(): number {
    return this.server.quorumMissCount;
  }

  override get whyUnusable(): string | undefined {
    return this.server.whyUnusable;
  }

  override assertUsable(): void {
    this.server.assertUsable();
  }

  override resetConnections(): void {
    this.server.resetConnections();
  }

  override close(): void {
    this.server.close();
  }

  override explainError(error: unknown): Promise<void> {
    return this.server.explainError(error);
  }

  // Information

  id(): Promise<string> {
    return this.server.identity.id();
  }

  override isCouchDB(): Promise<boolean> {
    return this.server.identity.isCouchDB();
  }

  info(): Promise<DatabaseInfo> {
    return this.server.info.read();
  }

  override optionalInfo(): Promise<DatabaseInfo | undefined> {
    return this.server.info.readOptional();
  }

  override prefetchInfo(): void {
    this.server.info.prefetch();
  }

  override forgetInfo(): void {
    this.server.info.forget();
  }

  override ensureExists(): Promise<void> {
    return this.server.info.ensureExists();
  }

  // As a source

  openFeed(options: FeedOptions): ChangesReader {
    return openFeed(this.server, options);
  }

  readFeedPage(page: PageParams, operation: string): Promise<unknown> {
    const path = buildChangesPath('style=all_docs', page);
    return this.server.requestJson(path, { operation, isOptional: true });
  }

  override listPriorityDocs(
    first: First,
    settings: TransferSettings,
  ): Promise<DocLeaves[] | undefined> {
    return listPriorityDocs(this.server, first, settings);
  }

  override prepareReads(): void {
    primePreflight(this.server);
  }

  createDownloader(context: DownloadContext, options: DownloaderOptions): Downloader {
    return new CouchDownloader({ ...context, source: this.server }, options);
  }

  readFromAllReplicas(docs: RevisionRef[], operation: string): Promise<unknown> {
    return lookUp(this.server, 'missingRevisions', docs, { operation });
  }

  // As a target

  revsDiff(request: RevsDiffRequest): Promise<RevsDiff> {
    return postRevsDiff(this.server, request);
  }

  override createDiff(settings: TransferSettings): DiffFunction {
    return createServerDiff(this.server, settings);
  }

  override findLargeUploads(request: WriteRequest): Promise<LackingFiles[]> {
    return findLargeUploads(this.server, request);
  }

  createWrite(settings: TransferSettings, diff: DiffFunction): WriteFunction {
    const uploader = new Uploader(this.server, settings, diff);
    return (tally, request) => uploader.upload(tally, request);
  }

  override async probeQuorum(docs: NewDoc[]): Promise<void> {
    await postOnce(this.server, '_bulk_docs', JSON.stringify({ docs }), {
      operation: 'Checking the write quorum',
    });
  }

  // Checkpoints

  getCheckpoint(id: string): Promise<Doc> {
    return getLocalDoc(this.server, id);
  }

  putCheckpoint(checkpoint: NewDoc): Promise<void> {
    return putLocalDoc(this.server, checkpoint);
  }

  override withCheckpointRetries<T>(
    task: () => Promise<T>,
    options: CheckpointRetryOptions,
  ): Promise<T> {
    const tryTask = (isRetry: boolean) => {
      // Whatever its status, this failure would have stopped PouchDB. See feed-guard.ts.
      if (isRetry) this.liveness.recordInterruption();
      return task();
    };
    return withRetries(tryTask, { ...options, log: this.log, liveness: this.liveness });
  }

  stableSeq(seq: Seq): Promise<Seq> {
    return Promise.resolve(seq);
  }
}

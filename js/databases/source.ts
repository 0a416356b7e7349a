// The database from which a replication reads.
import type { DatabaseInfo, Doc, RevisionRef, Seq } from '../protocol/types.ts';
import type { CheckpointDatabase } from './checkpoint-database.ts';
import type { ChangesReader, FeedOptions } from './common/changes-reader.ts';
import type {
  DownloadContext,
  Downloader,
  DownloaderOptions,
  Refresh,
  RefreshOptions,
} from './common/downloader.ts';

export interface Source extends CheckpointDatabase {
  /** Whether the app has replaced or wrapped `changes`, and so may hide or transform rows. */
  readonly hasCustomFeed: boolean;
  /** Only if the database shows the whole history of its documents, as every local adapter does. */
  readonly revisionTrees?: SourceTrees | undefined;

  info(): Promise<DatabaseInfo>;

  /** Makes the next {@link info} call ask the database. */
  forgetInfo?(): void;

  /** Returns the latest sequence. Only that of a local database is exact. */
  updateSeq(): Promise<number>;

  /**
   * Returns the latest sequence up to `seq` before which no further change can appear, or
   * `undefined` while another tab may write at any sequence.
   */
  stableSeq(seq: Seq): Promise<Seq | undefined>;

  /** Returns a reader of the changes that pass the app's wrappers and the filter. */
  openFeed(options: FeedOptions): ChangesReader;

  /** Prepares the connection, so that the first read of documents is faster. */
  prepareReads?(): void;

  /** Returns what reads documents and their attachments, for one attempt. */
  createDownloader(context: DownloadContext, options: DownloaderOptions): Downloader;

  /** Frees the attachments that were kept for later documents and attempts. */
  releaseDownloads?(): void;

  /**
   * Call this before a prefetched result is used.
   *
   * @throws {RestartRequiredError} if {@link whyUnusable} is set.
   */
  assertUsable?(): void;

  /**
   * Reads a revision with its history and attachment stubs. Absent if that would need a request.
   *
   * @returns `undefined` if that fails, as after a compaction, or if the app's code may transform
   *   what a replication reads.
   */
  readUntransformed?(revision: RevisionRef): Promise<Doc | undefined>;
}

export interface SourceTrees {
  /** Takes the place of `latest=true`, with which a server is asked. */
  followEdits(options: RefreshOptions): Refresh;
}

// Chooses the downloader for the route of the source.
import { CouchDatabase } from '../couch/couch-database.js';
import { PouchDownloader } from '../pouch/pouch-downloader.js';
import { CouchDownloader } from '../couch/documents/couch-downloader.js';
import type { Downloader, DownloaderOptions, FetcherContext } from './downloader.js';

export function createDownloader(context: FetcherContext, options: DownloaderOptions): Downloader {
  const { source } = context;
  return source instanceof CouchDatabase
    ? new CouchDownloader({ ...context, source }, options)
    : new PouchDownloader({ ...context, source }, options);
}

// Chooses the downloader for the route of the source.
import { HttpDatabase } from '../couch/couch-database.js';
import { PlainDownloader } from '../pouch/pouch-downloader.js';
import { PlannedDownloader } from '../couch/documents/couch-downloader.js';
import type { Downloader, DownloaderOptions, FetcherContext } from './downloader.js';

export function createDownloader(context: FetcherContext, options: DownloaderOptions): Downloader {
  const { source } = context;
  return source instanceof HttpDatabase
    ? new PlannedDownloader({ ...context, source }, options)
    : new PlainDownloader({ ...context, source }, options);
}

// Chooses the downloader for the route of the source.
import { HttpDatabase } from '../planned/http-database.js';
import { PlainDownloader } from '../plain/plain-downloader.js';
import { PlannedDownloader } from '../planned/download/planned-downloader.js';
import type { Downloader, DownloaderOptions, FetcherContext } from './types.js';

export function createDownloader(context: FetcherContext, options: DownloaderOptions): Downloader {
  const { source } = context;
  return source instanceof HttpDatabase
    ? new PlannedDownloader({ ...context, source }, options)
    : new PlainDownloader({ ...context, source }, options);
}

// Implements the `first` option: it writes a few documents before all others when a pull has no
// checkpoint, so that an app can show recent documents without waiting for the whole sync.
//
// These documents do not advance the checkpoint. If anything fails here, they arrive with the
// others.
import type { DiffResult } from '../protocol/diff-result.js';
import { leavesOfAll, revisionOf } from '../protocol/revisions.js';
import type { Doc, DocLeaves, RevisionRef } from '../protocol/types.js';
import type { First } from '../public-types.js';
import { createChildController } from '../util/async.js';
import type { TransferContext } from './context.js';
import type { Stages } from './stages.js';

/** Learns which revisions the server has, before they are written. */
export interface PullObserver {
  recordDiff(rows: DocLeaves[], diff: DiffResult): Promise<void>;
  recordDownload(docs: Doc[]): Promise<void>;
}

export interface PriorityDocsParams {
  context: TransferContext;
  stages: Stages;
  first: First;
  observer: PullObserver | undefined;
  signal: AbortSignal;
}

/** Fetches and writes the documents, and returns those revisions that the target is sure to have. */
export async function replicatePriorityDocs(params: PriorityDocsParams): Promise<RevisionRef[]> {
  const { context, stages, first, observer, signal } = params;
  const rows = await context.source.listPriorityDocs?.(first, context);
  if (!rows || signal.aborted) return [];
  const diff = await stages.diff(rows, signal);
  await observer?.recordDiff(rows, diff);
  const stored = leavesOfAll(rows).filter((leaf) => !diff.missing.has(leaf));

  const controller = createChildController(signal);
  const options = { defersFiles: context.pluginOptions.filesLast, signal: controller.signal };
  const downloader = context.source.createDownloader(context, options);
  const restoreAttachments = (rejected: Doc[]) => downloader.restoreAttachments(rejected);
  try {
    const job = downloader.enqueue(diff.missing.list());
    while (job.hasMore && !signal.aborted) {
      const { docs } = await job.next(false);
      if (docs.length === 0) continue;
      await observer?.recordDownload(docs);
      const result = await stages.writer.write({ docs, signal, restoreAttachments });
      // With `new_edits: false`, `bulkDocs` reports only failures.
      if (result.results.length === 0) stored.push(...result.docs.map(revisionOf));
    }
    return stored;
  } finally {
    controller.abort();
  }
}

// Starts a transfer on the route that its databases allow: the engine's attempt with its driver, or
// the plain loop. Replications, `verify()`, `first`, `getDocs()` and `bulkGet()` all start here.

import { restoreAttachments } from '../databases/common/attachments.ts';
import type { Database } from '../databases/database.ts';
import { isPlainRemote, serverOf } from '../databases/open.ts';
import { concernsAllRequests } from '../http/error-classes.ts';
import { missingInFeedOrder } from '../protocol/diff-result.ts';
import { RevisionSet } from '../protocol/revision-set.ts';
import {
  groupRevisions,
  listedChangeOf,
  revisionOf,
  toRevsDiffRequest,
} from '../protocol/revisions.ts';
import type { Doc, DocLeaves, RevisionRef } from '../protocol/types.ts';
import { getString } from '../util/guards.ts';
import { Driver } from './driver.ts';
import { EventStream } from './events.ts';
import { PlainLoop } from './plain-loop.ts';
import type { SideTransfers, Transfer, TransferContext, TransferOptions } from './types.ts';

/** Returns the context of a transfer that is no part of a replication. */
export function standaloneContextOf(
  source: Database,
  target: Database,
  settings: Pick<TransferContext, 'stats' | 'log'> & Partial<TransferContext>,
): TransferContext {
  return { options: {}, pluginOptions: {}, events: new EventStream(), ...settings, source, target };
}

/** With the engine, this starts to read at once. */
export function startTransfer(options: TransferOptions): Transfer {
  const { context, task } = options;
  const databases = task === 'fetch' ? [context.source] : [context.source, context.target];
  const sideTransfers: SideTransfers = {
    compare: (documents, signal) => findMissing(context, documents, signal),
    restoreAttachments: (docs, signal) =>
      restoreAttachments(context.target, docs, (doc) => fetchAgain(context, doc, signal)),
  };
  const usesEngine = databases.some(serverOf) && !databases.some(isPlainRemote);
  return usesEngine ? new Driver(options, sideTransfers) : new PlainLoop(options, sideTransfers);
}

/**
 * Returns the leaves that the target lacks.
 *
 * @throws if any document cannot be compared, or the signal aborts.
 */
export async function findMissing(
  context: TransferContext,
  documents: DocLeaves[],
  signal: AbortSignal,
): Promise<RevisionSet> {
  const { target } = context;
  if (!serverOf(target))
    return missingInFeedOrder(
      await target.revsDiff(toRevsDiffRequest(documents), signal),
      documents,
    );
  const missing = new RevisionSet();
  await startTransfer({ ...listOptionsOf(context, documents), task: 'compare', signal }).run({
    compared(_batch, diff) {
      for (const leaf of diff.missing.list()) missing.add(leaf);
    },
  });
  return missing;
}

/**
 * Downloads revisions with their attachments, and passes them to `onDocs` in their order.
 *
 * @throws after the documents before the first that fails. The error then has its `id`.
 */
export function fetchDocuments(
  context: TransferContext,
  revisions: RevisionRef[],
  onDocs: (docs: Doc[]) => Promise<void> | void,
  options: Pick<TransferOptions, 'signal' | 'readsLatest' | 'hints'>,
): Promise<void> {
  const list = listOptionsOf(context, groupRevisions(revisions));
  return startTransfer({ ...list, ...options, task: 'fetch' }).run({
    store: ({ docs }) => onDocs(docs),
  });
}

/** Returns the document that an error is about, unless the cause is its database. */
export function failedIdOf(error: unknown): string | undefined {
  return concernsAllRequests(error) ? undefined : getString(error, 'id');
}

/** Such a transfer is no batch of the replication that needs it, so it emits no events. */
function listOptionsOf(context: TransferContext, documents: DocLeaves[]) {
  return {
    context: { ...context, events: new EventStream() },
    list: documents.map(listedChangeOf),
  };
}

/** Returns `undefined` if the source cannot deliver this revision. */
async function fetchAgain(
  context: TransferContext,
  doc: Doc,
  signal: AbortSignal,
): Promise<Doc | undefined> {
  const copies: Doc[] = [];
  // The target's own data is what is lost.
  const options = { hints: { isTargetEmpty: true }, signal };
  try {
    await fetchDocuments(context, [revisionOf(doc)], (docs) => void copies.push(...docs), options);
  } catch (error) {
    if (failedIdOf(error) === undefined) throw error;
  }
  return copies[0];
}

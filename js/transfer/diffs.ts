// Finds out which leaves of some rows the target lacks: with a diff, or by an assumption that the
// engine has chosen. After a wrong one, the target ignores the revisions that it has.

import { totalStubBytes } from '../databases/common/attachments.ts';
import type { PlannedRequest } from '../databases/couch/planned-request.ts';
import { serverOf } from '../databases/open.ts';
import { missingInFeedOrder } from '../protocol/diff-result.ts';
import {
  attachmentsOf,
  isReplicable,
  leavesOfAll,
  toRevsDiffRequest,
  withLeaves,
} from '../protocol/revisions.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type { Change, Doc } from '../protocol/types.ts';
import { utf8Length } from '../util/json.ts';
import type { Host } from './host.ts';
import type { Row } from './rows.ts';

export async function compareRows(request: PlannedRequest<Row>, host: Host): Promise<void> {
  const { target, stats } = host.context;
  await host.options.writtenAhead;
  const changes = request.items.filter((row) => !row.isSuperseded).map(({ change }) => change);
  const body = toRevsDiffRequest(changes);
  const startedAt = performance.now();
  const diff = await (serverOf(target)?.revsDiff(body, request.signal, request) ??
    target.revsDiff(body, request.signal));
  stats.recordWait('diff', startedAt);
  const missing = missingInFeedOrder(diff, changes);
  assignMissing(request, (row) => (row.isSuperseded ? [] : missing.revisionsOf(row.change.id)));
}

/** Takes all documents for missing but those that the target may have got by now. */
export async function assumeAbsent(request: PlannedRequest<Row>, host: Host): Promise<void> {
  const { hints, writtenAhead } = host.options;
  const written = await writtenAhead;
  const mayAssume = maySkipDiff(request.items, host);
  assignMissing(request, ({ change }) => {
    const mayExist = hints?.targetIds?.has(change.id) || written?.hasDocument(change.id);
    return mayAssume && !mayExist ? change.leaves : undefined;
  });
}

/** Takes the rows for missing if they are a few kB of edits at the end of a local feed. */
export async function assumeEdits(request: PlannedRequest<Row>, host: Host): Promise<void> {
  const rows = request.items;
  const changes = rows.map(({ change }) => change);
  const areNew =
    maySkipDiff(rows, host) && (await areNewEdits(changes, request.plan.maxUploadBytes ?? 0, host));
  // The feed of the `indexeddb` adapter may repeat these rows before their upload is recorded.
  if (areNew) host.comparesUpToSeq = Math.max(...changes.map(({ seq }) => seqNumber(seq)));
  for (const row of rows) row.isAssumed = areNew;
  assignMissing(request, ({ change }) => (areNew ? change.leaves : undefined));
}

/** @param missingOf - Returns `undefined` for a row that has to be compared. */
function assignMissing(
  request: PlannedRequest<Row>,
  missingOf: (row: Row) => Row['missing'],
): void {
  const rows = request.items;
  for (const row of rows) row.missing = isReplicable(row.change) ? missingOf(row) : [];
  // A batch may have two rows of a document. Its leaves then travel with the first, even if that is
  // skipped.
  for (const row of rows.filter(({ previous }) => previous && rows.includes(previous)).reverse()) {
    const { previous, missing = [] } = row;
    if (!previous?.missing || previous.isSuperseded || missing.length === 0) continue;
    const others = previous.missing.filter(({ rev }) => !missing.some((leaf) => leaf.rev === rev));
    previous.missing = [...others, ...missing];
    previous.change = withLeaves(previous.change, previous.missing);
    row.missing = [];
    row.isMerged = true;
  }
  request.report(rows, ({ missing }) => {
    if (!missing) return 'omitted';
    return missing.length > 0 ? 'lacking' : 'done';
  });
}

/** The app's own `revsDiff` may exclude documents, so it has to see every change. */
function maySkipDiff(rows: Row[], { context, comparesUpToSeq }: Host): boolean {
  const mayBeSent =
    comparesUpToSeq > 0 && rows.some(({ change }) => seqNumber(change.seq) <= comparesUpToSeq);
  return !mayBeSent && context.target.isUnmodified('revsDiff');
}

/** Whether the server most likely has none of these revisions, and their upload is small. */
async function areNewEdits(
  changes: Change[],
  maxBytes: number,
  { context, options }: Host,
): Promise<boolean> {
  const { source, events } = context;
  const pulls = options.hints?.pulls;
  const leaves = leavesOfAll(changes);
  const last = changes[changes.length - 1];
  const hasConflicts = leaves.length > changes.length;
  if (!pulls || !last || hasConflicts || seqNumber(last.seq) < (await source.updateSeq()))
    return false;
  let byteCount = 0;
  for (const leaf of leaves) {
    const doc = await source.readUntransformed?.(leaf);
    byteCount += doc ? uploadBytesOf(doc) : Infinity;
    if (byteCount > maxBytes) return false;
  }
  if (leaves.some((leaf) => pulls.has(leaf))) return false;
  const doubtful: Change[] = [];
  await events.emit({ type: 'assuming', changes, doubtful });
  return doubtful.length === 0;
}

/** Includes the data of the stubs, in base64. */
function uploadBytesOf(doc: Doc): number {
  return utf8Length(JSON.stringify(doc)) + (totalStubBytes(attachmentsOf(doc)) * 4) / 3;
}

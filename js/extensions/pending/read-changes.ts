// Reads the local changes feed completely, even while the app keeps writing.
//
// An edit moves a document to the end of the feed, so a reader that stops at a fixed sequence
// misses it. The LevelDB adapters also omit a document that is edited while a page is being read.
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { createFilteredQuery } from '../../databases/pouch/page-query.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import { hashRevision, toChange } from '../../protocol/revisions.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { Change, RevisionRef } from '../../protocol/types.ts';

/** The number of rows per read. It bounds memory use, however large the database is. */
const PAGE_ROWS = 1_000;

/**
 * The number of passes over the feed before falling back to `allDocs`. If documents are edited
 * during every pass, the app is editing them continuously.
 */
const MAX_PASSES = 5;

type Visitor<Row> = (rows: Row[]) => void | Promise<void>;

/**
 * Visits, at least once, every document that had changed after `since` when the call began. A
 * document that is edited continuously is visited regardless of the filter, with the sequence
 * `Infinity`.
 */
export async function readAllChanges(
  local: LocalDatabase,
  options: ReplicateOptions,
  since: number,
  visit: Visitor<Change>,
): Promise<void> {
  let position = since;
  const readPass = async () => {
    const from = position;
    position = await local.updateSeq();
    // The `update_seq` of the `indexeddb` adapter does not include what other tabs have written.
    const to = local.hasPerTabSequences ? Infinity : position;
    await readRange(local, options, { from, to }, visit);
  };

  for (let pass = 1; pass <= MAX_PASSES; pass++) {
    const from = position;
    await readPass();
    if ((await local.updateSeq()) === position) return;
    if (pass > 1 && (await hasEverySeq(local, options, from, position))) return;
  }

  // `allDocs` never omits a document that exists. Comparing its results from before and after a
  // pass finds the documents that were edited during the pass.
  const hashesBefore = new Set<number>();
  await readWinners(local, (winners) => {
    for (const winner of winners) hashesBefore.add(hashRevision(winner));
  });
  await readPass();
  await readWinners(local, (winners) => {
    const moved = winners.filter((winner) => !hashesBefore.has(hashRevision(winner)));
    return visit(moved.map(({ id, rev }) => toChange({ id, changes: [{ rev }], seq: Infinity })));
  });
  // Deletions and new conflicts do not show in that comparison.
  await readPass();
}

/** Returns the latest sequence, unless another tab may still write at earlier ones. */
export async function findStableSeq(local: LocalDatabase): Promise<number | undefined> {
  const seq = await local.stableSeq(await local.updateSeq());
  return seq === undefined ? undefined : seqNumber(seq);
}

/** Reads the feed in pages, at least up to `to`. */
async function readRange(
  local: LocalDatabase,
  options: ReplicateOptions,
  { from, to }: { from: number; to: number },
  visit: Visitor<Change>,
): Promise<void> {
  const pageQuery = createFilteredQuery(local, options);
  let since = from;
  do {
    const { changes, rowCount, lastSeq } = await pageQuery.read(since, PAGE_ROWS);
    await visit(changes.map(toChange));
    if (rowCount < PAGE_ROWS) return;
    since = seqNumber(lastSeq);
  } while (since < to);
}

/** Whether no document has moved out of this part of the feed. */
async function hasEverySeq(
  local: LocalDatabase,
  { batch_size }: ReplicateOptions,
  from: number,
  to: number,
): Promise<boolean> {
  let count = 0;
  await readRange(local, { batch_size }, { from, to }, (changes) => {
    count += changes.filter(({ seq }) => seqNumber(seq) <= to).length;
  });
  return count === to - from;
}

/** Reads the winning revisions of all documents, in pages that overlap by one row. */
async function readWinners(local: LocalDatabase, visit: Visitor<RevisionRef>): Promise<void> {
  let start: { startkey?: string } = {};
  while (true) {
    const { rows } = await local.call(() => local.pouch.allDocs({ ...start, limit: PAGE_ROWS }));
    await visit(rows.map(({ id, value }) => ({ id, rev: value.rev })));
    if (rows.length < PAGE_ROWS) return;
    start = { startkey: rows[rows.length - 1]?.id };
  }
}

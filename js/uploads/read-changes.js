// Reads the local changes feed completely while the app keeps writing.
//
// An edit moves a document to the end of the feed. A reader that stops at a fixed sequence misses it,
// and the LevelDB adapters also omit a document that is edited while a page is being read.
import { changesOptions, filterOf } from '../protocol/changes.js';
import { rowOf } from '../protocol/revisions.js';
import { hashRevision } from './ledger.js';

const PAGE_ROWS = 1_000;
/** If documents move during this many passes in a row, some are being edited continuously. */
const MAX_PASSES = 5;

/**
 * @typedef {import('../database/pouch-database.js').Local} Local
 * @typedef {(rows: any[]) => unknown} Visitor may return a promise
 */

/**
 * Visits every document that had changed after `since` when the call began, at least once. A document
 * that is edited continuously is visited regardless of the filter, with the sequence `Infinity`.
 * @param {Local} local
 * @param {any} options of a replication: its filter
 * @param {number} since
 * @param {Visitor} visit
 */
export async function readChanges(local, options, since, visit) {
  const filter = filterOf(options);
  let position = since;
  const readPass = async () => {
    const from = position;
    position = (await local.info()).update_seq;
    // The `update_seq` of `indexeddb` leaves out what other tabs wrote.
    const to = local.countsAlone ? Infinity : position;
    await readRange(local, changesOptions(options), from, to, (rows) => visit(rows.filter(filter)));
  };
  for (let pass = 1; pass <= MAX_PASSES; pass++) {
    const from = position;
    await readPass();
    if ((await local.info()).update_seq === position) return;
    if (pass > 1 && (await hasEverySeq(local, from, position))) return;
  }

  // `allDocs` never omits a live document. Comparing it before and after a pass finds those that moved.
  const before = new Set();
  await readWinners(local, (winners) =>
    winners.forEach((winner) => before.add(hashRevision(winner))),
  );
  await readPass();
  await readWinners(local, (winners) => {
    const moved = winners.filter((winner) => !before.has(hashRevision(winner)));
    return visit(moved.map((winner) => ({ ...rowOf(winner), seq: Infinity })));
  });
  // Deletions and new conflicts do not show in that comparison.
  await readPass();
}

/**
 * Reads the feed in pages, at least up to `to`.
 * @param {Local} local @param {any} query @param {number} from @param {number} to @param {Visitor} visit
 */
async function readRange(local, query, from, to, visit) {
  let since = from;
  do {
    const { results } = await local.changes({ ...query, since, limit: PAGE_ROWS });
    await visit(results);
    if (results.length < PAGE_ROWS) return;
    since = results[results.length - 1].seq;
  } while (since < to);
}

/** Whether no document has moved out of this part of the feed. @param {Local} local @param {number} from @param {number} to */
async function hasEverySeq(local, from, to) {
  let count = 0;
  await readRange(local, {}, from, to, (rows) => {
    count += rows.filter(({ seq }) => seq <= to).length;
  });
  return count === to - from;
}

/** Reads the winning revisions in pages, which overlap by one row. @param {Local} local @param {Visitor} visit */
async function readWinners(local, visit) {
  for (let start = {}; ;) {
    const { rows } = await local.own('allDocs')({ ...start, limit: PAGE_ROWS });
    await visit(rows.map((/** @type {any} */ { id, value }) => ({ id, rev: value.rev })));
    if (rows.length < PAGE_ROWS) return;
    start = { startkey: rows[rows.length - 1].id };
  }
}

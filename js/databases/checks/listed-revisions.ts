// Looks for revisions in a server's changes feed. For those that were pulled together, this proves
// as much as `_revs_diff` does, but uses the downlink, which is usually several times faster.
import { BUILTIN_BATCH_SIZE } from '../../core/options.js';
import { parseChangesResponse } from '../../protocol/changes.js';
import { RevisionSet } from '../../protocol/revision-set.js';
import { leavesOf } from '../../protocol/revisions.js';
import type { RevisionRef, Seq } from '../../protocol/types.js';
import { throwIfAborted } from '../../util/async.js';
import { FIRST_PAGE_ROWS, MAX_PAGE_ROWS } from '../common/changes-reader.js';
import type { Database } from '../database.js';

const OPERATION = 'Confirming pulled revisions';

/** Limits the rows for each revision. The feed has others too, and mixes shards in any order. */
const MAX_ROWS_PER_REVISION = 2;

/**
 * Returns the revisions that were not found. The server may still have them: they may have been
 * edited, or a request has failed, or one `_revs_diff` is cheaper than a further page.
 *
 * @param since - A sequence up to one page before the first of the revisions.
 * @throws if the signal aborts.
 */
export async function findUnlisted(
  remote: Database,
  revisions: RevisionRef[],
  since: Seq,
  signal: AbortSignal,
): Promise<RevisionRef[]> {
  const unlisted = new RevisionSet(revisions);
  let position = since;
  let rowsLeft = unlisted.size * MAX_ROWS_PER_REVISION;
  while (unlisted.size > BUILTIN_BATCH_SIZE && rowsLeft > 0) {
    throwIfAborted(signal);
    const limit = Math.min(unlisted.size + FIRST_PAGE_ROWS, MAX_PAGE_ROWS);
    // No row needs a sequence. The random part keeps a cache from repeating an earlier response.
    const seqInterval = limit + Math.ceil(Math.random() * 1e9);
    const reading = remote.readFeedPage({ since: position, limit, seqInterval }, OPERATION, signal);
    const body = await reading.catch(remote.log.ignoreFailureOf(OPERATION));
    const page = parseChangesResponse(body);
    if (!page) break;
    for (const leaf of page.results.flatMap(leavesOf)) unlisted.delete(leaf);
    if (page.results.length < limit || page.lastSeq === undefined) break;
    position = page.lastSeq;
    rowsLeft -= limit;
  }
  return unlisted.list();
}

// Lets the first attempt of a push skip the revisions that an earlier call has pulled, as long as
// the server has the checkpoint of that pull. See pull-memory.ts.
//
// That is checked before the first upload, and again between the server's and the local write of
// each checkpoint up to the end of the feed. A later restore loses the push's own checkpoint.
//
// No checkpoint reveals a restore just before it was written, or behind a cache. So the server's
// `update_seq` must not have gone back either, and the newest revision of every shard is looked up: a
// shard that has lost any pulled revision has lost that one too.
import type { Database } from '../routes/choose-route.js';
import { RestartRequiredError } from '../errors.js';
import {
  parseRevisionKey,
  revisionKey,
  toDocLeaves,
  toRevsDiffRequest,
} from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import { selectNewestOfEachShard } from '../protocol/shards.js';
import type { DocLeaves, RevisionRef } from '../protocol/types.js';
import { isArray } from '../util/guards.js';
import { covers, RESPONSE_START, type PullMemory } from './pull-memory.js';

/** Comparing fewer revisions costs no more than the checks do. */
const MIN_REVISIONS = 200;

/** The sample is one request. With a larger one, the push compares everything. */
const MAX_SAMPLE_SIZE = 1_000;

export class EarlierPull {
  readonly #remote: Database;
  readonly #memory: PullMemory;
  readonly #keys: Set<string>;
  /** The revisions that have yet to be looked up. */
  #newest: RevisionRef[];
  #hasSkipped = false;

  constructor(remote: Database, memory: PullMemory) {
    const parsed: unknown = JSON.parse(`[${memory.keys.slice(1)}]`);
    const keys = isArray(parsed) && parsed.length >= MIN_REVISIONS ? parsed.map(String) : [];
    this.#remote = remote;
    this.#memory = { ...memory, keys: '' };
    this.#newest = splitByResponse(keys).flatMap(selectNewestOfEachShard);
    this.#keys = new Set(this.#newest.length <= MAX_SAMPLE_SIZE ? keys : []);
  }

  /** Whether all leaves of a local change were pulled. If so, the caller is taken to skip it. */
  skips({ leaves }: DocLeaves): boolean {
    if (this.#keys.size === 0) return false;
    const wasPulled = leaves.every((leaf) => this.#keys.has(revisionKey(leaf)));
    this.#hasSkipped ||= wasPulled;
    return wasPulled;
  }

  /**
   * Returns whether the skips so far are valid. If not, no further change is skipped. Call this
   * before the first upload, which would raise `update_seq`. Never rejects.
   */
  async validate(): Promise<boolean> {
    if (this.#keys.size === 0) return true;
    const isValid = await this.#hasCheckpointAnd(async () => {
      const info = await this.#remote.optionalInfo();
      if (!info || !this.#remote.canSample) return false;
      return seqNumber(info.update_seq) >= this.#memory.updateSeq;
    });
    if (!isValid) this.end();
    return isValid;
  }

  /**
   * Call this after the server has stored a checkpoint of the push, and before the local database
   * does. Only then are IDs sent, because the URL might have led to another user's database.
   *
   * @throws {RestartRequiredError} if the server may lack a revision that was skipped.
   */
  async confirmSkips(): Promise<void> {
    if (!this.#hasSkipped) return;
    const isValid = await this.#hasCheckpointAnd(async () => {
      const rows = this.#newest.map(toDocLeaves);
      this.#newest = [];
      if (rows.length === 0) return true;
      const diff = await this.#remote.revsDiff(toRevsDiffRequest(rows));
      return Object.keys(diff).length === 0;
    });
    if (!isValid) throw new RestartRequiredError('The server may have lost pulled revisions');
  }

  /** Frees the memory. Call this once all skips are confirmed or discarded. */
  end(): void {
    this.#keys.clear();
    this.#hasSkipped = false;
  }

  /** A request that fails counts as a failed check. */
  async #hasCheckpointAnd(check: () => Promise<boolean>): Promise<boolean> {
    const remote = this.#remote;
    try {
      const reading = remote.getCheckpoint(this.#memory.checkpointId);
      // On the plain route, nothing would retry a request that a proxy rejects as parallel.
      if (!remote.server) await reading;
      const [stored, hasPassed] = await Promise.all([reading, check()]);
      return hasPassed && covers(stored, this.#memory);
    } catch (error) {
      remote.log.debug('Checking an earlier pull failed', error);
      return false;
    }
  }
}

function splitByResponse(keys: string[]): RevisionRef[][] {
  const responses: RevisionRef[][] = [[]];
  for (const key of keys) {
    if (key === RESPONSE_START) responses.push([]);
    else responses[responses.length - 1]?.push(parseRevisionKey(key));
  }
  return responses;
}

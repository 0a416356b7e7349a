// Keeps the revisions of a pull for the next push between the same databases, which treats them as
// echoes. Nothing is stored: without this memory, a push compares them before later edits.
import { type PulledPage, PulledRevisions } from '../pending/pulled-revisions.js';
import type { RemoteState } from '../pending/remote-state.js';
import { type CheckpointDoc, findSharedEntry, isEarlier } from '../protocol/checkpoint.js';
import type { RevisionRef } from '../protocol/types.js';
import { canonicalUrl } from '../util/url.js';
import { waitForFinalCheckpoint } from './checkpoints/checkpointer.js';

/** Comparing fewer revisions at once costs no more than postponing them does. */
const MIN_REVISIONS = 200;

/** The limit for all databases together. It takes about 6 MB. */
const MAX_REVISIONS = 120_000;

/** A process may pull into any number of databases, and never push. */
const MAX_MEMORIES = 50;

/** What has been pulled since the last push. */
export interface PullMemory {
  /** The replication ID of the latest pull. */
  checkpointId: string;
  revisions: PulledRevisions;
}

/** Adds the revisions that a pull is about to download. */
export type PullRecorder = (downloads: RevisionRef[], page: PulledPage) => void;

/** One for each pair of databases, least recently updated first. */
const memories = new Map<string, PullMemory>();

/** Identifies two databases across their instances. A recreated local database has another ID. */
export async function pairKeyOf({ local, remote }: RemoteState): Promise<string> {
  return `${await local.id()} ${canonicalUrl(remote.pouch)}`;
}

export function createPullRecorder(pairKey: string, checkpointId: string): PullRecorder {
  return (downloads, page) => {
    if (downloads.length === 0) return;
    const revisions = memories.get(pairKey)?.revisions ?? new PulledRevisions();
    revisions.add(downloads.slice(0, MAX_REVISIONS - revisions.size), page);
    memories.delete(pairKey);
    memories.set(pairKey, { checkpointId, revisions });
    forgetOldest();
  };
}

/** Forgets the memory of two databases, and returns it if it is worth using. */
export function takeMemory(pairKey: string): PullMemory | undefined {
  const memory = memories.get(pairKey);
  memories.delete(pairKey);
  return memory && memory.revisions.size >= MIN_REVISIONS ? memory : undefined;
}

/**
 * Whether the server still has the pull's checkpoint. If not, it has probably lost revisions, which
 * should be uploaded before the edits that may depend on them. False if a read fails.
 */
export async function hasPullCheckpoint(
  { local, remote }: RemoteState,
  { checkpointId }: PullMemory,
): Promise<boolean> {
  try {
    await waitForFinalCheckpoint(checkpointId);
    const localDoc: CheckpointDoc = await local.getCheckpoint(checkpointId);
    const sharedEntry = findSharedEntry(await remote.getCheckpoint(checkpointId), localDoc);
    return sharedEntry !== undefined && !isEarlier(sharedEntry, localDoc);
  } catch (error) {
    remote.log.debug('Checking an earlier pull failed', error);
    return false;
  }
}

function forgetOldest(): void {
  let revisionCount = 0;
  for (const [index, [key, { revisions }]] of Array.from(memories).reverse().entries()) {
    revisionCount += revisions.size;
    if (index >= MAX_MEMORIES || revisionCount > MAX_REVISIONS) memories.delete(key);
  }
}

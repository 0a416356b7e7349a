// Stores the progress and the time of the last sync, so that they survive a restart of the app.
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { readLocalDoc, upsertLocalDoc } from '../../databases/local/plugin-docs.ts';
import type { NewDoc } from '../../protocol/types.ts';
import { getNumber, isArray } from '../../util/guards.ts';

const DOC_ID = '_local/fast-sync-status';

/** Bounds the size of the document. The entry of the least recently used replication is dropped. */
const MAX_ENTRIES = 20;

export interface SavedStatus {
  /** From 0 to 1. */
  done: number | undefined;
  /** In milliseconds since the epoch. */
  lastSync: number | undefined;
}

/** @param key - Identifies the replication. */
export async function loadStatus(local: LocalDatabase, key: number): Promise<SavedStatus> {
  const doc = await readLocalDoc(local, DOC_ID);
  const entry = entriesOf(doc).find((candidate) => getNumber(candidate, 'key') === key);
  return { done: getNumber(entry, 'done'), lastSync: getNumber(entry, 'lastSync') };
}

export async function saveStatus(
  local: LocalDatabase,
  key: number,
  status: SavedStatus,
): Promise<void> {
  await upsertLocalDoc(local, DOC_ID, (doc) => {
    const otherEntries = entriesOf(doc).filter((entry) => getNumber(entry, 'key') !== key);
    return { entries: [{ key, ...status }, ...otherEntries].slice(0, MAX_ENTRIES) };
  });
}

function entriesOf({ entries }: NewDoc): unknown[] {
  return isArray(entries) ? entries : [];
}

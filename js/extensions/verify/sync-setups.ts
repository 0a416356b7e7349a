// Remembers how the app replicates with each server, so that a repair can be held to the same rules.
//
// The replications of one PouchDB instance add up. The first one of a new instance replaces what is
// stored for its direction, because a new version of the app may sync in another way.
import type { LocalDatabase } from '../../databases/local/local-database.js';
import { readLocalDoc, upsertLocalDoc } from '../../databases/local/plugin-docs.js';
import type { PouchInstance, ReplicateOptions } from '../../pouchdb-internals/members.js';
import { scopeOf, UNFILTERED_SCOPE } from '../../protocol/scope.js';
import { getProperty, isArrayOf, isString } from '../../util/guards.js';

/** Bounds the stored document if an app uses many filters. The oldest is dropped. */
const MAX_FILTERS = 20;

export type Direction = 'push' | 'pull';

/** What a repair in one direction has to match. Its field names are stored. */
export interface SyncSetup {
  /** From {@link filterOf}. Empty if no replication had a filter. */
  filters: string[];
  /** From `findAppCode`. */
  appCode: string[];
}

/** A replication between a local database and a server. */
export interface ServerReplication {
  db: PouchInstance;
  /** The canonical URL of the remote database. */
  url: string;
  direction: Direction;
  options: ReplicateOptions;
  appCode: string[];
  /** Whether it is one direction of a `sync`. */
  isSync: boolean;
}

interface SetupInUse {
  setup: SyncSetup;
  /** So far, the app has only transferred single documents. */
  isErrand: boolean;
  /** Set once this setup is being stored, and until that fails. */
  storing?: Promise<void>;
}

/** By the ID of their stored document. */
const setupsByInstance = new WeakMap<PouchInstance, Map<string, SetupInUse>>();

/** Identifies the documents that a replication selects, whichever of their leaves it transfers. */
export function filterOf(options: ReplicateOptions): string {
  return scopeOf({ ...options, style: undefined });
}

/** Adds a replication to the setup of its database. {@link storeSetup} makes that last. */
export function rememberSetup(replication: ServerReplication): void {
  const { db, url, direction, options, isSync } = replication;
  const setups = setupsByInstance.get(db) ?? new Map<string, SetupInUse>();
  setupsByInstance.set(db, setups);
  const known = setups.get(docIdOf(url, direction));
  // An app that also transfers a few named documents on demand has not changed its sync.
  const isErrand = Boolean(options.doc_ids) && !options.live && !isSync;
  const earlier = known?.isErrand ? undefined : known?.setup;
  if (earlier && isErrand) return;

  const filters = new Set([...(earlier?.filters ?? []), filterOf(options)]);
  filters.delete(UNFILTERED_SCOPE);
  const appCode = new Set([...(earlier?.appCode ?? []), ...replication.appCode]);
  const setup = { filters: Array.from(filters).slice(-MAX_FILTERS), appCode: Array.from(appCode) };
  if (known && isSameSetup(known.setup, setup)) known.isErrand = isErrand;
  else setups.set(docIdOf(url, direction), { setup, isErrand });
}

/** Stores the remembered setup, unless that has been done. Never rejects. */
export async function storeSetup(
  local: LocalDatabase,
  url: string,
  direction: Direction,
): Promise<void> {
  const docId = docIdOf(url, direction);
  const setups = setupsByInstance.get(local.pouch);
  const known = setups?.get(docId);
  if (!known) return;
  known.storing ??= upsertLocalDoc(local, docId, (doc) => {
    // Another replication may have started meanwhile.
    const { setup } = setups?.get(docId) ?? known;
    return isSameSetup(parseSetup(doc), setup) ? undefined : setup;
  }).catch((error: unknown) => {
    known.storing = undefined;
    local.log.debug("Storing the sync's setup failed", error);
  });
  await known.storing;
}

/** Returns the setup of this instance and the stored one, which another tab may have written. */
export async function loadSetups(
  local: LocalDatabase,
  url: string,
  direction: Direction,
): Promise<SyncSetup[]> {
  const docId = docIdOf(url, direction);
  await storeSetup(local, url, direction);
  const stored = parseSetup(await readLocalDoc(local, docId));
  const remembered = setupsByInstance.get(local.pouch)?.get(docId)?.setup;
  return [remembered, stored].filter((setup) => setup !== undefined);
}

function docIdOf(url: string, direction: Direction): string {
  return `_local/fast-sync-setup/${encodeURIComponent(url)}/${direction}`;
}

function parseSetup(doc: unknown): SyncSetup | undefined {
  const filters = getProperty(doc, 'filters');
  const appCode = getProperty(doc, 'appCode');
  const isValid = isArrayOf(filters, isString) && isArrayOf(appCode, isString);
  return isValid ? { filters, appCode } : undefined;
}

function isSameSetup(a: SyncSetup | undefined, b: SyncSetup): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

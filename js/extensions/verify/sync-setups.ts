// Remembers how the app replicates with each server, so that a repair can be held to the same rules.
//
// The replications of one PouchDB instance add up. The first one of a new instance replaces what is
// stored for its direction, because a new version of the app may sync in another way.
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { readLocalDoc, upsertLocalDoc } from '../../databases/local/plugin-docs.ts';
import {
  type DatabaseArgument,
  type DatabaseOptions,
  isPouchInstance,
  type PouchInstance,
  type ReplicateOptions,
} from '../../pouchdb-internals/members.ts';
import { scopeOf, UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import { getProperty, isArrayOf, isString } from '../../util/guards.ts';
import { canonicalUrl, isUrl } from '../../util/url.ts';
import { findAppCode } from './app-code.ts';

/** Bounds the stored document if an app uses many filters. The oldest is dropped. */
const MAX_FILTERS = 20;

export type Direction = 'push' | 'pull';

/** What a repair in one direction has to match. Its field names are stored. */
export interface SyncSetup {
  /** From {@link filterOf}. Empty if the latest replication had none. */
  filters: string[];
  /** From `findAppCode`. */
  appCode: string[];
}

/** One direction of a call of `replicate()` or `sync()`. */
export interface StartedReplication {
  source: DatabaseArgument;
  target: DatabaseArgument;
  options: ReplicateOptions;
  isSync: boolean;
  /** The options with which PouchDB opens a URL. */
  openOptions?: DatabaseOptions;
  transparentFetch?: boolean | undefined;
  /** It has been remembered before, so only the app's code may have changed. */
  isRunning?: boolean;
}

/** What a setup belongs to. */
export interface SetupKey {
  db: PouchInstance;
  /** The canonical URL of the remote database. */
  url: string;
  direction: Direction;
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

/**
 * Adds a replication to the setup of its local database. {@link storeSetup} makes that last.
 *
 * @returns `undefined` unless it connects a local database with a server.
 */
export function rememberSetup(replication: StartedReplication): SetupKey | undefined {
  const { source, target, openOptions } = replication;
  const isPush = isPouchInstance(source) && !source._remote;
  const [db, remote] = isPush ? [source, target] : [target, source];
  if (!isPouchInstance(db) || db._remote) return undefined;
  const urlOptions = { ...db.constructor.__defaults, ...openOptions };
  const isRemote = isString(remote) ? isUrl(remote, urlOptions) : getProperty(remote, '_remote');
  if (!isRemote) return undefined;
  const key = {
    db,
    url: canonicalUrl(remote, urlOptions),
    direction: isPush ? 'push' : 'pull',
  } as const;
  const remoteCode = isString(remote) ? { fetch: urlOptions.fetch } : remote;
  addToSetup(key, replication, findAppCode(db, remoteCode, replication));
  return key;
}

function addToSetup(
  { db, url, direction }: SetupKey,
  { options, isSync, isRunning }: StartedReplication,
  usedCode: string[],
): void {
  const setups = setupsByInstance.get(db) ?? new Map<string, SetupInUse>();
  setupsByInstance.set(db, setups);
  const known = setups.get(docIdOf(url, direction));
  // An app that also transfers a few named documents on demand has not changed its sync.
  const isErrand = Boolean(options.doc_ids) && !options.live && !isSync;
  const earlier = known?.isErrand ? undefined : known?.setup;
  if (earlier && isErrand) return;

  const filters = new Set(earlier?.filters);
  if (!earlier || !isRunning) filters.add(filterOf(options));
  // The app now transfers whatever its earlier filters have left out.
  if (filters.has(UNFILTERED_SCOPE)) filters.clear();
  const appCode = new Set([...(earlier?.appCode ?? []), ...usedCode]);
  const setup = { filters: Array.from(filters).slice(-MAX_FILTERS), appCode: Array.from(appCode) };
  if (known && isSameSetup(known.setup, setup)) known.isErrand = isErrand;
  else setups.set(docIdOf(url, direction), { setup, isErrand });
}

/** Stores the remembered setup, unless that has been done. Never rejects. */
export async function storeSetup(
  local: LocalDatabase,
  { url, direction }: Omit<SetupKey, 'db'>,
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
  await storeSetup(local, { url, direction });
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

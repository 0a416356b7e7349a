// Stores the IDs of the remote databases that a local database has reached. PouchDB derives such an
// ID from the server's UUID, which takes a request. With the cache, checkpoints and other documents
// that are named after the ID can be found offline.
import type { DatabaseArgument, PouchInstance } from '../../pouchdb-internals/members.ts';
import { getProperty, getString, isRecord } from '../../util/guards.ts';
import { canonicalUrl } from '../../util/url.ts';
import type { LocalDatabase } from './local-database.ts';
import { readLocalDoc, upsertLocalDoc } from './plugin-docs.ts';

const DOC_ID = '_local/fast-sync-servers';

export interface CachedServer {
  /** What `id()` of the remote database returned. */
  id: string;
  /** Whether the server is CouchDB. */
  isCouch: boolean;
  /** Whether the requests had a password. If the app's `fetch` adds it, nothing else shows that in time. */
  usesPassword: boolean;
}

/** With the app's own `fetch`, two instances can have the same URL but reach different servers. */
const serversByInstance = new WeakMap<PouchInstance, CachedServer>();

/** Returns `undefined` if `local` has never reached the remote database. */
export async function loadCachedServer(
  local: LocalDatabase,
  remote: DatabaseArgument,
): Promise<CachedServer | undefined> {
  const stored = await readStoredServer(local, remote);
  if (!stored || typeof remote === 'string') return stored;
  return serversByInstance.get(remote) ?? stored;
}

/** Updates the cache, and returns the ID that it now holds. */
export async function cacheServer(
  local: LocalDatabase,
  remote: DatabaseArgument,
  server: CachedServer,
): Promise<string> {
  const stored = await readStoredServer(local, remote);
  // If `GET /` fails, PouchDB uses the URL as the ID. That must not replace the real ID.
  if (stored && server.id.includes('://')) return stored.id;
  if (typeof remote !== 'string') serversByInstance.set(remote, server);
  if (stored?.id !== server.id || stored.usesPassword !== server.usesPassword) {
    await upsertLocalDoc(local, DOC_ID, ({ servers }) => ({
      servers: { ...(isRecord(servers) ? servers : {}), [canonicalUrl(remote)]: server },
    }));
  }
  return server.id;
}

async function readStoredServer(
  local: LocalDatabase,
  remote: DatabaseArgument,
): Promise<CachedServer | undefined> {
  const { servers } = await readLocalDoc(local, DOC_ID);
  const entry = getProperty(servers, canonicalUrl(remote));
  const id = getString(entry, 'id');
  const isCouch = Boolean(getProperty(entry, 'isCouch'));
  const usesPassword = Boolean(getProperty(entry, 'usesPassword'));
  return id ? { id, isCouch, usesPassword } : undefined;
}

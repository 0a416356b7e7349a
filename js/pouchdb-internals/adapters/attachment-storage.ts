// How PouchDB's local adapters (7.3 to 9.0) store attachment data, and where they lose it.
//
// - `idb` does not store data again that it has. If it compacts one revision of a document, it can
//   delete data that a later one in the same call refers to.
// - `indexeddb` only records references for the winning revision, so a compaction can delete the
//   data of another leaf. It then rejects every write after which that leaf would win.
// - Both IndexedDB adapters throw in an event handler if they cannot find the data, so that
//   `getAttachment` never settles.
import { type BinaryData, byteLengthOf, encodeBase64 } from '../../platform/binary.ts';
import { attachmentsOf } from '../../protocol/revisions.ts';
import type { Attachment, Doc, WholeDocument } from '../../protocol/types.ts';
import { getProperty, isRecord } from '../../util/guards.ts';
import type { PouchInstance } from '../members.ts';
import { openExisting, promisifyRequest, usesIndexedDb } from './indexed-db.ts';
import { compactsOnWrite } from './level-changes.ts';

/** The object store of `idb` that holds attachment data by digest. */
const IDB_ATTACHMENT_STORE = 'attach-store';

/** The object store of `indexeddb` that holds a {@link DocRecord} for each ID. */
const INDEXEDDB_DOC_STORE = 'docs';

/** The object store of `indexeddb` that holds its settings, under the same key. */
const INDEXEDDB_META_STORE = 'meta';

interface DocRecord {
  revs: Record<string, { data: Pick<Doc, '_attachments'> }>;
  /** By digest. */
  attachments: Record<string, Attachment & { revs: Record<string, boolean> }>;
}

/**
 * Divides revisions into consecutive groups, each of which can be written with one call. A document
 * is only divided if `idb` would otherwise lose data, because several of its leaves have attachments.
 */
export function splitIntoSafeWrites(db: PouchInstance, documents: WholeDocument[]): Doc[][] {
  if (db.adapter !== 'idb' || !compactsOnWrite(db)) return [documents.flat()];
  let group: Doc[] = [];
  const groups = [group];
  for (const leaves of documents) {
    const withAttachments = leaves.filter((doc) => doc._attachments);
    group.push(...withAttachments.slice(0, 1));
    for (const doc of withAttachments.slice(1)) {
      group = [doc];
      groups.push(group);
    }
    group.push(...leaves.filter((doc) => !doc._attachments));
  }
  return groups;
}

/** Returns the attachments of stored revisions for which `getAttachment` would never settle. */
export async function findUnreadableAttachments(
  db: PouchInstance,
  docs: Doc[],
): Promise<Attachment[]> {
  if (!usesIndexedDb(db) || docs.length === 0) return [];
  return db.adapter === 'idb'
    ? readAll(db, IDB_ATTACHMENT_STORE, docs, findUnreadableInIdb)
    : readAll(db, INDEXEDDB_DOC_STORE, docs, findUnreadableInIndexeddb);
}

async function findUnreadableInIdb(store: IDBObjectStore, doc: Doc): Promise<Attachment[]> {
  const attachments = attachmentsOf(doc).map(([, attachment]) => attachment);
  const counts = await Promise.all(
    attachments.map(async ({ digest }) => digest && promisifyRequest(store.count(digest))),
  );
  return attachments.filter((_, index) => counts[index] === 0);
}

async function findUnreadableInIndexeddb(store: IDBObjectStore, doc: Doc): Promise<Attachment[]> {
  const record = await readRecord(store, doc._id);
  const attachments = attachmentsOf(doc).map(([, attachment]) => attachment);
  return record ? attachments.filter((attachment) => lacksData(record, attachment)) : [];
}

/**
 * Returns the revisions of some documents whose attachment data `indexeddb` has lost. They have no
 * body, and only the stubs of those attachments. For other adapters, the result is empty.
 */
export async function findLostAttachments(db: PouchInstance, ids: string[]): Promise<Doc[]> {
  if (db.adapter !== 'indexeddb') return [];
  return readAll(db, INDEXEDDB_DOC_STORE, ids, async (store, id) => {
    const record = await readRecord(store, id);
    if (!record) return [];
    return Object.entries(record.revs).flatMap(([rev, { data }]) => {
      // A revision that has never won holds its data itself, and has no stubs.
      const lost = Object.entries(data._attachments ?? {}).filter(
        ([, attachment]) => attachment.stub && lacksData(record, attachment),
      );
      return lost.length > 0
        ? [{ _id: id, _rev: rev, _attachments: Object.fromEntries(lost) }]
        : [];
    });
  });
}

/**
 * Puts lost data back into the `indexeddb` adapter's record of a document. No method of PouchDB can
 * do that, because it ignores a revision that it already has.
 *
 * @param digest - The digest of `data`. Nothing changes unless a revision lacks that data.
 * @returns Whether the data was restored.
 */
export async function restoreAttachment(
  db: PouchInstance,
  id: string,
  { data, digest }: { data: BinaryData; digest: string },
): Promise<boolean> {
  const storedData = (await storesBase64(db)) ? await encodeBase64(data) : data;
  const restored = await withStore(db, INDEXEDDB_DOC_STORE, 'readwrite', async (store) => {
    const record = await readRecord(store, id);
    if (!record || !lacksData(record, { digest })) return false;
    const references = findReferences(record, digest);
    if (references.length === 0) return false;
    const revs = Object.fromEntries(references.map((rev) => [rev, true]));
    record.attachments[digest] = { data: storedData, digest, length: byteLengthOf(data), revs };
    await promisifyRequest(store.put(record));
    return true;
  });
  return restored ?? false;
}

/** Since PouchDB 9, the adapter does that if IndexedDB rejects a `Blob`, as WebKit can. */
async function storesBase64(db: PouchInstance): Promise<boolean> {
  const meta = await withStore(db, INDEXEDDB_META_STORE, 'readonly', (store) =>
    promisifyRequest<unknown>(store.get(INDEXEDDB_META_STORE)),
  );
  return getProperty(meta, 'idb_attachment_format') === 'base64';
}

/** Returns the revisions that have an attachment with the digest. */
function findReferences(record: DocRecord, digest: string): string[] {
  return Object.entries(record.revs)
    .filter(([, { data }]) =>
      Object.values(data._attachments ?? {}).some((stub) => stub.digest === digest),
    )
    .map(([rev]) => rev);
}

function lacksData(record: DocRecord, { digest }: Attachment): boolean {
  return digest !== undefined && !(digest in record.attachments);
}

async function readRecord(store: IDBObjectStore, id: string): Promise<DocRecord | undefined> {
  const record = await promisifyRequest<unknown>(store.get(id));
  return isDocRecord(record) ? record : undefined;
}

function isDocRecord(value: unknown): value is DocRecord {
  return isRecord(getProperty(value, 'revs')) && isRecord(getProperty(value, 'attachments'));
}

/** Calls `read` for all items in one transaction, and joins the results. */
async function readAll<Item, Result>(
  db: PouchInstance,
  storeName: string,
  items: Item[],
  read: (store: IDBObjectStore, item: Item) => Promise<Result[]>,
): Promise<Result[]> {
  const results = await withStore(db, storeName, 'readonly', (store) =>
    Promise.all(items.map((item) => read(store, item))),
  );
  return results?.flat() ?? [];
}

/** Runs `task` in a transaction. Returns `undefined` if the database does not exist. */
async function withStore<T>(
  db: PouchInstance,
  storeName: string,
  mode: IDBTransactionMode,
  task: (store: IDBObjectStore) => Promise<T>,
): Promise<T | undefined> {
  const connection = await openExisting(db);
  if (!connection) return undefined;
  try {
    return await task(connection.transaction(storeName, mode).objectStore(storeName));
  } finally {
    connection.close();
  }
}

// Reads the responses to `GET /` and `GET /db`.
import { getNumber, getProperty, getString } from '../util/guards.ts';
import { isSeq, seqNumber } from './sequences.ts';
import type { DatabaseInfo } from './types.ts';

/** What a server reports about itself at `GET /`. */
export interface ServerInfo {
  uuid: string | undefined;
  isCouchDB: boolean;
}

export function parseServerInfo(body: unknown): ServerInfo {
  // Couchbase Sync Gateway sends CouchDB's welcome message too.
  const isSyncGateway = /sync gateway/i.test(JSON.stringify(body));
  return {
    uuid: getString(body, 'uuid'),
    isCouchDB: getString(body, 'couchdb') === 'Welcome' && !isSyncGateway,
  };
}

export function parseDatabaseInfo(body: unknown): DatabaseInfo {
  const updateSeq = getProperty(body, 'update_seq');
  const purgeSeq = getProperty(body, 'purge_seq');
  return {
    db_name: getString(body, 'db_name'),
    update_seq: isSeq(updateSeq) ? updateSeq : undefined,
    purge_seq: isSeq(purgeSeq) ? purgeSeq : undefined,
    doc_count: getNumber(body, 'doc_count'),
    doc_del_count: getNumber(body, 'doc_del_count'),
    sizes: { external: getNumber(getProperty(body, 'sizes'), 'external') },
    cluster: {
      q: getNumber(getProperty(body, 'cluster'), 'q'),
      n: getNumber(getProperty(body, 'cluster'), 'n'),
    },
  };
}

/** Returns a number that grows with each purge, or 0 if the server does not report one. */
export function purgeCountOf(info: DatabaseInfo): number {
  return seqNumber(info.purge_seq) || 0;
}

/** Whether nothing was ever written to the database. */
export function isEmptyDatabase(info: DatabaseInfo): boolean {
  return seqNumber(info.update_seq) === 0 && info.doc_count === 0 && !info.doc_del_count;
}

/** Returns the average size of a document in bytes, or `undefined` if it is not reported. */
export function averageDocBytes(info: DatabaseInfo): number | undefined {
  const totalBytes = info.sizes?.external ?? 0;
  const docCount = (info.doc_count ?? 0) + (info.doc_del_count ?? 0);
  return totalBytes > 0 && docCount > 0 ? totalBytes / docCount : undefined;
}

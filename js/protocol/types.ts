// The data types of CouchDB's replication protocol. Field names in snake case are defined by
// CouchDB.
// See https://docs.couchdb.org/en/stable/replication/protocol.html
import type { BinaryData } from '../platform/binary.ts';

/**
 * A position in a changes feed. It is a number in local databases, an opaque string in CouchDB 2
 * and later, and an array in BigCouch. Use the functions in sequences.ts to look into it.
 */
export type Seq = string | number | object;

/** Identifies one revision of a document. */
export interface RevisionRef {
  readonly id: string;
  readonly rev: string;
}

/** A document's ID with some or all of its leaf revisions. */
export interface DocLeaves {
  id: string;
  leaves: readonly RevisionRef[];
}

/**
 * A row that a replication works on. Its leaves are created once. The diff, the download, the
 * progress and the upload records share them. A write goes by the documents, which may be newer.
 */
export interface Change extends DocLeaves {
  seq: Seq;
  /** What the feed has listed. The app sees it in `checkpoint` events. */
  row: FeedRow;
}

/** A row of a changes feed that was read with `style=all_docs`. */
export interface FeedRow {
  id: string;
  changes: { rev: string }[];
  seq: Seq;
  deleted?: boolean;
  /** The winning revision. Only requested if a filter function needs it. */
  doc?: Doc;
}

/** A row as a server sends it. With `seq_interval`, most rows have no sequence. */
export interface RawFeedRow extends Omit<FeedRow, 'seq'> {
  seq?: Seq | null;
}

/** The body of a `_revs_diff` request: revisions by document ID. */
export type RevsDiffRequest = Record<string, string[]>;

/** The response to `_revs_diff`. Documents of which nothing is missing are omitted. */
export type RevsDiff = Record<string, { missing?: string[] }>;

/** An entry of `_attachments`. Which fields are set depends on how the document was requested. */
export interface Attachment {
  content_type?: string;
  /** `md5-` and the base64 hash of the bytes as the server stores them, which may be gzipped. */
  digest?: string;
  /** The generation of the revision that added the attachment. */
  revpos?: number;
  /** The uncompressed size in bytes. */
  length?: number;
  /** Binary data, or a base64 string. */
  data?: BinaryData | string;
  /** The data was left out. */
  stub?: boolean;
  /** The data follows the document in a multipart body. */
  follows?: boolean;
  encoding?: string;
  /** The compressed size in bytes. */
  encoded_length?: number;
}

/** A document that may not have been stored yet. */
export interface NewDoc {
  _id: string;
  _rev?: string;
  _deleted?: boolean;
  [field: string]: unknown;
}

/** One revision of a document. */
export interface Doc extends NewDoc {
  _rev: string;
  /** The history: the generation of this revision, and the hashes from newest to oldest. */
  _revisions?: { start: number; ids: string[] };
  _attachments?: Record<string, Attachment>;
}

/**
 * All leaves of one document that a target lacks. They are written together, because another device
 * that sees only one half of a resolved conflict may resolve it the other way.
 */
export type WholeDocument = readonly [Doc, ...Doc[]];

/** An entry of a `_bulk_get` request. */
export interface BulkGetEntry {
  readonly id: string;
  /** Only the exported `bulkGet` may omit this. */
  readonly rev?: string;
}

/**
 * One outcome in a `_bulk_get` or `open_revs` response. CouchDB reports a missing revision in
 * `error`. PouchDB uses `missing`, or returns an empty object.
 */
export interface BulkGetRow {
  ok?: Doc;
  missing?: string;
  error?: unknown;
}

export interface BulkGetResult {
  id: string;
  docs: BulkGetRow[];
}

export interface BulkGetResponse {
  results: BulkGetResult[];
}

/**
 * A row of a `bulkDocs` result, in PouchDB's format. With `new_edits: false`, rows are usually only
 * returned for documents that were rejected.
 */
export interface BulkDocsResult {
  id: string;
  rev?: string;
  /** Set if the document was not written. */
  error?: unknown;
  name?: string;
  status?: number;
  code?: string;
  reason?: unknown;
  message?: unknown;
  stack?: string;
}

/** The fields of `GET /db` that the plugin uses. A proxy or gateway may omit any of them. */
export interface DatabaseInfo {
  db_name?: string;
  update_seq?: Seq;
  doc_count?: number;
  doc_del_count?: number;
  /** Advances with each purge. */
  purge_seq?: Seq;
  /** `external` is the uncompressed size of all documents in bytes. */
  sizes?: { external?: number };
  /** `q` shards with `n` replicas each. Only CouchDB 2 and later report these. */
  cluster?: { q?: number; n?: number };
}

/** The attachments of one revision that have to be transferred. */
export interface LackingFiles {
  revision: RevisionRef;
  /** The revision and its ancestors. */
  history: string[];
  files: { digest: string | undefined; bytes: number }[];
  /** Whether the revision counts as a file for the app, rather than as a note. */
  isLarge: boolean;
}

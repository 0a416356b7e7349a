// The data that crosses the boundary between JavaScript and the engine. wasm-bindgen copies this
// file into pkg/engine.d.ts, next to the methods that src/wasm/host.rs declares.

/** The zero-based position of a revision among all revisions that were enqueued in an engine. */
export type RevisionIndex = number;

/** A `_bulk_get` request that the engine has planned. */
export interface PlannedRequest {
  /** In the order in which their results must be reported. */
  revisions: RevisionIndex[];
  /** The path and query, relative to the database URL. */
  path: string;
  /** Whether the response may hold a revision's leaves instead of the revision itself. */
  latest: boolean;
  /** Whether the request is for the attachments of documents that the host already holds. */
  multipart: boolean;
  /** The size at which a response without attachments should be cut off. */
  maxResponseBytes: number;
}

/**
 * The result for one revision of a request.
 *
 * - `found`: the document has arrived, and needs no further request.
 * - An object: the document has arrived with these stubs.
 * - `missing`: the source does not have the revision.
 * - `error`: the source has returned another error for the revision.
 */
export type RevisionResult = 'found' | Stubs | 'missing' | 'error';

/** Consecutive revisions that the engine has finished, starting after the previous batch. */
export interface CompletedBatch {
  /** Number of revisions, including the missing and failed ones. At least 1. */
  count: number;
  /** Revisions that the source no longer has, and that have no descendant. */
  missing: RevisionIndex[];
  /** Revisions that the engine has given up on. The caller must fetch them in another way. */
  failed: RevisionIndex[];
}

/** The headers of an attachment in a multipart response. */
export interface PartHeaders {
  filename: string | undefined;
  contentEncoding: string | undefined;
  /** In bytes, before decoding. */
  contentLength: number | undefined;
}

/** Sends a POST with the global `fetch`, and includes the user's cookies. */
export type EngineFetch = (
  url: string,
  headers: Headers,
  body: string,
  signal: AbortSignal,
) => Promise<Response>;

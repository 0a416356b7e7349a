// The data that crosses the boundary between JavaScript and the engine. wasm-bindgen copies this
// file into pkg/engine.d.ts, next to the methods that src/wasm/host.rs declares.

/** What the items of a job are, with their own settings. `Kind` in src/config.rs documents them. */
export type JobKind =
  | { kind: 'diff' }
  | ({ kind: 'read' } & JobPriority & DownloadLimits & ReadSettings)
  | ({ kind: 'attachment' } & JobPriority & DownloadLimits)
  | ({ kind: 'write' } & JobPriority)
  | { kind: 'postOnce' }
  | { kind: 'single' };

/** An endpoint with its parameters. `Method` in src/request.rs documents them. */
export type RequestMethod =
  | 'diff'
  | 'readOneReplica'
  | 'readLatest'
  | 'readSingle'
  | 'multipartAttachments'
  | 'inlineAttachments'
  | 'attachment'
  | 'write'
  | 'postOnce'
  | 'single';

/** The purpose of a read that the host needs. `Lookup` in src/request.rs documents them. */
export type Lookup = 'preflight' | 'uploadBases' | 'attachmentEncodings' | 'attachmentData';

/** A request that the engine has planned. `Request` in src/request.rs documents it. */
export interface RequestPlan {
  id: number;
  method: RequestMethod;
  items: number[];
  attachment: number | undefined;
  /** The path and query if the request is a `_bulk_get`, relative to the database URL. */
  bulkGetPath: string | undefined;
  timeoutMs: number;
  maxResponseBytes: number | undefined;
}

/** The headers of an attachment in a multipart response. */
export interface PartHeaders {
  filename: string | undefined;
  contentEncoding: string | undefined;
  /** In bytes, before decoding. */
  contentLength: number | undefined;
}

/** Sends a GET or POST with `scope.fetch`, and includes the user's cookies. Other methods reject. */
export type EngineFetch = (
  scope: typeof globalThis,
  url: string,
  method: string,
  headers: Headers,
  body: BodyInit | undefined,
  signal: AbortSignal,
) => Promise<Response>;

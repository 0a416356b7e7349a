// The data that leaves the engine, and the names that enter it. wasm-bindgen copies this file into
// pkg/engine.d.ts, next to the objects that src/wasm/host.rs declares.

// src/messages.rs documents these.

export type PassId = 'first' | 'second';

export type Report =
  | 'done'
  | 'failed'
  | 'unstaged'
  | 'edited'
  | 'largeFile'
  | 'unreadable'
  | 'withheld'
  | 'dropsFiles'
  | 'takesAway'
  | 'denied'
  | 'atFault';

export type Cause =
  | { type: 'document' | 'request'; item: number }
  | { type: 'step'; pass: PassId }
  | { type: 'feed' | 'outage' };

export type Instruction =
  | { type: 'readChanges'; page: PagePlan }
  | { type: 'describe'; docCount: number }
  | { type: 'send'; pass: PassId; request: RequestPlan }
  | { type: 'cutOff'; id: number }
  | { type: 'probe'; side: Side }
  | { type: 'avoid'; method: RequestMethod }
  | {
      type: 'beginBatch';
      pass: PassId;
      rows: number[];
      echoes: number[];
      lastRow: number | undefined;
      isEnd: boolean;
    }
  | { type: 'reportDiff'; pass: PassId; comparedCount: number }
  | { type: 'refresh'; pass: PassId; positions: number[]; skipsFiles: boolean }
  | { type: 'lookUp'; pass: PassId; positions: number[] }
  | { type: 'skip'; pass: PassId; positions: number[] }
  | { type: 'write'; pass: PassId; positions: number[]; laterCount: number; coversBatch: boolean }
  | { type: 'endUpload'; pass: PassId; cause: Cause | undefined }
  | {
      type: 'finishBatch';
      pass: PassId;
      unsettled: number[];
      cause: Cause | undefined;
      awaitsQuery: boolean;
    }
  | { type: 'checkpoint'; pass: PassId; batchCount: number; isAwaited: boolean }
  | { type: 'beginRound' }
  | { type: 'saveCheckpoint' }
  | { type: 'checkSource' }
  | { type: 'idle' }
  | { type: 'abandonSecondPass'; cause: Cause }
  | { type: 'end'; cause: Cause | undefined };

// src/request.rs documents these.

export type Side = 'source' | 'target';

export type RequestMethod =
  | 'assumeAbsent'
  | 'assumeEdits'
  | 'diff'
  | 'localRead'
  | 'localAttachments'
  | 'readOneReplica'
  | 'readLatest'
  | 'readSingle'
  | 'multipartAttachments'
  | 'inlineAttachments'
  | 'attachment'
  | 'write';

export type Lookup = 'preflight' | 'uploadBases' | 'attachmentEncodings' | 'attachmentData';

export type Outcome = 'done' | 'lacking' | 'missing' | 'omitted' | 'error' | HostStubs;

export interface RequestPlan {
  id: number;
  method: RequestMethod;
  items: number[];
  attachment: number | undefined;
  /** The path and query if the request is a `_bulk_get`, relative to the database URL. */
  bulkGetPath: string | undefined;
  timeoutMs: number;
  maxResponseBytes: number | undefined;
  maxUploadBytes: number | undefined;
}

export interface PagePlan {
  kind: 'page' | 'builtinPage' | 'largePage' | 'repeatedStart' | 'longPoll' | 'poll';
  limit: number;
  seqInterval: number | undefined;
  earlyRows: number | undefined;
  maxBytes: number | undefined;
  timeoutMs: number;
  serverTimeoutMs: number | undefined;
  hasUncoveredChanges: boolean;
}

/** The headers of an attachment in a multipart response. */
export interface PartHeaders {
  filename: string | undefined;
  contentEncoding: string | undefined;
  /** In bytes, before decoding. */
  contentLength: number | undefined;
}

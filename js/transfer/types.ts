// What the driver and the plain loop have in common: what they are asked for, and whom they tell.

import type { AttemptSettings } from '../../pkg/engine.js';
import type { ChangesPage, FeedControls, Interruption } from '../databases/common/feed.ts';
import type { TransferSettings, WriteResult } from '../databases/common/write.ts';
import type { PlannedRequest } from '../databases/couch/planned-request.ts';
import type { Database } from '../databases/database.ts';
import type { DiffResult } from '../protocol/diff-result.ts';
import type { RevisionSet } from '../protocol/revision-set.ts';
import type { Change, Doc, DocLeaves, FeedRow, Seq } from '../protocol/types.ts';
import type { BatchProgress, EventStream } from './events.ts';

/** One direction between two opened databases. */
export interface TransferContext extends TransferSettings {
  source: Database;
  target: Database;
  /** That of the current attempt. What outlives an attempt must not keep it. */
  events: EventStream;
}

export interface TransferOptions {
  context: TransferContext;
  /** `Task` in src/settings.rs documents the values. */
  task: AttemptSettings['task'];
  /** Where the feed starts. */
  since?: Seq;
  /** Takes the place of the feed. */
  list?: Change[];
  feed?: FeedControls;
  /** Sees each row before the app's filter, and may exclude it. */
  selectRow?: (row: FeedRow) => boolean;
  /** Whether `selectRow` needs the document of each row. */
  needsDocs?: boolean;
  /** `Care` and `Predecessor` in src/settings.rs document the values. */
  care?: AttemptSettings['care'];
  predecessor?: AttemptSettings['predecessor'];
  hints?: Hints;
  /** Tells whether a request has failed, so that a server may have been restored. */
  guard?: { readonly isInDoubt: boolean; createError(): Error };
  /** No diff starts before this resolves with the revisions that were written ahead of the feed. */
  writtenAhead?: Promise<RevisionSet> | undefined;
  /** Leave out documents with large files. This and the remaining options need the engine. */
  skipsFiles?: boolean;
  /** No feed will report later edits, so read with `latest=true`, which works with any server. */
  readsLatest?: boolean;
  /** Takes the place of the reads, and assumes notes of a typical size. The items of a request are indexes into `list`. */
  read?: (request: PlannedRequest<number>) => Promise<void>;
  /** Is called once the first downloads, if there are any, have been sent. */
  onPrefetch?: (() => void) | undefined;
  /** Stops all work. A transfer holds connections and WebAssembly memory until then, or its end. */
  signal: AbortSignal;
}

/** What is known about the target. If any of it is wrong, that only costs time. */
export interface Hints {
  /** Nothing was ever written to the target. */
  isTargetEmpty?: boolean;
  /** The documents of a target that only has a few. Any others will come from this attempt. */
  targetIds?: ReadonlySet<string> | undefined;
  /** This replication has run before, between the same two databases. */
  hasRunBefore?: boolean;
  /** An earlier attempt has failed. */
  isRetry?: boolean;
  /** For a push, the revisions that have just come from the server. */
  pulls?: Pick<RevisionSet, 'has'> | undefined;
}

/** Small transfers of their own, which a step of another one may need. */
export interface SideTransfers {
  /** Returns the leaves that the target lacks. */
  compare: (documents: DocLeaves[], signal: AbortSignal) => Promise<RevisionSet>;
  /** Downloads the attachments that the target has lost, and returns whether there were any. */
  restoreAttachments: (docs: Doc[], signal: AbortSignal) => Promise<boolean>;
}

export interface Transfer {
  /**
   * Lets the first batch begin. Until then, only reads run. Resolves at the end of a one-shot feed.
   *
   * @throws if a database or the observer fails, or the signal aborts.
   */
  run(observer: Observer): Promise<void>;
  /** It has failed before {@link run} was called. */
  readonly hasFailed?: boolean;
  /** Changes wait for the second pass. */
  readonly hasSkipped?: boolean;
  /** Checks a live feed at once. With `isNewNetwork`, a request in flight is known to be dead. */
  wake?(isNewNetwork: boolean): void;
  /** Call this if the guard may have come into doubt while nothing else happens. */
  checkGuard?(): void;
}

export interface Batch extends ChangesPage {
  isSecondPass?: boolean;
}

/** The documents of one write, and their place in the transfer. */
export interface Part {
  batch: Batch;
  docs: Doc[];
  /** The changes that are left afterwards, if the source reports them. */
  pending: number | null;
  /** Further documents of the batch follow. */
  hasMore: boolean;
  /** Once this part is written, so is every change up to the end of its batch. */
  coversBatch: boolean;
}

export interface WriteOptions {
  /** Receives the documents of each response, but only while others are still to be sent. */
  onConfirmed?: ((docs: Doc[]) => void) | undefined;
  /** The app's list needs further documents, so do not pause for its index yet. */
  skipsIndexPause?: boolean;
}

/** Writes a part to the target. Any failure is part of the result. */
export type Write = (options?: WriteOptions) => Promise<WriteResult>;

/** Follows the steps of each pass, which waits for it. If it throws, the transfer fails. */
export interface Observer {
  beginBatch?(batch: Batch): Promise<void>;
  compared?(batch: Batch, diff: DiffResult): Promise<void> | void;
  /** Has to call `write`, unless the task is `fetch`, and to throw if that has failed. */
  store?(part: Part, write: Write): Promise<void> | void;
  /** @param failure - Set if the batch has failed. */
  finishBatch?(batch: Batch, progress: BatchProgress, failure?: { error: unknown }): Promise<void>;
  /** Only a replication has checkpoints. */
  readonly checkpoints?: CheckpointObserver;
}

/** `Instruction` in src/messages.rs documents most of these. */
export interface CheckpointObserver {
  /** @param batchCount - By default, all batches of the first pass so far. */
  advance(options: { batchCount?: number; isAwaited: boolean }): Promise<void>;
  save(): void;
  checkSource(): void;
  /** A live feed waits for changes again, after a request has failed or was aborted. */
  reconnected(interruption: Interruption, hasUncoveredChanges: boolean): void;
  idle(): void;
  secondPassFailed(error: unknown): void;
}

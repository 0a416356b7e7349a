// Writes documents to the target with `new_edits: false`, through the app's wrappers of `bulkDocs`.

import { throwIfSet } from '../core/errors.ts';
import { isFailure, type WriteResult, WriteTally } from '../databases/common/write.ts';
import { isRemote } from '../databases/database.ts';
import type { Method } from '../pouchdb-internals/members.ts';
import { isWrapped } from '../pouchdb-internals/wrappers.ts';
import { RevisionSet } from '../protocol/revision-set.ts';
import { revisionOf } from '../protocol/revisions.ts';
import type { BulkDocsResult, Doc } from '../protocol/types.ts';
import { throwIfAborted, whenSettled } from '../util/async.ts';
import { isPlainObject } from '../util/clone.ts';
import type { TransferContext, WriteOptions } from './types.ts';

interface WriteRequest extends Pick<WriteOptions, 'onConfirmed'> {
  /** Sends what has passed the wrappers, until a document fails. Rejects after any other failure. */
  send: (tally: WriteTally) => Promise<void>;
  signal: AbortSignal;
}

/** A call of `bulkDocs` that has passed the wrappers. */
interface Call {
  /** The documents after the wrappers, which may have copied, reordered or dropped some. */
  sentDocs: Doc[];
  tally: WriteTally;
  fatalError: unknown;
}

/** Never rejects, because what was written before a failure or an abort must be reported. */
export async function writeDocuments(
  context: TransferContext,
  docs: Doc[],
  request: WriteRequest,
): Promise<WriteResult> {
  let result: WriteResult = { docs: [], results: [], fatalError: undefined };
  try {
    await context.events.emit({ type: 'writing', docs });
    throwIfAborted(request.signal);
    const checkQuorum = prepareQuorumCheck(context);
    result = await passThroughWrappers(context, docs, request);
    await checkQuorum();
    return result;
  } catch (error) {
    return { ...result, fatalError: result.fatalError ?? error };
  }
}

/** Call this before a write to the target, and the returned function after it. */
export function prepareQuorumCheck({ target, events }: TransferContext): () => Promise<void> {
  const countMisses = () => (isRemote(target) ? target.quorumMissCount : 0);
  const missesBefore = countMisses();
  return async () => {
    if (countMisses() > missesBefore) await events.emit({ type: 'quorumMissed' });
  };
}

/** An instance of a class would lose its `toJSON`, which may leave out private fields. */
export function copyIfPlain(doc: Doc): Doc {
  return isPlainObject(doc) ? { ...doc } : doc;
}

async function passThroughWrappers(
  { target, options, stats, events }: TransferContext,
  docs: Doc[],
  { send, onConfirmed }: WriteRequest,
): Promise<WriteResult> {
  // A wrapper may divide the documents into several calls, which take turns. A replacement makes none.
  const calls: Call[] = [];
  let previousCall = Promise.resolve();
  const bulkDocs: Method<'bulkDocs'> = async ({ docs: sentDocs }) => {
    const tally: WriteTally = new WriteTally(sentDocs, (writtenDocs) => {
      stats.recordDocsWritten(writtenDocs.length);
      events.notify({ type: 'confirmed', revisions: writtenDocs.map(revisionOf) });
      if (!tally.isComplete) onConfirmed?.(originalsOf(writtenDocs, docs));
    });
    const call: Call = { sentDocs, tally, fatalError: undefined };
    calls.push(call);
    previousCall = previousCall
      .then(() => send(tally))
      .catch((error: unknown) => {
        call.fatalError = error || new Error('The write failed without a reason');
      });
    await previousCall;
    // To a wrapper, a document without a result has been written.
    if (!tally.isComplete) call.fatalError ??= tally.results.find(isFailure);
    throwIfSet(call.fatalError);
    return tally.results;
  };

  // Some wrappers change the documents in place.
  const input = isWrapped(target.pouch, 'bulkDocs') ? docs.map(copyIfPlain) : [...docs];
  const write = target.wrapBulkDocs(bulkDocs);
  try {
    const results = await write({ docs: input, new_edits: false }, { timeout: options.timeout });
    await previousCall;
    return {
      docs: calls.length > 0 ? resolvedDocs(docs, calls, results) : docs,
      results,
      fatalError: calls.find(({ fatalError }) => fatalError)?.fatalError ?? results.find(isFailure),
    };
  } catch (fatalError) {
    await whenSettled(previousCall);
    if (!calls.some((call) => call.fatalError === fatalError))
      return { docs: [], results: [], fatalError };
    const results = calls.flatMap(({ tally }) => tally.results);
    return { docs: resolvedDocs(docs, calls, results), results, fatalError };
  }
}

/**
 * Returns those of `docs` that the target has responded for.
 *
 * @param results - What the wrappers have returned. They may have rejected documents themselves.
 */
function resolvedDocs(docs: Doc[], calls: Call[], results: BulkDocsResult[]): Doc[] {
  const sentCount = calls.reduce((sum, { sentDocs }) => sum + sentDocs.length, 0);
  if (sentCount === docs.length && calls.every(({ tally }) => tally.isComplete)) return docs;

  const resolved = calls.flatMap(({ sentDocs, tally }) =>
    sentDocs.filter((doc) => !tally.isUnresolved(doc)),
  );
  const resolvedOriginals = new Set(originalsOf(resolved, docs));
  const rejectedIds = new Set(results.filter(({ error }) => error).map(({ id }) => id));
  return docs.filter((doc) => rejectedIds.has(doc._id) || resolvedOriginals.has(doc));
}

/** Returns those of `docs` that the wrappers have turned into `sentDocs`, unless they were renamed. */
function originalsOf(sentDocs: Doc[], docs: Doc[]): Doc[] {
  const sent = new RevisionSet(sentDocs.map(revisionOf));
  return docs.filter((doc) => sent.has(revisionOf(doc)));
}

/** Returns the IDs of the documents that a write has written or got a denial for. */
export function settledIdsOf({ docs, results }: WriteResult): Set<string> {
  const ids = new Set(docs.map(({ _id }) => _id));
  const failedIds = results.filter(isFailure).map(({ id }) => id);
  // A wrapper has renamed a document that has failed, so it could be any.
  if (!failedIds.every((id) => ids.has(id))) return new Set();
  for (const id of failedIds) ids.delete(id);
  return ids;
}

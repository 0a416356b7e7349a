// Writes documents to the target with `new_edits: false`, which keeps their revisions and
// histories.
import {
  type WriteFunction,
  type WriteRequest,
  type WriteResult,
  WriteTally,
} from '../databases/common/write.ts';
import type { Method } from '../pouchdb-internals/members.ts';
import { isWrapped } from '../pouchdb-internals/wrappers.ts';
import { RevisionSet } from '../protocol/revision-set.ts';
import { revisionOf } from '../protocol/revisions.ts';
import type { BulkDocsResult, Doc, LackingFiles, RevisionRef } from '../protocol/types.ts';
import { isPlainObject } from '../util/clone.ts';
import type { TransferContext } from './context.ts';

/** The result repeats their news. */
export interface WriteCallbacks {
  /** Receives the revisions that each response has confirmed. */
  onWritten?: (revisions: RevisionRef[]) => void;
  /** Receives the documents of such a response, but only while others are still to be sent. */
  onConfirmed?: (docs: Doc[]) => void;
}

/** A call of `bulkDocs` that has passed the wrappers. */
interface Call {
  /** The documents after the wrappers, which may have copied, reordered or dropped some. */
  sentDocs: Doc[];
  tally: WriteTally;
  fatalError: unknown;
}

export class DocumentWriter {
  readonly #context: TransferContext;
  readonly #writeUnwrapped: WriteFunction;

  constructor(context: TransferContext) {
    this.#context = context;
    this.#writeUnwrapped = context.target.createWrite(context);
  }

  /**
   * Resolves even if the write fails or the signal aborts, because completed writes must be
   * reported.
   *
   * The documents are divided into requests below the wrappers of `bulkDocs`. Otherwise, a wrapper
   * would transform or encrypt a document again each time that it is retried.
   */
  async write(
    request: WriteRequest,
    { onWritten, onConfirmed }: WriteCallbacks,
  ): Promise<WriteResult> {
    const { docs, groups } = request;
    const { target, options, stats } = this.#context;
    const readAncestor = (revision: RevisionRef) => this.#readAncestor(revision);
    // A wrapper may divide the documents into several calls, and a replacement makes none.
    const calls: Call[] = [];
    const bulkDocs: Method<'bulkDocs'> = async ({ docs: sentDocs }) => {
      const onResponse = (writtenDocs: Doc[]) => {
        stats.recordDocsWritten(writtenDocs.length);
        onWritten?.(writtenDocs.map(revisionOf));
        if (!tally.isComplete) onConfirmed?.(originalsOf(writtenDocs, docs));
      };
      const tally = new WriteTally(sentDocs, groups, onResponse);
      const fatalError = await this.#writeUnwrapped(tally, { ...request, readAncestor }).catch(
        (error: unknown) => error || new Error('The write failed without a reason'),
      );
      calls.push({ sentDocs, tally, fatalError });
      return tally.results;
    };
    try {
      // Some wrappers change the documents in place.
      const input = isWrapped(target.pouch, 'bulkDocs') ? docs.map(copyIfPlain) : [...docs];
      const write = target.wrapBulkDocs(bulkDocs);
      const results = await write({ docs: input, new_edits: false }, { timeout: options.timeout });
      return {
        docs: calls.length > 0 ? resolvedDocs(docs, calls, results) : docs,
        results,
        fatalError: calls.find(({ fatalError }) => fatalError)?.fatalError,
      };
    } catch (error) {
      return failedWrite(error);
    }
  }

  /**
   * Returns the documents whose uploads would have large files.
   *
   * @param docs - Their data is not read yet.
   */
  findLargeUploads(docs: Doc[], signal: AbortSignal): Promise<LackingFiles[]> {
    const readAncestor = (revision: RevisionRef) => this.#readAncestor(revision);
    const large = this.#context.target.findLargeUploads?.({ docs, signal, readAncestor });
    return large ?? Promise.resolve([]);
  }

  /** What a wrapper would make of the revision is unknown. */
  async #readAncestor(revision: RevisionRef): Promise<Doc | undefined> {
    const { source, target } = this.#context;
    if (isWrapped(target.pouch, 'bulkDocs')) return undefined;
    return source.readUntransformed?.(revision);
  }
}

/** The result of a write of which no part is confirmed. */
export function failedWrite(fatalError: unknown): WriteResult {
  return { docs: [], results: [], fatalError };
}

/** An instance of a class would lose its `toJSON`, which may leave out private fields. */
export function copyIfPlain(doc: Doc): Doc {
  return isPlainObject(doc) ? { ...doc } : doc;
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

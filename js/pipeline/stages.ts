// The parts of a pipeline that outlive an attempt, so that the next attempt keeps their state, such
// as the adapted request sizes.
import { backoffOf } from '../http/backoff.js';
import type { DiffFunction } from '../protocol/diff-result.js';
import type { TransferContext } from './context.js';
import { WaitingDocuments } from './waiting-documents.js';
import { DocumentWriter } from './writer.js';

export interface Stages {
  readonly diff: DiffFunction;
  readonly writer: DocumentWriter;
  readonly waiting: WaitingDocuments;
}

export interface StageOptions {
  /** Keep retrying failed documents with a backoff, instead of failing the attempt. */
  retriesInBackground?: boolean;
}

export function createStages(context: TransferContext, options: StageOptions = {}): Stages {
  return {
    diff: context.target.createDiff(context.stats),
    writer: new DocumentWriter(context),
    waiting: new WaitingDocuments({
      retriesInBackground: options.retriesInBackground ?? false,
      backoff: backoffOf(context.options, context.log),
      isSourceRemote: context.source.isRemote,
      isTargetRemote: context.target.isRemote,
    }),
  };
}

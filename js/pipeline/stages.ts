// The parts of a pipeline that outlive an attempt, so that the next attempt keeps their state, such
// as the adapted request sizes.
import { backoffOf } from '../http/backoff.js';
import { isLive } from '../pouchdb-internals/members.js';
import type { DiffFunction } from '../protocol/diff-result.js';
import type { TransferContext } from './context.js';
import { WaitingDocuments } from './waiting-documents.js';
import { DocumentWriter } from './writer.js';

export interface Stages {
  readonly diff: DiffFunction;
  readonly writer: DocumentWriter;
  readonly waiting: WaitingDocuments;
}

export function createStages(context: TransferContext): Stages {
  return {
    diff: context.target.createDiff(context.stats),
    writer: new DocumentWriter(context),
    waiting: new WaitingDocuments({
      retriesInBackground: isLive(context.options) && Boolean(context.options.retry),
      backoff: backoffOf(context.options, context.log),
      isSourceRemote: context.source.isRemote,
      isTargetRemote: context.target.isRemote,
    }),
  };
}

// The parts of a pipeline that outlive an attempt, so that the next attempt keeps their state, such
// as the adapted request sizes.
import type { DiffFunction } from '../protocol/diff-result.ts';
import type { TransferContext } from './context.ts';
import { DocumentWriter } from './writer.ts';

export interface Stages {
  readonly diff: DiffFunction;
  readonly writer: DocumentWriter;
}

export function createStages(context: TransferContext): Stages {
  return {
    diff: context.target.createDiff(context),
    writer: new DocumentWriter(context),
  };
}

// Combines the estimates of both directions into the fields of the status that show progress.
import type { Status } from '../../public-types.ts';
import type { Estimate } from './progress-meter.ts';

/** Until everything is confirmed, `done` does not round to 100 %. */
const MAX_INCOMPLETE_DONE = 0.99;

/** `done` only decreases if files turn up that lower the estimate by more than this. */
const MAX_OVERSTATEMENT = 0.15;

/** `filesLeft` stays set during this many later changes, so that an edit does not hide it. */
const MAX_PASSING_CHANGES = 20;

export type Progress = Pick<
  Status,
  'done' | 'remaining' | 'totalChanges' | 'pendingChanges' | 'filesLeft'
>;

export const UNKNOWN_PROGRESS: Progress = {
  done: 0,
  remaining: null,
  totalChanges: null,
  pendingChanges: null,
  filesLeft: null,
};

/**
 * @param estimates - A direction without one may have any number of changes.
 * @param resumedDone - What an earlier run of the app has transferred of this backlog.
 */
export function combineEstimates(
  estimates: (Estimate | undefined)[],
  resumedDone: number,
  { done: previousDone, filesLeft: previousFilesLeft }: Progress,
): Progress {
  if (!estimates.every((estimate) => estimate !== undefined))
    return { ...UNKNOWN_PROGRESS, done: Math.max(previousDone, resumedDone) };
  const sum = (valueOf: (estimate: Estimate) => number) =>
    estimates.reduce((total, estimate) => total + valueOf(estimate), 0);

  const doneBytes = sum((estimate) => estimate.doneBytes);
  const totalBytes = sum((estimate) => estimate.totalBytes);
  const fraction = doneBytes / Math.max(1, totalBytes);
  const done = Math.min(resumedDone + (1 - resumedDone) * fraction, MAX_INCOMPLETE_DONE);
  const hasFiles = estimates.some(({ hasPendingFiles }) => hasPendingFiles);
  const wasOverstated = hasFiles && previousDone - done > MAX_OVERSTATEMENT;

  const seconds = estimates.map(({ remainingSeconds }) => remainingSeconds);
  const count = sum(({ largeFiles }) => largeFiles.count);
  const bytes = sum(({ largeFiles }) => largeFiles.bytes);
  const otherChanges = sum((estimate) => estimate.otherChanges);
  const passingChanges = MAX_PASSING_CHANGES + sum((estimate) => estimate.uncomparedChanges);
  const maxOtherChanges = previousFilesLeft ? passingChanges : 0;
  const areOnlyFilesLeft = count > 0 && otherChanges <= maxOtherChanges;
  return {
    done: wasOverstated ? done : Math.max(previousDone, done),
    remaining: seconds.every((value) => value !== null) ? Math.max(...seconds) : null,
    totalChanges: sum(({ totalChanges }) => totalChanges),
    pendingChanges: sum(({ pendingChanges }) => pendingChanges),
    filesLeft: areOnlyFilesLeft ? { count, bytes } : null,
  };
}

// What both routes do about revisions that the source has not delivered.

import { FastSyncError } from '../core/errors.ts';
import type { Undelivered } from '../databases/common/fetch-result.ts';
import type { RevisionRef } from '../protocol/types.ts';
import { getProperty } from '../util/guards.ts';
import { canonicalUrl } from '../util/url.ts';
import type { TransferContext } from './types.ts';

/** The source reports a revision as missing that its feed has listed. It may list another by now. */
export class MissingRevisionError extends FastSyncError {
  constructor({ id, rev }: RevisionRef, { source }: TransferContext) {
    const message = `${id} at ${rev}: the source lists this revision, but reports it as missing`;
    super(message, { code: 'fast_sync_row', url: canonicalUrl(source.pouch), id });
  }
}

/** Whether no later document may be written. */
export function isReadFailure({ reason }: Undelivered): boolean {
  return reason !== 'omitted';
}

export function errorOf(failure: Undelivered, context: TransferContext): Error {
  return failure.reason === 'failed'
    ? failure.error
    : new MissingRevisionError(failure.revision, context);
}

/** If the app's own `bulkGet` returns an error in a row, PouchDB writes the rest of its batch. */
export function isWithheldByApp(failure: Undelivered, { source }: TransferContext): boolean {
  const isRow =
    failure.reason === 'failed' && getProperty(failure.error, 'code') === 'fast_sync_row';
  return isRow && !source.isUnmodified('bulkGet');
}

/** PouchDB skips these too. A gateway may hide documents that the user must not read. */
export function recordOmissions(undelivered: Undelivered[], { log, stats }: TransferContext): void {
  for (const { reason, revision } of undelivered) {
    if (reason !== 'omitted') continue;
    const { id, rev } = revision;
    log.warn(`Skipping ${id} at ${rev}, which the source or the filter has omitted`);
    stats.recordSkippedRevision(id, rev);
  }
}

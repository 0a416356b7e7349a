// Predicts which uploads would have large files, for the `filesLast` option. Attachments that the
// server already has do not count, because they are sent as stubs.
import type { LackingFiles } from '../../../protocol/types.js';
import { attachmentsOf } from '../../../protocol/revisions.js';
import { toLackingFiles } from '../../common/lacking-files.js';
import type { WriteRequest } from '../../common/transfer.js';
import type { Server } from '../server/server.js';
import { copyWithStubs } from './upload-stubs.js';

/** Sends at most one request, and never rejects. */
export async function findLargeUploads(
  target: Server,
  request: WriteRequest,
): Promise<LackingFiles[]> {
  const candidates = request.docs.filter(
    (doc) => doc._attachments && toLackingFiles(doc, attachmentsOf(doc)).isLarge,
  );
  const copies = await copyWithStubs(candidates, target, request);
  const uploads = candidates.map((doc) => {
    const sent = copies.get(doc) ?? doc;
    const stubs = attachmentsOf(doc).filter(([name, stub]) => sent._attachments?.[name] === stub);
    return toLackingFiles(doc, stubs);
  });
  return uploads.filter(({ isLarge }) => isLarge);
}

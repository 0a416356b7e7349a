// Encodes documents for an upload.
//
// Attachments are inlined as base64, as in PouchDB. `multipart/related` would be smaller, but a
// gateway that only reads JSON stores an empty revision for it, which can become the winner.
import { byteLengthOf, encodeBase64, isBytes, type BinaryData } from '../../../platform/binary.js';
import { isNodeBuild } from '../../../platform/environment.js';
import { uploadedAttachmentsOf } from '../../../protocol/bulk-docs.js';
import { attachmentsOf } from '../../../protocol/revisions.js';
import type { Attachment, Doc } from '../../../protocol/types.js';
import { isPlainObject } from '../../../util/clone.js';
import { utf8Length } from '../../../util/json.js';

/**
 * Returns the document as PouchDB uploads it, with its attachment data in base64. The original keeps
 * its binary data for the `change` event, unless it cannot be copied, as in PouchDB.
 */
export async function withInlineAttachments(doc: Doc): Promise<Doc> {
  if (!doc._attachments) return doc;
  const attachments = uploadedAttachmentsOf(doc);
  for (const [, attachment] of attachments) {
    if (attachment.data === undefined || typeof attachment.data === 'string') continue;
    attachment.data = await encodeBase64(attachment.data);
  }
  const encoded = isCopyable(doc) ? { ...doc } : doc;
  encoded._attachments = doc._deleted ? undefined : Object.fromEntries(attachments);
  return encoded;
}

/** Returns the bytes that a document adds to a request, without encoding its attachments. */
export function measureUpload(doc: Doc): number {
  const attachments = attachmentsOf(doc);
  const entries = attachments.map(([name, attachment]) => [
    name,
    isBinary(attachment.data) ? { ...attachment, data: '' } : attachment,
  ]);
  const json = JSON.stringify(entries.length > 0 ? { ...doc, _attachments: entries } : doc);
  const base64Bytes = Math.ceil((binaryByteLengthOf(attachments) * 4) / 3);
  // One byte is the comma.
  return utf8Length(json) + base64Bytes + 1;
}

/** Whether a shallow copy of the document is serialized in the same way. */
export function isCopyable(doc: Doc): boolean {
  return isPlainObject(doc) && !('toJSON' in doc);
}

/** Returns the total size of the attachments that are neither stubs nor base64. */
export function binaryByteLengthOf(attachments: [string, Attachment][]): number {
  const binaryData = attachments.map(([, { data }]) => data).filter(isBinary);
  return binaryData.reduce((sum, data) => sum + byteLengthOf(data), 0);
}

export function isBinary(data: Attachment['data']): data is BinaryData {
  return isBytes(data) || (!isNodeBuild() && data instanceof Blob);
}

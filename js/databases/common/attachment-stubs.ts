// Helpers for the entries of a document's `_attachments`.
import type { BinaryData } from '../../platform/binary.js';
import type { PouchInstance } from '../../pouchdb-internals/members.js';
import type { Attachment, Doc } from '../../protocol/types.js';

/** Returns the size that the stubs declare, in bytes. */
export function totalStubBytes(stubs: [string, Attachment][]): number {
  return stubs.reduce((sum, [, { length }]) => sum + (Number(length) || 0), 0);
}

/** Replaces a stub with its data, as PouchDB's `getDocs` does. */
export function setAttachmentData(attachment: Attachment, data: BinaryData | string): void {
  delete attachment.stub;
  delete attachment.length;
  attachment.data = data;
}

/**
 * Reads an attachment of this exact revision. Without `rev`, PouchDB would read it from the winning
 * revision.
 */
export function readAttachment(db: PouchInstance, doc: Doc, name: string): Promise<BinaryData> {
  return db.getAttachment(doc._id, name, { rev: doc._rev });
}

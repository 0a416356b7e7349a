// Helpers for the entries of a document's `_attachments`.
import type { Database } from '../../database/database.js';
import { findUnreadableAttachments } from '../../pouchdb/attachment-storage.js';
import type { PouchInstance } from '../../pouchdb/internals.js';
import type { BinaryData } from '../../platform/binary.js';
import type { Attachment, Doc } from '../../protocol/types.js';
import type { ReceivedData } from './integrity.js';

/** Data that was read for stubs, and is not yet stored in them. */
export type DataByStub = Map<Attachment, ReceivedData>;

/** Replaces a stub with its data, in the form that `bulkDocs` accepts. */
export function setAttachmentData(attachment: Attachment, data: BinaryData | string): void {
  removeTransferFields(attachment);
  attachment.data = data;
}

/** Removes the fields that describe how the server sent the attachment. */
export function removeTransferFields(attachment: Attachment): void {
  delete attachment.follows;
  delete attachment.stub;
  delete attachment.length;
  delete attachment.encoding;
  delete attachment.encoded_length;
}

/**
 * Reads an attachment of this exact revision. Without `rev`, PouchDB would read it from the winning
 * revision.
 */
export function readAttachment(db: PouchInstance, doc: Doc, name: string): Promise<BinaryData> {
  return db.getAttachment(doc._id, name, { rev: doc._rev });
}

/** Returns the attachments of `docs` that must not be read with `getAttachment`. Never rejects. */
export async function findUnreadable(database: Database, docs: Doc[]): Promise<Attachment[]> {
  // The app's replacement may store the data elsewhere.
  if (!database.isUnmodified('getAttachment')) return [];
  const unreadable = await findUnreadableAttachments(database.pouch, docs).catch(
    database.log.ignoreFailureOf('Looking for lost attachments'),
  );
  return unreadable ?? [];
}

/** Reads an attachment that the target has. Returns `undefined` if it has to be downloaded. */
export async function tryToReuse(
  target: Database,
  doc: Doc,
  name: string,
): Promise<BinaryData | undefined> {
  const unreadable = await findUnreadable(target, [doc]);
  if (unreadable.some((attachment) => attachment === doc._attachments?.[name])) return undefined;
  return readAttachment(target.pouch, doc, name).catch(
    target.log.ignoreFailureOf('Reading a local attachment'),
  );
}

// Attachment data that has arrived in a `_bulk_get` response, as multipart or as JSON.
//
// It is kept apart from the documents, which hold stubs until they are completed. So the app's
// wrappers see what they would see with PouchDB, and data that is lacking or unusable is simply
// downloaded afterwards.
import type { Log } from '../../log.js';
import { attachmentsOf } from '../../protocol/revisions.js';
import type { Attachment, Doc } from '../../protocol/types.js';
import type { AttachmentBuffer } from './buffer.js';
import { receiveBase64, type ReceivedData } from './integrity.js';

/** The keys come from {@link attachmentKey}. */
export type ReceivedAttachments = Map<string, ReceivedData>;

/** One attachment of a multipart response. */
export interface Part {
  name: string | undefined;
  /** Its `Content-Encoding`, or an empty string. */
  encoding: string;
  buffer: AttachmentBuffer;
}

/** Identifies an attachment in any copy of a revision. */
export function attachmentKey(doc: Doc, name: string): string {
  return JSON.stringify([doc._id, doc._rev, name, doc._attachments?.[name]?.digest]);
}

/** Returns the attachments of a document whose data is not in `received`. */
export function lackingAttachments(
  doc: Doc,
  received: ReceivedAttachments,
): [string, Attachment][] {
  return attachmentsOf(doc).filter(([name]) => !received.has(attachmentKey(doc, name)));
}

export function addReceived(received: ReceivedAttachments, added: ReceivedAttachments): void {
  for (const [key, data] of added) received.set(key, data);
}

/**
 * Decodes the attachments that a document in a JSON response holds inline.
 *
 * @param stubs - The same revision's stubs, which have the lengths.
 * @throws if data is not base64.
 */
export function receiveInline(doc: Doc, stubs: Doc['_attachments']): ReceivedAttachments {
  const received: ReceivedAttachments = new Map();
  for (const [name, attachment] of attachmentsOf(doc)) {
    if (typeof attachment.data !== 'string') continue;
    const data = receiveBase64(attachment.data, { ...attachment, ...stubs?.[name] });
    received.set(attachmentKey(doc, name), data);
  }
  return received;
}

/** Decodes the parts that have followed a document, and leaves out the invalid ones. */
export async function receiveParts(
  doc: Doc,
  parts: Part[],
  log: Log,
): Promise<ReceivedAttachments> {
  const received: ReceivedAttachments = new Map();
  const receive = async ([name, stub]: [string, Attachment]) => {
    // CouchDB does not escape names (`couch_httpd_multipart:atts_to_mp`). One with a line break
    // does not arrive intact, and may then equal another.
    const [part, ...others] = parts.filter((candidate) => candidate.name === name);
    if (!stub.follows || !part || others.length > 0) return;
    try {
      received.set(attachmentKey(doc, name), await part.buffer.finishStored(stub, part.encoding));
    } catch (error) {
      log.warn('An attachment in a multipart response is invalid', error);
    }
  };
  await Promise.all(attachmentsOf(doc).map(receive));
  return received;
}

// Encodes documents for an upload.
//
// Attachments are inlined as base64, as in PouchDB. `multipart/related` would be smaller, but a
// gateway that only reads JSON stores an empty revision for it, which can become the winner.
import {
  type BinaryData,
  byteLengthOf,
  encodeBase64,
  encodeBase64InParts,
  isBytes,
} from '../../../platform/binary.ts';
import { isNodeBuild } from '../../../platform/environment.ts';
import { uploadedAttachmentsOf } from '../../../protocol/bulk-docs.ts';
import { attachmentsOf } from '../../../protocol/revisions.ts';
import type { Attachment, Doc } from '../../../protocol/types.ts';
import { isPlainObject } from '../../../util/clone.ts';
import { utf8Length } from '../../../util/json.ts';

const BODY_START = '{"new_edits":false,"docs":[';
const BODY_END = ']}';

/** Serializes a document without attachments once, for both its size and its first request. */
export class UploadEncoder {
  readonly #unsentJson = new Map<Doc, string>();

  /** Returns the bytes that a document adds to a request, including its comma. */
  measure(doc: Doc): number {
    if (doc._attachments) return measureWithAttachments(doc) + 1;
    const json = JSON.stringify(doc);
    this.#unsentJson.set(doc, json);
    return utf8Length(json) + 1;
  }

  /**
   * Returns the JSON of a `_bulk_docs` request, as consecutive parts that split no character.
   *
   * The planner sends a very large document on its own. Its base64 does not pass through
   * `JSON.stringify`, which would hold another copy of it in memory.
   */
  async encode(docs: Doc[]): Promise<string[]> {
    const isOneDocument = docs.every(({ _id }) => _id === docs[0]?._id);
    const parts = [BODY_START];
    for (const doc of docs) {
      if (parts.length > 1) parts.push(',');
      const hasFiles = doc._attachments && !doc._deleted && isCopyable(doc);
      if (isOneDocument && hasFiles) parts.push(...(await encodeDoc(doc)));
      else parts.push(await this.#takeJson(doc));
    }
    parts.push(BODY_END);
    return isOneDocument ? parts : [parts.join('')];
  }

  async #takeJson(doc: Doc): Promise<string> {
    const json = this.#unsentJson.get(doc) ?? JSON.stringify(await withInlineAttachments(doc));
    this.#unsentJson.delete(doc);
    return json;
  }
}

async function encodeDoc(doc: Doc): Promise<string[]> {
  const parts = [openMember(doc, '_attachments'), '{'];
  for (const [index, [name, attachment]] of uploadedAttachmentsOf(doc).entries()) {
    if (index > 0) parts.push(',');
    parts.push(`${JSON.stringify(name)}:`, ...(await encodeAttachment(attachment)));
  }
  return [...parts, '}}'];
}

async function encodeAttachment(attachment: Attachment): Promise<string[]> {
  const { data } = attachment;
  if (data === undefined || typeof data === 'string') return [JSON.stringify(attachment)];
  return [openMember(attachment, 'data'), '"', ...(await encodeBase64InParts(data)), '"}'];
}

/** Returns the JSON of `object` with `name` as its last member, up to the colon after that name. */
function openMember(object: object, name: string): string {
  const otherMembers = JSON.stringify({ ...object, [name]: undefined }).slice(1, -1);
  const separator = otherMembers ? ',' : '';
  return `{${otherMembers}${separator}"${name}":`;
}

/**
 * Returns the document as PouchDB uploads it, with its attachment data in base64. The original keeps
 * its binary data for the `change` event, unless it cannot be copied, as in PouchDB.
 */
async function withInlineAttachments(doc: Doc): Promise<Doc> {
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

/** Returns the size of a document's JSON in bytes, without encoding its attachments. */
function measureWithAttachments(doc: Doc): number {
  const attachments = attachmentsOf(doc);
  const entries = attachments.map(([name, attachment]) => [
    name,
    isBinary(attachment.data) ? { ...attachment, data: '' } : attachment,
  ]);
  const json = JSON.stringify(entries.length > 0 ? { ...doc, _attachments: entries } : doc);
  const base64Bytes = Math.ceil((binaryByteLengthOf(attachments) * 4) / 3);
  return utf8Length(json) + base64Bytes;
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

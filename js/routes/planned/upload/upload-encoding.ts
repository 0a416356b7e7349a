// Encodes documents for an upload.
//
// Attachments are inlined as base64, as in PouchDB, unless the planner chooses `multipart/related`.
import type { HostItemSize } from '../../../../pkg/engine.js';
import { badShapeError } from '../../../errors.js';
import { ACCEPT_JSON } from '../../../http/types.js';
import {
  byteLengthOf,
  concatBinary,
  encodeBase64,
  encodeUtf8,
  isBytes,
} from '../../../platform/binary.js';
import type { BinaryData } from '../../../platform/binary.js';
import { getNodeModule, getRandomSource, isNodeBuild } from '../../../platform/environment.js';
import { uploadedAttachmentsOf } from '../../../protocol/bulk-docs.js';
import { documentPath, hasSafeDocumentPath } from '../../../protocol/paths.js';
import { attachmentsOf } from '../../../protocol/revisions.js';
import type { Attachment, Doc } from '../../../protocol/types.js';
import { isPlainObject } from '../../../util/clone.js';
import { utf8Length } from '../../../util/json.js';
import { UNSUPPORTED_FEATURE_TTL_MS } from '../capabilities.js';
import type { PlannedRequest } from '../planned-request.js';
import type { Server } from '../../transfer.js';

/** When multipart uploads to each URL last failed, as a value of `performance.now()`. */
const multipartFailedAt = new Map<string, number>();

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

/** Returns the size of a document in a request, without encoding its attachments. */
export function measureUpload(doc: Doc): HostItemSize {
  const attachments = attachmentsOf(doc);
  const entries = attachments.map(([name, attachment]) => [
    name,
    isBinary(attachment.data) ? { ...attachment, data: '' } : attachment,
  ]);
  const json = JSON.stringify(entries.length > 0 ? { ...doc, _attachments: entries } : doc);
  const base64Bytes = Math.ceil((binaryByteLengthOf(attachments) * 4) / 3);
  // One byte is the comma.
  return { bytes: utf8Length(json) + base64Bytes + 1, binaryBytes: multipartBytesOf(doc) };
}

/**
 * One document as `multipart/related`: its JSON, followed by its attachments in the same order.
 *
 * @see https://docs.couchdb.org/en/stable/api/document/common.html#creating-multiple-attachments
 */
export class MultipartUpload {
  /** The size of the whole request body. */
  readonly byteLength: number;
  readonly #doc: Doc;
  readonly #boundary = createBoundary();
  readonly #chunks: BinaryData[];

  /** @param doc - All its attachments must be stubs or have binary data. */
  constructor(doc: Doc) {
    const stubs = uploadedAttachmentsOf(doc).map(
      ([name, attachment]) =>
        [name, isBinary(attachment.data) ? toFollowsStub(attachment) : attachment] as const,
    );
    const json = JSON.stringify({ ...doc, _attachments: Object.fromEntries(stubs) });
    const delimiter = `--${this.#boundary}`;
    this.#doc = doc;
    this.#chunks = [
      encodeUtf8(`${delimiter}\r\nContent-Type: application/json\r\n\r\n${json}`),
      ...binaryDataOf(attachmentsOf(doc)).flatMap((data) => [
        encodeUtf8(`\r\n${delimiter}\r\n\r\n`),
        data,
      ]),
      encodeUtf8(`\r\n${delimiter}--`),
    ];
    this.byteLength = totalByteLength(this.#chunks);
  }

  /** @throws {FastSyncError} unless the response confirms the document's ID and revision. */
  async send(target: Server, request: PlannedRequest): Promise<void> {
    const { _id: id, _rev: rev } = this.#doc;
    const operation = 'Writing documents';
    // A stream avoids copying the chunks into one buffer.
    const stream = target.transport.supportsStreamBodies
      ? getNodeModule('stream')?.Readable.from(this.#chunks, { objectMode: false })
      : undefined;
    const result = await request.requestJson(`${documentPath(id)}?new_edits=false`, {
      operation,
      isUpload: true,
      method: 'PUT',
      body: stream ?? concatBinary(this.#chunks),
      headers: {
        ...ACCEPT_JSON,
        'content-type': `multipart/related; boundary=${this.#boundary}`,
        ...(stream && { 'content-length': String(this.byteLength) }),
      },
    });
    if (result.id !== id || result.rev !== rev || result.error) {
      const reason = `the response does not confirm ${id} at ${rev}`;
      throw badShapeError({ operation, url: target.baseUrl }, reason);
    }
  }
}

/** Each call with a URL has a new planner, which would waste a large upload to find that out. */
export function suspendMultipartUploads(target: Server): void {
  multipartFailedAt.set(target.baseUrl, performance.now());
}

/** Whether a {@link MultipartUpload} can be sent to this server. */
export async function acceptsMultipart(target: Server): Promise<boolean> {
  if (target.transport.mayTransformBodies || !getRandomSource()) return false;
  const failedAt = multipartFailedAt.get(target.baseUrl) ?? -Infinity;
  if (performance.now() - failedAt < UNSUPPORTED_FEATURE_TTL_MS) return false;
  if (!(await target.isCouchDB())) return false;
  // Before CouchDB 3.3, a multipart PUT of a revision that the server already has never completes.
  const serverInfo = await target.serverInfo();
  const [major = 0, minor = 0] = (serverInfo?.version ?? '').split('.').map(Number);
  return major > 3 || (major === 3 && minor >= 3);
}

/** Returns the size of the binary data in a {@link MultipartUpload}, or 0 if none is possible. */
export function multipartBytesOf(doc: Doc): number {
  const attachments = attachmentsOf(doc);
  if (attachments.length === 0 || !isCopyable(doc) || !hasSafeDocumentPath(doc._id)) return 0;
  const isEncodable = attachments.every(([, { data, stub }]) => isBinary(data) || stub);
  return isEncodable ? binaryByteLengthOf(attachments) : 0;
}

/** Whether a shallow copy of the document is serialized in the same way. */
export function isCopyable(doc: Doc): boolean {
  return isPlainObject(doc) && !('toJSON' in doc);
}

/** Returns the total size of the attachments that are neither stubs nor base64. */
export function binaryByteLengthOf(attachments: [string, Attachment][]): number {
  return totalByteLength(binaryDataOf(attachments));
}

export function isBinary(data: Attachment['data']): data is BinaryData {
  return isBytes(data) || (!isNodeBuild() && data instanceof Blob);
}

/** Returns the data of the attachments that are neither stubs nor base64. */
function binaryDataOf(attachments: [string, Attachment][]): BinaryData[] {
  return attachments.map(([, { data }]) => data).filter(isBinary);
}

function totalByteLength(chunks: BinaryData[]): number {
  return chunks.reduce((sum, chunk) => sum + byteLengthOf(chunk), 0);
}

/**
 * The digest is left out because it may be that of another encoding. The server computes its own.
 */
function toFollowsStub({ content_type, revpos, data }: Attachment): Attachment {
  return { content_type, revpos, follows: true, length: isBinary(data) ? byteLengthOf(data) : 0 };
}

/** Returns 128 random bits in hexadecimal, which will not occur in any attachment. */
function createBoundary(): string {
  const randomSource = getRandomSource();
  if (!randomSource) throw new TypeError('The platform has no source of random numbers');
  const bytes = randomSource.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

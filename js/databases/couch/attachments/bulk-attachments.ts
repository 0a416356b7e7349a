// Sends a planned `_bulk_get` request for all attachments of some documents. The response is
// multipart, or JSON with the data in base64. Whatever does not arrive intact gets a GET afterwards.
import type { MultipartHost } from '../../../../pkg/engine.js';
import { InvalidPartError } from '../../../core/errors.ts';
import type { Log } from '../../../core/log.ts';
import { requireEngine } from '../../../engine/engine.ts';
import { readChunks } from '../../../http/body.ts';
import { getHeader, type HttpResponse } from '../../../http/types.ts';
import { createTextDecoder, isBytes } from '../../../platform/binary.ts';
import { docsOf, isDoc } from '../../../protocol/bulk-get-results.ts';
import { attachmentsOf, revisionKey, revisionOf } from '../../../protocol/revisions.ts';
import type { Attachment, Doc } from '../../../protocol/types.ts';
import { isString } from '../../../util/guards.ts';
import {
  bulkGetInit,
  type DownloadContext,
  StreamedRequest,
  streamResults,
} from '../streamed-request.ts';
import { AttachmentBuffer } from './attachment-buffer.ts';
import { receiveBase64, type ReceivedData } from './integrity.ts';

/** The data of a document's attachments, by their names. */
export type ReceivedAttachments = Map<string, ReceivedData>;

/** One attachment of a multipart response. */
interface Part {
  name: string | undefined;
  /** Its `Content-Encoding`, or an empty string. */
  encoding: string;
  buffer: AttachmentBuffer;
}

export class BulkAttachmentRequest {
  /** What has arrived for each requested document. It remains valid if the request fails. */
  readonly received = new Map<Doc, ReceivedAttachments>();
  readonly #docsByRevision: Map<string, Doc>;
  readonly #context: DownloadContext;
  readonly #request: StreamedRequest;

  /** @param docs - Distinct revisions with attachment stubs. */
  constructor(docs: Doc[], context: DownloadContext) {
    this.#docsByRevision = new Map(docs.map((doc) => [revisionKey(revisionOf(doc)), doc]));
    this.#context = context;
    const stubs = docs.flatMap(attachmentsOf).map(([, stub]) => stub);
    this.#request = new StreamedRequest('Fetching attachments', context, stubs);
  }

  send(path: string): Promise<void> {
    const isMultipart = this.#context.planned.plan.method === 'multipartAttachments';
    const revisions = Array.from(this.#docsByRevision.values(), revisionOf);
    const init = bulkGetInit(revisions, isMultipart ? 'multipart/mixed' : undefined);
    const settings = { ...init.settings, isAttachment: true };
    return this.#request.send(path, { ...init, settings }, (response) => {
      // A server may ignore the `Accept` header.
      const contentType = getHeader(response, 'content-type') ?? '';
      return contentType.startsWith('multipart/')
        ? this.#readMultipart(response, contentType)
        : this.#readJson(response);
    });
  }

  async #readJson(response: HttpResponse): Promise<void> {
    await streamResults(this.#request, response, ({ results }) => {
      for (const copy of results.flatMap((result) => docsOf(result.docs))) {
        const doc = this.#findRequested(copy);
        if (doc) this.received.set(doc, decodeInline(copy, doc));
      }
    });
  }

  async #readMultipart(response: HttpResponse, contentType: string): Promise<void> {
    const chunks = readChunks(response, this.#request.maxBodyBytes);
    const parts: Part[] = [];
    const decodings: Promise<void>[] = [];
    const host: MultipartHost = {
      readChunk: () =>
        this.#request.read(async (onData) => {
          const { done, value: chunk } = await chunks.next();
          if (done) return undefined;
          onData(chunk.length);
          return chunk;
        }),
      openAttachment({ filename, contentEncoding = '', contentLength }) {
        const buffer = new AttachmentBuffer(contentLength);
        parts.push({ name: filename, encoding: contentEncoding, buffer });
        return (chunk) => {
          if (isBytes(chunk)) buffer.push(chunk);
        };
      },
      endDocument: (json) => {
        const copy: unknown = JSON.parse(createTextDecoder().decode(json));
        if (!isDoc(copy)) throw new TypeError('the part is not a document');
        decodings.push(this.#storeParts(copy, parts.splice(0)));
      },
    };
    try {
      await requireEngine().readMultipart(host, contentType);
    } catch (error) {
      // The engine throws a string if the response is malformed.
      throw isString(error) ? new InvalidPartError(error) : error;
    } finally {
      await Promise.all(decodings);
    }
  }

  async #storeParts(copy: Doc, parts: Part[]): Promise<void> {
    const doc = this.#findRequested(copy);
    if (!doc) return;
    const { log } = this.#context.source;
    this.received.set(doc, await decodeParts(requestedAttachments(copy, doc), parts, log));
  }

  #findRequested(copy: Doc): Doc | undefined {
    return this.#docsByRevision.get(revisionKey(revisionOf(copy)));
  }
}

/** Returns the attachments of the response's copy that the stubs of `doc` describe. */
function requestedAttachments(copy: Doc, doc: Doc): [string, Attachment][] {
  const stubs = doc._attachments;
  return attachmentsOf(copy).filter(([name, entry]) => entry?.digest === stubs?.[name]?.digest);
}

/** @throws if data is not base64. */
function decodeInline(copy: Doc, doc: Doc): ReceivedAttachments {
  const received: ReceivedAttachments = new Map();
  for (const [name, attachment] of requestedAttachments(copy, doc)) {
    // Only the stub has the length.
    const stub = { ...attachment, ...doc._attachments?.[name] };
    if (isString(attachment.data)) received.set(name, receiveBase64(attachment.data, stub));
  }
  return received;
}

/** Decodes the parts that have followed a document, and leaves out the invalid ones. */
async function decodeParts(
  stubs: [string, Attachment][],
  parts: Part[],
  log: Log,
): Promise<ReceivedAttachments> {
  const received: ReceivedAttachments = new Map();
  const decode = async ([name, stub]: [string, Attachment]) => {
    // CouchDB does not escape names (`couch_httpd_multipart:atts_to_mp`). One with a line break
    // does not arrive intact, and may then equal another.
    const [part, ...others] = parts.filter((candidate) => candidate.name === name);
    if (!stub.follows || !part || others.length > 0) return;
    try {
      received.set(name, await part.buffer.finishStored(stub, part.encoding));
    } catch (error) {
      log.warn('An attachment in a multipart response is invalid', error);
    }
  };
  await Promise.all(stubs.map(decode));
  return received;
}

// Sends the GET for one attachment, and continues an interrupted one with `Range`.
//
// Only the digest decides whether joined bytes are right. Across origins, CouchDB neither exposes
// `Content-Range` nor allows `If-Range`, whereas `Range: bytes=N-` needs no permission.
// See https://fetch.spec.whatwg.org/#cors-safelisted-request-header
import { hasStatus } from '../../../core/errors.ts';
import { bodyOf, readChunks } from '../../../http/body.ts';
import { isPermanent, mayBeOutage } from '../../../http/error-classes.ts';
import { getHeader, type HttpResponse } from '../../../http/types.ts';
import { type BinaryData, byteLengthOf, isBytes } from '../../../platform/binary.ts';
import { isNodeBuild } from '../../../platform/environment.ts';
import { computeDigest } from '../../../platform/md5.ts';
import { attachmentsOf } from '../../../protocol/revisions.ts';
import type { Attachment, Doc } from '../../../protocol/types.ts';
import { totalStubBytes } from '../../common/attachments.ts';
import { type DownloadContext, StreamedRequest } from '../streamed-request.ts';
import { AttachmentBuffer } from './attachment-buffer.ts';
import { isVerifiable } from './integrity.ts';
import type { PartialDownload } from './partial-downloads.ts';

export const OPERATION = 'Fetching attachments';

const PARTIAL_CONTENT = 206;

/** A proxy or a preflight that blocks `Range` may look like a network error, but one is no proof. */
const MAX_RANGE_FAILURES = 2;

/** The whole attachment, which `fetch` has already decompressed. */
export interface ResponseBody {
  data: BinaryData;
  /** `undefined` if the platform cannot read the data. */
  digest: string | undefined;
}

interface GetResult {
  response: HttpResponse;
  body: ResponseBody;
}

/** Send it exactly once. */
export class ResumableGet {
  readonly #doc: Doc;
  readonly #stub: Attachment;
  readonly #context: DownloadContext;
  #hasReceivedData = false;

  constructor(doc: Doc, stub: Attachment, context: DownloadContext) {
    this.#doc = doc;
    this.#stub = stub;
    this.#context = context;
  }

  /** @throws like {@link StreamedRequest.send}. What has arrived is kept for the next try. */
  async send(path: string): Promise<GetResult> {
    const partial = this.#context.source.partialDownloads.take(this.#stub);
    const resumed = partial && (await this.#resume(path, partial));
    return resumed ?? this.#request(path);
  }

  /** Returns `undefined` if the download has to start over. */
  async #resume(path: string, partial: PartialDownload): Promise<GetResult | undefined> {
    const { partialDownloads, log } = this.#context.source;
    try {
      const result = await this.#request(path, partial.buffer);
      const isJoined = result.response.status === PARTIAL_CONTENT;
      if (!isJoined || result.body.digest === partial.digest) return result;
      log.warn('A resumed attachment does not match its digest; downloading all of it');
    } catch (error) {
      if (this.#hasReceivedData) throw error;
      partialDownloads.keep(partial);
      if (!(await this.#mayBeCausedByRange(error))) throw error;
      partial.failureCount += 1;
      const isTransient = mayBeOutage(error) && !isPermanent(error);
      if (isTransient && partial.failureCount < MAX_RANGE_FAILURES) throw error;
      partialDownloads.take(this.#stub);
      log.warn('Resuming an attachment failed; downloading all of it', error);
    }
    return undefined;
  }

  async #mayBeCausedByRange(error: unknown): Promise<boolean> {
    const { source, planned } = this.#context;
    return !planned.signal.aborted && !hasStatus(error, 429) && source.liveness.isResponding();
  }

  /** @param start - The bytes that need not be sent again. The server may ignore that. */
  #request(path: string, start?: AttachmentBuffer): Promise<GetResult> {
    const request = new StreamedRequest(OPERATION, this.#context, [this.#stub]);
    const headers = start && { range: `bytes=${start.byteLength}-` };
    return request.send(path, { settings: { isAttachment: true, headers } }, async (response) => {
      const isRest = response.status === PARTIAL_CONTENT;
      const body = await this.#readBody(response, request, isRest ? start : undefined);
      return { response, body };
    });
  }

  async #readBody(
    response: HttpResponse,
    request: StreamedRequest,
    start: AttachmentBuffer | undefined,
  ): Promise<ResponseBody> {
    const { log } = this.#context.source;
    const { onDownload } = this.#context;
    const wholeBody = await request.readWhole(async () => readUnlessStream(response));
    // PouchDB would store this `Blob` as it is.
    if (wholeBody && !isBytes(wholeBody)) {
      request.recordData(byteLengthOf(wholeBody));
      const digest = await computeDigest(wholeBody).catch(log.ignoreFailureOf('Reading a Blob'));
      return { data: wholeBody, digest };
    }
    const buffer = start ?? new AttachmentBuffer(this.#stub.length);
    try {
      await request.read(async (onData) => {
        const chunks = wholeBody ? [wholeBody] : readChunks(response, request.maxBodyBytes);
        for await (const chunk of chunks) {
          onData(chunk.length);
          buffer.push(chunk);
          this.#hasReceivedData = true;
          onDownload?.({
            type: 'fileArriving',
            digest: this.#stub.digest,
            byteCount: buffer.byteLength,
          });
        }
      });
    } catch (error) {
      if (this.#hasReceivedData && this.#allowsRange(response)) this.#keep(buffer);
      throw error;
    }
    return buffer.finish(this.#stub.content_type);
  }

  /** CouchDB has no ranges of what it stores compressed, and the app may only decrypt a whole body. */
  #allowsRange(response: HttpResponse): boolean {
    const { mayTransformBodies } = this.#context.source.transport;
    return getHeader(response, 'accept-ranges') !== 'none' && !mayTransformBodies;
  }

  #keep(buffer: AttachmentBuffer): void {
    const { source, planned } = this.#context;
    const stub = this.#stub;
    if (!isVerifiable(stub) || buffer.byteLength >= stub.length) return;
    source.partialDownloads.keep({
      digest: stub.digest,
      buffer,
      totalBytes: stub.length,
      revisionBytes: totalStubBytes(attachmentsOf(this.#doc)),
      failureCount: 0,
    });
    planned.reportKept(buffer.byteLength);
  }
}

/** PouchDB only requires `blob()` of the app's response, or `buffer()` in its Node build. */
function readUnlessStream(response: HttpResponse): Promise<BinaryData> | undefined {
  if (bodyOf(response)) return undefined;
  return !isNodeBuild() && response.blob ? response.blob() : response.buffer?.();
}

// Sends a planned request for one attachment.
//
// Each attachment has its own GET, as in PouchDB. If a proxy may have altered its path, or has
// altered the response, the revision is requested as JSON with all attachments inline.
import {
  badShapeError,
  isLoginFailure,
  isMissingRevision,
  requestError,
  type RequestContext,
} from '../../../errors.js';
import { isThrottled, mayBeOutage, responseStatusOf } from '../../../http/retry-policy.js';
import {
  getHeader,
  isHtml,
  JSON_HEADERS,
  type HttpResponse,
  type AdapterInit,
} from '../../../http/types.js';
import { byteLengthOf, type BinaryData } from '../../../platform/binary.js';
import { computeDigest } from '../../../platform/md5.js';
import { isDoc, isRawBulkGetResult } from '../../../protocol/bulk-get.js';
import {
  attachmentPath,
  documentPath,
  hasAttachmentPath,
  hasSafeAttachmentPath,
  hasSafeDocumentPath,
} from '../../../protocol/paths.js';
import type { Attachment, BulkGetRow, Doc } from '../../../protocol/types.js';
import { getString, isArray } from '../../../util/guards.js';
import { startsAsHtml } from '../../download/sniff-html.js';
import { StreamedRequest, type DownloadContext } from './streamed-request.js';
import { AttachmentGet, OPERATION, type ResponseBody } from './attachment-get.js';
import {
  contradictsDigest,
  findMismatch,
  integrityCheckerOf,
  receiveBase64,
  type ReceivedData,
} from './integrity.js';

/** With `att_encoding_info`, the response shows which digests are those of compressed data. */
const INLINE_QUERY = 'attachments=true&att_encoding_info=true';

/** The JSON response with all attachments of a revision, which their downloads share. */
export interface SharedResponse {
  attachments?: Promise<Doc['_attachments']>;
  /** It has shown that the server no longer has the revision. */
  isRevisionMissing?: boolean;
}

export class AttachmentDownload {
  readonly #doc: Doc;
  readonly #shared: SharedResponse;
  readonly #options: DownloadContext;
  readonly #context: RequestContext;

  /** @param doc - A revision with attachment stubs. */
  constructor(doc: Doc, shared: SharedResponse, options: DownloadContext) {
    this.#doc = doc;
    this.#shared = shared;
    this.#options = options;
    this.#context = { operation: OPERATION, url: options.source.baseUrl };
  }

  /**
   * Returns the attachment's data in a form that `bulkDocs` accepts. Data that does not match the
   * stub is downloaded again.
   *
   * @param received - Data that has arrived in another way, and is used if it is intact.
   */
  async fetch(name: string, stub: Attachment, received?: ReceivedData): Promise<BinaryData> {
    const { transport, sharedDownloads } = this.#options.source;
    const download = () => this.#fetchIntact(name, stub, received);
    // The app's `fetch` may return other data for each document.
    if (transport.mayTransformBodies) return (await download()).data;
    return sharedDownloads.fetch(stub, download);
  }

  async #fetchIntact(
    name: string,
    stub: Attachment,
    received?: ReceivedData,
  ): Promise<ReceivedData> {
    const { source } = this.#options;
    const first = received ?? (await this.#download(name, stub));
    const downloadAgain = (previous: ReceivedData) => this.#downloadAgain(name, stub, previous);
    const checker = integrityCheckerOf(source);
    const intact = await checker.selectIntact(stub, first, downloadAgain, source.log);
    if (!intact) throw this.#permanentError(`every download of ${JSON.stringify(name)} is damaged`);
    return intact;
  }

  async #downloadAgain(
    name: string,
    stub: Attachment,
    previous: ReceivedData,
  ): Promise<ReceivedData> {
    const { transport } = this.#options.source;
    if (previous.isAlteredByProxy) {
      if (!transport.mayTransformBodies) return this.#fetchInline(name, stub);
      // The app's `fetch` may have decrypted the data, so JSON only repairs a truncation.
      const inline = await this.#fetchInline(name, stub).catch((error: unknown) => {
        if (mayBeOutage(error) || isThrottled(error)) throw error;
      });
      if (inline && (await startsWith(inline, previous))) return inline;
    }
    return this.#download(name, stub, createCacheBuster());
  }

  /** @param cacheBuster - Is appended to the query. */
  async #download(name: string, stub: Attachment, cacheBuster = ''): Promise<ReceivedData> {
    const id = this.#doc._id;
    if (hasSafeAttachmentPath(id, name) || this.#options.source.partialDownloads.has(stub)) {
      const received = await this.#fetchByPath(name, stub, cacheBuster);
      return received ?? this.#fetchInline(name, stub, cacheBuster);
    }
    try {
      return await this.#fetchInline(name, stub, cacheBuster);
    } catch (error) {
      const isConclusive =
        this.#shared.isRevisionMissing || isLoginFailure(error) || isThrottled(error);
      if (isConclusive || !hasAttachmentPath(id, name)) throw error;
      // The JSON may be too large for the connection, and most servers do receive the path
      // unchanged.
      const received = await this.#fetchByPath(name, stub, cacheBuster);
      if (!received) throw error;
      return received;
    }
  }

  /** Returns `undefined` if the path does not identify this attachment. */
  async #fetchByPath(
    name: string,
    stub: Attachment,
    cacheBuster: string,
  ): Promise<ReceivedData | undefined> {
    const { _id: id, _rev: rev } = this.#doc;
    // Without `rev`, the server would return the winning revision's attachment.
    const path = `${attachmentPath(id, name)}?rev=${encodeURIComponent(rev)}${cacheBuster}`;
    try {
      const { response, body } = await new AttachmentGet(this.#doc, stub, this.#options).send(path);
      const isVerified = hasSafeAttachmentPath(id, name) || matchesDigest(response, body, stub);
      if (!isVerified) return undefined;
      const received = checkBody(response, body, stub);
      // What the app's `fetch` returns for this request is what PouchDB would store.
      const isFromApp = this.#options.source.transport.mayTransformBodies;
      if (received.mismatch === 'length' && (await this.#isProxyPage(response, body, stub))) {
        if (isFromApp) throw badShapeError(this.#context, 'the response is an HTML page');
        return undefined;
      }
      return received;
    } catch (error) {
      const mayBeWrongPath = responseStatusOf(error) === 400 || responseStatusOf(error) === 404;
      if (mayBeWrongPath && !(await this.#options.source.isRefusing())) return undefined;
      throw error;
    }
  }

  /**
   * Whether a response with the wrong length is a page such as that of a captive portal. A second
   * download cannot show that, because it gets the same page.
   */
  async #isProxyPage(
    response: HttpResponse,
    body: ResponseBody,
    stub: Attachment,
  ): Promise<boolean> {
    if (!isHtml(getHeader(response, 'content-type'))) return false;
    // The header is not enough: Express and PHP label any text as HTML by default.
    if (!isHtml(stub.content_type) && (await startsAsHtml(body.data))) return true;
    // The attachment may be decrypted. A portal would replace the database's information too.
    const probe = this.#options.source.requestJson('', { operation: OPERATION, isOptional: true });
    return probe.then(() => false, mayBeOutage);
  }

  /** The attachments of the revision share one request, unless there is a `cacheBuster`. */
  async #fetchInline(name: string, stub: Attachment, cacheBuster = ''): Promise<ReceivedData> {
    const shared = this.#shared;
    if (cacheBuster) shared.attachments = undefined;
    shared.attachments ??= this.#fetchInlineAttachments(cacheBuster).catch((error: unknown) => {
      shared.attachments = undefined;
      throw error;
    });
    const { data, encoding, encoded_length } = (await shared.attachments)?.[name] ?? {};
    if (typeof data !== 'string') {
      throw this.#permanentError(`the response lacks the attachment ${JSON.stringify(name)}`);
    }
    return receiveBase64(data, { ...stub, encoding, encoded_length });
  }

  async #fetchInlineAttachments(cacheBuster: string): Promise<Doc['_attachments']> {
    const { _id: id, _rev: rev } = this.#doc;
    const row = hasSafeDocumentPath(id)
      ? await this.#getRevision(cacheBuster)
      : await this.#bulkGetRevision();
    if (row.ok?._id === id && row.ok._rev === rev) return row.ok._attachments;
    this.#shared.isRevisionMissing = row.missing === rev || isMissingRevision(row.error);
    throw this.#permanentError(getString(row.error, 'reason') ?? 'the response lacks the revision');
  }

  async #getRevision(cacheBuster: string): Promise<BulkGetRow> {
    const { _id: id, _rev: rev } = this.#doc;
    try {
      const query = `rev=${encodeURIComponent(rev)}&${INLINE_QUERY}${cacheBuster}`;
      const body = await this.#requestJson(`${documentPath(id)}?${query}`, {});
      return isDoc(body) ? { ok: body } : {};
    } catch (error) {
      if (isMissingRevision(error)) return { error };
      // A `fetch` that builds its own responses may have taken this one for an attachment.
      const mayBeMisread = mayBeOutage(error) && !this.#options.source.transport.streamsResponses;
      if (mayBeMisread) return this.#bulkGetRevision();
      throw error;
    }
  }

  /** Sends the ID in the body, where a proxy does not alter it. */
  async #bulkGetRevision(): Promise<BulkGetRow> {
    const body = JSON.stringify({ docs: [{ id: this.#doc._id, rev: this.#doc._rev }] });
    const { results } = await this.#requestJson(`_bulk_get?${INLINE_QUERY}`, {
      method: 'POST',
      body,
    });
    const [result] = isArray(results) ? results : [];
    return isRawBulkGetResult(result) ? (result.docs[0] ?? {}) : {};
  }

  #requestJson(path: string, init: Partial<AdapterInit>): Promise<Record<string, unknown>> {
    const settings = { headers: JSON_HEADERS, isAttachment: true };
    return new StreamedRequest(OPERATION, this.#options).sendForJson(path, { ...init, settings });
  }

  /** Its code prevents retries. */
  #permanentError(reason: string): Error {
    return requestError(this.#context, reason, { code: 'fast_sync_attachment', status: 400 });
  }
}

async function startsWith(whole: ReceivedData, start: ReceivedData): Promise<boolean> {
  return (await computeDigest(whole.data.slice(0, byteLengthOf(start.data)))) === start.digest;
}

/** Returns a query parameter that keeps a cache from returning its damaged copy again. */
function createCacheBuster(): string {
  return `&_=${Math.random().toString(36).slice(2)}`;
}

/** Compares the response to a GET with the stub. */
function checkBody(response: HttpResponse, body: ResponseBody, stub: Attachment): ReceivedData {
  const { data, digest } = body;
  const byteLength = byteLengthOf(data);
  // Across origins, CouchDB only exposes `Accept-Ranges`, which is `none` for compressed data.
  const isStoredEncoded = Boolean(stub.encoding) || getHeader(response, 'accept-ranges') === 'none';
  // Only a compressed body has fewer bytes on the network than it yields.
  const contentLength = Number(getHeader(response, 'content-length'));
  const encodedLength =
    isStoredEncoded && contentLength > 0 && contentLength < byteLength ? contentLength : undefined;
  const described = { encoded_length: encodedLength, ...stub };
  const mismatch = findMismatch(described, { byteLength, digest }, isStoredEncoded);
  if (!mismatch) return { data, digest, mismatch };
  const isAlteredByProxy = mismatch === 'length' || contradictsContentMd5(response, body);
  return { data, digest, mismatch, isAlteredByProxy };
}

/** CouchDB sends `Content-MD5`, the hash of the body before it is decompressed. */
function contradictsContentMd5(response: HttpResponse, { digest }: ResponseBody): boolean {
  const md5 = getHeader(response, 'content-md5');
  if (!md5 || getHeader(response, 'content-encoding')) return false;
  return contradictsDigest(digest, `md5-${md5}`);
}

/**
 * Returns false if the response is known to hold another attachment. CouchDB's ETag is the stub's
 * digest, so this also works for compressed attachments.
 */
function matchesDigest(
  response: HttpResponse,
  { digest }: ResponseBody,
  stub: Attachment,
): boolean {
  const md5 = /"([\w+/]{22}==)"/.exec(getHeader(response, 'etag') ?? '')?.[1];
  return md5 ? stub.digest === `md5-${md5}` : !contradictsDigest(digest, stub.digest);
}

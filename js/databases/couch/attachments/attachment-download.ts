// Sends a planned request for one attachment. bulk-attachments.ts requests several at once.
//
// The request is a GET, as in PouchDB. If a proxy may have altered its path, or has altered the
// response, the revision is requested as JSON with all attachments inline.
//
// Response headers only save requests, because a proxy or CORS may hide any of them.
import type { Lookup } from '../../../../pkg/engine.js';
import {
  badShapeError,
  isLoginFailure,
  isMissingRevision,
  type RequestContext,
  requestError,
} from '../../../core/errors.ts';
import { requireEngine } from '../../../engine/engine.ts';
import { isThrottled, mayBeOutage, responseStatusOf } from '../../../http/error-classes.ts';
import {
  type AdapterInit,
  getHeader,
  type HttpResponse,
  isHtml,
  JSON_HEADERS,
} from '../../../http/types.ts';
import { type BinaryData, byteLengthOf } from '../../../platform/binary.ts';
import { computeDigest } from '../../../platform/md5.ts';
import { isBulkGetResult, isDoc } from '../../../protocol/bulk-get-results.ts';
import {
  attachmentPath,
  documentPath,
  hasAttachmentPath,
  hasSafeAttachmentPath,
  hasSafeDocumentPath,
} from '../../../protocol/paths.ts';
import { attachmentsOf, isCompressibleType } from '../../../protocol/revisions.ts';
import type { Attachment, BulkGetRow, Doc } from '../../../protocol/types.ts';
import { getString, isArray } from '../../../util/guards.ts';
import { startsAsHtml } from '../../common/attachments.ts';
import { type DownloadContext, StreamedRequest } from '../streamed-request.ts';
import {
  contradictsDigest,
  findMismatch,
  integrityCheckerOf,
  receiveBase64,
  type ReceivedData,
} from './integrity.ts';
import { OPERATION, type ResponseBody, ResumableGet } from './resumable-get.ts';

/** What the downloads of a revision's attachments share, for all of their tries. */
export interface SharedResponses {
  /** All attachments with their data, from a JSON response. */
  attachments?: Promise<Doc['_attachments']>;
  /** All stubs with their encodings. */
  encodings?: Promise<Doc['_attachments']>;
  /** Complete data that has yet to be checked, by attachment name. A failed check keeps it. */
  readonly unchecked: Map<string, ReceivedData>;
  /** A response has shown that the server no longer has the revision. */
  isRevisionMissing?: boolean;
}

export class AttachmentDownload {
  readonly #doc: Doc;
  readonly #shared: SharedResponses;
  readonly #options: DownloadContext;
  readonly #context: RequestContext;

  /** @param doc - A revision with attachment stubs. */
  constructor(doc: Doc, shared: SharedResponses, options: DownloadContext) {
    this.#doc = doc;
    this.#shared = shared;
    this.#options = options;
    this.#context = { operation: OPERATION, url: options.source.baseUrl };
  }

  /**
   * Returns the attachment's data in a form that `bulkDocs` accepts. Data that does not match the
   * stub is downloaded again.
   */
  async fetch(name: string, stub: Attachment): Promise<BinaryData> {
    const { transport, sharedDownloads } = this.#options.source;
    const download = () => this.#fetchIntact(name, stub);
    // The app's `fetch` may return other data for each document.
    const isShared = !transport.mayTransformBodies;
    const origin = JSON.stringify([this.#doc._id, this.#doc._rev, name]);
    return sharedDownloads.fetch(stub, download, { origin, isShared });
  }

  async #fetchIntact(name: string, stub: Attachment): Promise<ReceivedData> {
    const { source } = this.#options;
    const { unchecked } = this.#shared;
    const first = unchecked.get(name) ?? (await this.#download(name, stub));
    unchecked.set(name, first);
    const checks = {
      isStoredEncoded: () => this.#isStoredEncoded(name),
      downloadAgain: (previous: ReceivedData) => this.#downloadAgain(name, stub, previous),
    };
    const intact = await integrityCheckerOf(source).selectIntact(stub, first, checks, source.log);
    unchecked.delete(name);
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
    const { partialDownloads } = this.#options.source;
    // CouchDB ignores `Range` for compressed data, and with that header, browsers accept no gzip.
    if (partialDownloads.has(stub) && (await this.#isStoredEncoded(name)))
      partialDownloads.take(stub);
    try {
      const { response, body } = await new ResumableGet(this.#doc, stub, this.#options).send(path);
      const isVerified =
        hasSafeAttachmentPath(id, name) ||
        (await this.#holdsAttachment(response, body, name, stub));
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

  /** Whether the response for a path that a proxy may have altered is that of this attachment. */
  async #holdsAttachment(
    response: HttpResponse,
    { data, digest }: ResponseBody,
    name: string,
    stub: Attachment,
  ): Promise<boolean> {
    const md5 = md5OfEtag(response);
    if (md5) return stub.digest === `md5-${md5}`;
    if (!contradictsDigest(digest, stub.digest)) return true;
    // The query names the revision, so only one of its other attachments can take this one's place.
    const isAmbiguous = attachmentsOf(this.#doc).some(
      ([, other]) => other.digest !== stub.digest && decodedLengthOf(other) === stub.length,
    );
    return byteLengthOf(data) === stub.length && !isAmbiguous && this.#isStoredEncoded(name);
  }

  /** Asks whether the server stores the attachment compressed. Returns false if that fails. */
  async #isStoredEncoded(name: string): Promise<boolean> {
    const shared = this.#shared;
    shared.encodings ??= this.#readAttachments('attachmentEncodings');
    try {
      return (await shared.encodings)?.[name]?.encoding === 'gzip';
    } catch (error) {
      shared.encodings = undefined;
      this.#options.source.log.debug('Reading the encodings of attachments failed', error);
      return false;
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
    shared.attachments ??= this.#readAttachments('attachmentData', cacheBuster).catch(
      (error: unknown) => {
        shared.attachments = undefined;
        throw error;
      },
    );
    const { data, encoding, encoded_length } = (await shared.attachments)?.[name] ?? {};
    if (typeof data !== 'string') {
      throw this.#permanentError(`the response lacks the attachment ${JSON.stringify(name)}`);
    }
    return receiveBase64(data, { ...stub, encoding, encoded_length });
  }

  async #readAttachments(lookup: Lookup, cacheBuster = ''): Promise<Doc['_attachments']> {
    const query = requireEngine().queryOf(lookup);
    const { _id: id, _rev: rev } = this.#doc;
    const row = hasSafeDocumentPath(id)
      ? await this.#getRevision(query, cacheBuster)
      : await this.#bulkGetRevision(query);
    if (row.ok?._id === id && row.ok._rev === rev) return row.ok._attachments;
    this.#shared.isRevisionMissing = row.missing === rev || isMissingRevision(row.error);
    throw this.#permanentError(getString(row.error, 'reason') ?? 'the response lacks the revision');
  }

  async #getRevision(query: string, cacheBuster: string): Promise<BulkGetRow> {
    const { _id: id, _rev: rev } = this.#doc;
    try {
      const path = `${documentPath(id)}?rev=${encodeURIComponent(rev)}&${query}${cacheBuster}`;
      const body = await this.#requestJson(path, {});
      return isDoc(body) ? { ok: body } : {};
    } catch (error) {
      if (isMissingRevision(error)) return { error };
      // A `fetch` that builds its own responses may have taken this one for an attachment.
      const mayBeMisread = mayBeOutage(error) && !this.#options.source.transport.streamsResponses;
      if (mayBeMisread) return this.#bulkGetRevision(query);
      throw error;
    }
  }

  /** Sends the ID in the body, where a proxy does not alter it. */
  async #bulkGetRevision(query: string): Promise<BulkGetRow> {
    const body = JSON.stringify({ docs: [{ id: this.#doc._id, rev: this.#doc._rev }] });
    const { results } = await this.#requestJson(`_bulk_get?${query}`, {
      method: 'POST',
      body,
    });
    const [result] = isArray(results) ? results : [];
    return isBulkGetResult(result) ? (result.docs[0] ?? {}) : {};
  }

  #requestJson(path: string, init: Partial<AdapterInit>): Promise<Record<string, unknown>> {
    const settings = { headers: JSON_HEADERS, isAttachment: true };
    const stubs = Object.values(this.#doc._attachments ?? {});
    return new StreamedRequest(OPERATION, this.#options, stubs).sendForJson(path, {
      ...init,
      settings,
    });
  }

  /** Its code prevents retries. */
  #permanentError(reason: string): Error {
    return requestError(this.#context, reason, { code: 'fast_sync_attachment', status: 400 });
  }
}

/** An attachment loses its `length` when its data has arrived. */
function decodedLengthOf({ length, data }: Attachment): number | undefined {
  return data === undefined || typeof data === 'string' ? length : byteLengthOf(data);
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
  // If a client uploaded gzipped data, `length` is the size on the network, which yields more bytes.
  const contentLength = Number(getHeader(response, 'content-length'));
  const wasUploadedEncoded = contentLength === stub.length && contentLength < byteLength;
  // CouchDB has no ranges of compressed data. But a proxy may send this header for all types.
  const wasEncodedByServer =
    getHeader(response, 'accept-ranges') === 'none' && isCompressibleType(stub.content_type);
  const isStoredEncoded = Boolean(stub.encoding) || wasUploadedEncoded || wasEncodedByServer;
  const described = wasUploadedEncoded ? { ...stub, encoded_length: contentLength } : stub;
  const mismatch = findMismatch(described, { byteLength, digest }, isStoredEncoded);
  if (!mismatch) return { data, digest, mismatch };
  const isAlteredByProxy = mismatch === 'length' || contradictsHeaders(response, body);
  return { data, digest, mismatch, isAlteredByProxy };
}

/** Before version 3.4, CouchDB also sends the hash as `Content-MD5`. A proxy may hide either. */
function contradictsHeaders(response: HttpResponse, { digest }: ResponseBody): boolean {
  const md5 = md5OfEtag(response) ?? getHeader(response, 'content-md5');
  return Boolean(md5) && contradictsDigest(digest, `md5-${md5}`);
}

/** CouchDB's ETag is the hash in the stub's digest, even for compressed data. */
function md5OfEtag(response: HttpResponse): string | undefined {
  return /"([\w+/]{22}==)"/.exec(getHeader(response, 'etag') ?? '')?.[1];
}

// Downloads the attachments of one revision from a server, without multipart.
//
// Each attachment has its own GET, as in PouchDB. If a proxy may have altered its path, or the GET
// returns the wrong bytes, the revision is requested as JSON with all attachments inline.
import type { HttpDatabase } from '../database/http-database.js';
import { isLoginFailure, isMissingRevision, requestError, type RequestContext } from '../errors.js';
import {
  bodyOf,
  parseJsonResponse,
  readChunks,
  readText,
  responseError,
  streamText,
} from '../http/body.js';
import { isThrottled, MIN_BYTES_PER_MS } from '../http/retry-policy.js';
import { getHeader, JSON_HEADERS, type HttpResponse, type RequestSettings } from '../http/types.js';
import { byteLengthOf, decodeBase64, isBytes, type BinaryData } from '../platform/binary.js';
import { isNodeBuild } from '../platform/environment.js';
import { isDoc, isRawBulkGetResult } from '../protocol/bulk-get.js';
import {
  attachmentPath,
  documentPath,
  hasAttachmentPath,
  hasSafeAttachmentPath,
  hasSafeDocumentPath,
} from '../protocol/paths.js';
import { attachmentsOf } from '../protocol/revisions.js';
import type { Attachment, BulkGetRow, Doc } from '../protocol/types.js';
import type { StatsCollector } from '../stats.js';
import { getString, isArray } from '../util/guards.js';
import { AttachmentBuffer } from './buffer.js';
import type { AttachmentScheduler } from './scheduler.js';

const OPERATION = 'Fetching attachments';

export interface DownloadOptions {
  source: HttpDatabase;
  scheduler: AttachmentScheduler;
  stats: StatsCollector;
  /** Pass this only if the caller detects stalls. Without it, the HTTP client applies a timeout. */
  signal?: AbortSignal;
}

interface DownloadRequest {
  method?: string;
  body?: string;
  settings?: RequestSettings;
  expectedBytes?: number;
}

export class AttachmentDownload {
  readonly #doc: Doc;
  readonly #options: DownloadOptions;
  readonly #context: RequestContext;
  #inlineAttachments: Promise<Doc['_attachments']> | undefined;
  #isRevisionMissing = false;

  /** @param doc - A revision with attachment stubs. */
  constructor(doc: Doc, options: DownloadOptions) {
    this.#doc = doc;
    this.#options = options;
    this.#context = { operation: OPERATION, url: options.source.baseUrl };
  }

  /** Whether a download has failed because the server no longer has the revision. */
  get isRevisionMissing(): boolean {
    return this.#isRevisionMissing;
  }

  /** Returns the attachment's data in a form that `bulkDocs` accepts. */
  async fetch(name: string, stub: Attachment): Promise<BinaryData | string> {
    const id = this.#doc._id;
    if (hasSafeAttachmentPath(id, name)) {
      return (await this.#fetchByPath(name, stub)) ?? this.#fetchInline(name);
    }
    try {
      return await this.#fetchInline(name);
    } catch (error) {
      const isConclusive = this.#isRevisionMissing || isLoginFailure(error) || isThrottled(error);
      if (isConclusive || !hasAttachmentPath(id, name)) throw error;
      // The JSON may be too large for the connection, and most servers do receive the path
      // unchanged.
      const data = await this.#fetchByPath(name, stub);
      if (!data) throw error;
      return data;
    }
  }

  /** Returns `undefined` if the path does not identify this attachment. */
  #fetchByPath(name: string, stub: Attachment): Promise<BinaryData | undefined> {
    const { _id: id, _rev: rev } = this.#doc;
    // Without `rev`, the server would return the winning revision's attachment.
    const path = `${attachmentPath(id, name)}?rev=${encodeURIComponent(rev)}`;
    return this.#request(path, { expectedBytes: stub.length }, async (response) => {
      if (!response.ok) {
        const text = await readText(response);
        const mayBeWrongPath = response.status === 400 || response.status === 404;
        if (mayBeWrongPath) return undefined;
        throw responseError(response, text, this.#context);
      }
      // Without a signal, the client has already buffered the body, and allocating again is
      // wasteful.
      const buffer = new AttachmentBuffer(this.#options.signal ? stub.length : undefined);
      const data = await this.#readBody(response, buffer, stub);
      if (contradictsContentMd5(response, buffer)) return undefined;
      const isVerified = hasSafeAttachmentPath(id, name) || matchesDigest(response, buffer, stub);
      return isVerified ? data : undefined;
    });
  }

  /**
   * Returns `undefined` if the length differs from the length in the stub. Either a proxy has
   * truncated the body, or a client uploaded it gzipped, in which case CouchDB reports the
   * compressed length.
   */
  async #readBody(
    response: HttpResponse,
    buffer: AttachmentBuffer,
    stub: Attachment,
  ): Promise<BinaryData | undefined> {
    // React Native cannot build a `Blob` from bytes.
    if (!isNodeBuild() && !bodyOf(response) && response.blob) {
      const blob = await response.blob();
      const size = byteLengthOf(blob);
      return size === (stub.length ?? size) ? blob : undefined;
    }
    // PouchDB's Node build only requires `buffer()` of the app's response.
    const wholeBody = bodyOf(response) ? undefined : await response.buffer?.();
    for await (const chunk of isBytes(wholeBody) ? [wholeBody] : readChunks(response)) {
      buffer.push(chunk);
      this.#options.scheduler.recordActivity();
    }
    return buffer.finishDecoded(stub);
  }

  async #fetchInline(name: string): Promise<BinaryData | string> {
    this.#inlineAttachments ??= this.#fetchInlineAttachments();
    const attachment = (await this.#inlineAttachments)?.[name];
    if (typeof attachment?.data !== 'string') {
      throw this.#permanentError(`the response lacks the attachment ${JSON.stringify(name)}`);
    }
    try {
      return decodeBase64(attachment.data, attachment.content_type);
    } catch {
      // React Native cannot build a `Blob` from bytes. `bulkDocs` also accepts and validates
      // base64.
      return attachment.data;
    }
  }

  async #fetchInlineAttachments(): Promise<Doc['_attachments']> {
    const { _id: id, _rev: rev } = this.#doc;
    const row = hasSafeDocumentPath(id) ? await this.#getRevision() : await this.#bulkGetRevision();
    if (row.ok?._id === id && row.ok._rev === rev) return row.ok._attachments;
    this.#isRevisionMissing = row.missing === rev || isMissingRevision(row.error);
    throw this.#permanentError(getString(row.error, 'reason') ?? 'the response lacks the revision');
  }

  async #getRevision(): Promise<BulkGetRow> {
    const { _id: id, _rev: rev } = this.#doc;
    try {
      const path = `${documentPath(id)}?rev=${encodeURIComponent(rev)}&attachments=true`;
      const body = await this.#requestJson(path, {});
      return isDoc(body) ? { ok: body } : {};
    } catch (error) {
      if (isMissingRevision(error)) return { error };
      throw error;
    }
  }

  /** Sends the ID in the body, where a proxy does not alter it. */
  async #bulkGetRevision(): Promise<BulkGetRow> {
    const body = JSON.stringify({ docs: [{ id: this.#doc._id, rev: this.#doc._rev }] });
    const { results } = await this.#requestJson('_bulk_get?attachments=true', {
      method: 'POST',
      body,
    });
    const [result] = isArray(results) ? results : [];
    return isRawBulkGetResult(result) ? (result.docs[0] ?? {}) : {};
  }

  #requestJson(path: string, request: DownloadRequest): Promise<Record<string, unknown>> {
    const { scheduler, stats } = this.#options;
    const settings = { headers: JSON_HEADERS, isCountedByCaller: true };
    return this.#request(path, { ...request, settings }, async (response) => {
      const text = await streamText(response, () => scheduler.recordActivity());
      stats.recordRequest('attachments', text.length);
      return parseJsonResponse(response, text, this.#context);
    });
  }

  /** Sends a request through the scheduler. An error of `readResponse` is retried too. */
  #request<T>(
    path: string,
    { expectedBytes, settings, ...init }: DownloadRequest,
    readResponse: (response: HttpResponse) => Promise<T>,
  ): Promise<T> {
    const { source, scheduler, signal } = this.#options;
    const send = async (hasTimedOut: boolean) => {
      // A `fetch` that buffers responses shows no progress until the transfer is complete.
      const transferMs = hasTimedOut ? this.#totalStubBytes() / MIN_BYTES_PER_MS : 0;
      const timeoutMs = source.stallTimeoutMs + transferMs;
      const allSettings = { ...settings, operation: OPERATION, timeoutMs };
      return readResponse(await source.fetch(path, { ...init, signal, settings: allSettings }));
    };
    return scheduler.run(send, { signal, expectedBytes });
  }

  #totalStubBytes(): number {
    return attachmentsOf(this.#doc).reduce((sum, [, { length = 0 }]) => sum + length, 0);
  }

  /** The status 400 prevents retries. */
  #permanentError(reason: string): Error {
    return requestError(this.#context, reason, { code: 'fast_sync_attachment', status: 400 });
  }
}

/** CouchDB sends `Content-MD5` for attachments that it stores uncompressed. */
function contradictsContentMd5(response: HttpResponse, buffer: AttachmentBuffer): boolean {
  const md5 = getHeader(response, 'content-md5');
  if (!md5 || getHeader(response, 'content-encoding')) return false;
  return buffer.contradictsDigest(`md5-${md5}`);
}

/**
 * Returns false if the response is known to hold another attachment. CouchDB's ETag is the stub's
 * digest, so this also works for compressed attachments, and in browsers, which compute no MD5.
 */
function matchesDigest(
  response: HttpResponse,
  buffer: AttachmentBuffer,
  stub: Attachment,
): boolean {
  const md5 = /"([\w+/]{22}==)"/.exec(getHeader(response, 'etag') ?? '')?.[1];
  return md5 ? stub.digest === `md5-${md5}` : !buffer.contradictsDigest(stub.digest);
}

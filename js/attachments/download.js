// Downloads attachments from a server without a multipart stream.
import { answerOf } from '../database/http-database.js';
import { isLoginFailure, tellsGone, toError } from '../errors.js';
import {
  attachmentPath,
  documentPath,
  hasAttachmentPath,
  isSafeAttachment,
  isSafeId,
} from '../protocol/paths.js';
import { bodyOf, inNode } from '../platform/environment.js';
import { chunks, readText, textOf } from '../http/body.js';
import { isThrottled, MIN_BYTES_PER_MS } from '../http/retry.js';
import { Bytes, fromBase64, sizeOf } from './buffer.js';

const DOING = 'Fetching attachments';

/**
 * The attachments of one revision. Each has its own GET, as in PouchDB. If its path cannot be trusted
 * or yields the wrong bytes, the revision is fetched once as JSON, with all attachments inline.
 */
export class AttachmentDownload {
  #remote;
  #lanes;
  #doc;
  #signal;
  /** `_attachments` of the revision as JSON. @type {Promise<any> | undefined} */
  #inline;

  /**
   * @param {import('../database/http-database.js').Remote} remote
   * @param {import('./scheduler.js').Lanes} lanes
   * @param {any} doc with attachment stubs
   * @param {AbortSignal} [signal] given by a caller that detects stalls itself; otherwise the transport does
   */
  constructor(remote, lanes, doc, signal) {
    this.#remote = remote;
    this.#lanes = lanes;
    this.#doc = doc;
    this.#signal = signal;
  }

  /**
   * @param {string} name
   * @returns {Promise<any>} the attachment's `data`, as `bulkDocs` takes it
   * @throws an error with `isGone` if the server reliably reports the revision as missing
   */
  async get(name) {
    const id = this.#doc._id;
    if (isSafeAttachment(id, name)) return (await this.#getByPath(name)) ?? this.#getInline(name);
    try {
      return await this.#getInline(name);
    } catch (/** @type {any} */ error) {
      if (
        error.isGone ||
        isLoginFailure(error) ||
        isThrottled(error) ||
        !hasAttachmentPath(id, name)
      )
        throw error;
      // The JSON may be too large for the connection, and most servers do get the path unchanged.
      const data = await this.#getByPath(name);
      if (!data) throw error;
      return data;
    }
  }

  /** @param {string} name @returns {Promise<any>} undefined if the path does not yield this attachment */
  #getByPath(name) {
    const {
      _id: id,
      _rev: rev,
      _attachments: { [name]: stub },
    } = this.#doc;
    // Without `rev`, a losing leaf would get the winner's bytes.
    const path = `${attachmentPath(id, name)}?rev=${encodeURIComponent(rev)}`;
    return this.#request(
      path,
      {},
      async (response) => {
        if (!response.ok) {
          const text = await textOf(response);
          return [400, 404].includes(response.status)
            ? undefined
            : answerOf(response, text, DOING, this.#remote.base);
        }
        const bytes = new Bytes(this.#signal ? stub.length : -1);
        const data = await this.#readBody(response, bytes, stub);
        // CouchDB sends Content-MD5 for attachments that it stores uncompressed.
        const md5 =
          !response.headers.get('content-encoding') && response.headers.get('content-md5');
        if (md5 && bytes.digestMismatch(`md5-${md5}`)) return undefined;
        return isSafeAttachment(id, name) || matchesDigest(response, bytes, stub)
          ? data
          : undefined;
      },
      stub.length,
    );
  }

  /**
   * @param {any} response @param {Bytes} bytes collects the body @param {any} stub
   * @returns {Promise<any>} undefined if the length is not the stub's: a proxy truncated the body, or a
   *   client uploaded it compressed and CouchDB reports the compressed length
   */
  async #readBody(response, bytes, stub) {
    // React Native cannot build a Blob from bytes.
    if (!inNode && !bodyOf(response) && response.blob) {
      const blob = await response.blob();
      return sizeOf(blob) === (stub.length ?? sizeOf(blob)) ? blob : undefined;
    }
    const body =
      !bodyOf(response) && response.buffer ? [await response.buffer()] : chunks(response);
    for await (const chunk of body) {
      bytes.push(chunk);
      this.#lanes.move();
    }
    return bytes.plain(stub);
  }

  /** @param {string} name */
  async #getInline(name) {
    this.#inline ??= this.#fetchInline();
    const attachment = (await this.#inline)?.[name];
    if (typeof attachment?.data !== 'string')
      throw this.#error(`the response lacks the attachment ${JSON.stringify(name)}`);
    try {
      return fromBase64(attachment.data, attachment.content_type);
    } catch {
      // React Native cannot build a Blob from bytes. `bulkDocs` also takes base64, and validates it.
      return attachment.data;
    }
  }

  async #fetchInline() {
    const { _id: id, _rev: rev } = this.#doc;
    const row = await (isSafeId(id) ? this.#getRow(id, rev) : this.#bulkGetRow(id, rev));
    if (row?.ok?._id === id && row.ok._rev === rev) return row.ok._attachments;
    const isGone = row?.missing === rev || Boolean(row?.error && tellsGone(row.error));
    throw Object.assign(this.#error(row?.error?.reason ?? 'the response lacks the revision'), {
      isGone,
    });
  }

  /** @param {string} id @param {string} rev @returns {Promise<any>} shaped like a row of `_bulk_get` */
  async #getRow(id, rev) {
    try {
      return {
        ok: await this.#requestJson(
          `${documentPath(id)}?rev=${encodeURIComponent(rev)}&attachments=true`,
          {},
        ),
      };
    } catch (error) {
      if (tellsGone(error)) return { error };
      throw error;
    }
  }

  /** @param {string} id @param {string} rev */
  async #bulkGetRow(id, rev) {
    const body = JSON.stringify({ docs: [{ id, rev }] });
    const response = await this.#requestJson('_bulk_get?attachments=true', {
      method: 'POST',
      body,
    });
    return response?.results?.[0]?.docs?.[0];
  }

  /** @param {string} path @param {object} init */
  #requestJson(path, init) {
    const raw = { accept: 'application/json', 'content-type': 'application/json' };
    return this.#request(path, { ...init, raw }, async (response) => {
      const text = await readText(response, () => this.#lanes.move());
      this.#remote.transport.count('attachments', text.length);
      return answerOf(response, text, DOING, this.#remote.base);
    });
  }

  /** @param {string} path @param {object} init @param {(response: any) => Promise<any>} read @param {number} [bytes] expected */
  #request(path, init, read, bytes) {
    const { twin, transport } = this.#remote;
    const signal = this.#signal;
    return this.#lanes.run(
      async (hasTimedOut) => {
        // A `fetch` that buffers responses is silent for the whole transfer.
        const ms = transport.stallMs + (hasTimedOut ? this.#pendingBytes() / MIN_BYTES_PER_MS : 0);
        return read(await twin.fetch(path, { ...init, signal, ms, doing: DOING }));
      },
      signal,
      bytes,
    );
  }

  #pendingBytes() {
    return Object.values(this.#doc._attachments).reduce((sum, { length = 0 }) => sum + length, 0);
  }

  /** Status 400 marks an error that a retry would not fix. @param {string} reason */
  #error(reason) {
    return toError(
      { code: 'fast_sync_attachment', kind: 'attachment', status: 400, reason },
      DOING,
      this.#remote.base,
    );
  }
}

/**
 * False if the response is known to hold another attachment. CouchDB's ETag is the stub's digest, also
 * for compressed attachments and in browsers, where we compute none.
 * @param {any} response @param {Bytes} bytes @param {any} stub
 */
function matchesDigest(response, bytes, { digest }) {
  const md5 = /"([\w+/]{22}==)"/.exec(response.headers.get('etag') ?? '')?.[1];
  return md5 ? digest === `md5-${md5}` : !bytes.digestMismatch(digest);
}

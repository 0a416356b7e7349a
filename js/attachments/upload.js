// Documents as they go to a server. Small attachments go as stock sends them, in
// base64 inside the document's JSON. Large ones go behind it, as they are: base64
// in JSON takes a multiple of their size in memory, and a third more on the wire.
import { badShape, toError } from '../errors.js';
import { documentPath, isSafeId } from '../protocol/paths.js';
import { base64, binary, inNode, stream, utf8 } from '../platform/environment.js';
import { forgetText, textOf } from '../util/json.js';

/** How many bytes of attachments are worth a request of their own. */
const LARGE = 256 * 1024;
/** How long (ms) a server that refuses multipart is not asked again. */
const ASK_AGAIN_MS = 600_000;

/** When a database's server refused it. @type {Map<string, number>} */
const refused = new Map();

/**
 * @param {any[]} docs
 * @param {import('../database/http-database.js').Remote} remote
 * @returns {Promise<(string | Upload)[]>}
 * @throws where an attachment is nothing that is known here
 */
export async function outgoing(docs, remote) {
  docs.forEach(clean);
  const multipart = docs.some(isLarge) && (await acceptsMultipart(remote));
  const out = [];
  for (const doc of docs) {
    if (!doc._attachments) out.push(textOf(doc));
    else if (multipart && isLarge(doc)) out.push(new Upload(doc));
    else out.push(await inline(doc));
  }
  return out;
}

/** Of an attachment, what PouchDB hands on. */
const KEPT = ['data', 'digest', 'content_type', 'length', 'revpos', 'stub'];

/**
 * As PouchDB's `bulkDocs` does with each document (pouchdb-core, `cleanDocs`).
 * @param {any} doc
 */
function clean(doc) {
  if (!doc._attachments) return;
  forgetText(doc);
  if (doc._deleted) {
    delete doc._attachments;
    return;
  }
  for (const [name, attachment] of Object.entries(doc._attachments)) {
    doc._attachments[name] = Object.fromEntries(
      KEPT.filter((key) => key in attachment).map((key) => [key, attachment[key]]),
    );
  }
}

/** @param {import('../database/http-database.js').Remote} remote */
async function acceptsMultipart(remote) {
  if (!remote.transport.allowsMultipart) return false;
  const refusedAt = refused.get(remote.base) ?? -Infinity;
  if (performance.now() - refusedAt < ASK_AGAIN_MS || !(await remote.isCouch())) return false;
  // Before CouchDB 3.3, a multipart PUT of a revision that the server already has makes the connection hang.
  const greeting = await remote.greet();
  const [major, minor] = String(greeting?.version).split('.').map(Number);
  return major > 3 || (major === 3 && minor >= 3);
}

/** Sends attachments to this database as JSON for a while. @param {import('../database/http-database.js').Remote} remote */
export function suspendMultipart(remote) {
  refused.set(remote.base, performance.now());
}

/** @param {any} doc */
function isLarge(doc) {
  const all = Object.values(doc._attachments ?? {});
  const bytes = all.reduce((sum, { data }) => sum + sizeOf(data), 0);
  return bytes > LARGE && isSafeId(doc._id);
}

/** @param {any} data binary, or already base64 @returns {number} NaN for text */
function sizeOf(data) {
  if (ArrayBuffer.isView(data)) return data.byteLength;
  return !inNode && data instanceof Blob ? data.size : NaN;
}

/**
 * As stock does, which leaves the base64 in the document.
 * @param {any} doc
 */
async function inline(doc) {
  for (const attachment of Object.values(doc._attachments)) {
    if (attachment.data !== undefined && typeof attachment.data !== 'string') {
      attachment.data = await base64(attachment.data);
    }
  }
  return JSON.stringify(doc);
}

/** One document in `multipart/related`: its JSON, and its attachments in that order. */
export class Upload {
  /** @param {any} doc */
  constructor(doc) {
    this.doc = doc;
    // 128 random bits are in no attachment.
    const random = crypto.getRandomValues(new Uint8Array(16));
    this.boundary = Array.from(random, (byte) => byte.toString(16).padStart(2, '0')).join('');
    const attachments = Object.entries(doc._attachments);
    const follows = attachments.map(([name, { data, digest, stub, ...rest }]) =>
      // The digest may be that of another encoding; the server makes its own.
      [name, { ...rest, follows: true, length: sizeOf(data) }],
    );
    const json = JSON.stringify({ ...doc, _attachments: Object.fromEntries(follows) });
    const open = `\r\n--${this.boundary}`;
    this.pieces = [
      utf8(`${open.slice(2)}\r\nContent-Type: application/json\r\n\r\n${json}`),
      ...attachments.flatMap(([, { data }]) => [utf8(`${open}\r\n\r\n`), data]),
      utf8(`${open}--`),
    ];
    /** Bytes of the whole body. */
    this.length = this.pieces.reduce((sum, piece) => sum + sizeOf(piece), 0);
  }

  /**
   * @param {import('../database/http-database.js').Remote} remote
   * @param {number} ms without an answer, after which it is given up
   * @throws unless the response confirms this id and revision
   */
  async send(remote, ms) {
    const { streams } = remote.transport;
    const raw = {
      accept: 'application/json',
      'content-type': `multipart/related; boundary=${this.boundary}`,
      ...(streams && { 'content-length': String(this.length) }),
    };
    const { _id: id, _rev: rev } = this.doc;
    const doing = 'Writing documents';
    const result = await remote.request(
      `${documentPath(id)}?new_edits=false`,
      { method: 'PUT', body: this.body(streams), raw, ms },
      { doing, what: 'write' },
    );
    if (result?.id !== id || result.rev !== rev || result.error)
      throw toError(badShape(`the response does not confirm ${id} at ${rev}`), doing, remote.base);
  }

  /** Anew for each try. @param {boolean} streams */
  body(streams) {
    return streams ? stream(this.pieces) : binary(this.pieces, '');
  }

  /** The document as any other, for a server that did not take it so. */
  inline() {
    return inline(this.doc);
  }
}

// Binary data in the form that PouchDB uses on this platform: `Buffer` in Node, `Blob` elsewhere.
import { getNodeModule, globals, isNodeBuild } from './environment.ts';

export type Bytes = Uint8Array<ArrayBuffer>;

export type BinaryData = Bytes | Blob;

interface Utf8Decoder {
  decode(bytes?: Uint8Array, options?: { stream: boolean }): string;
}

interface TextCodecs {
  TextDecoder: new () => Utf8Decoder;
  TextEncoder: new () => object;
}

/** Bytes per call of `String.fromCharCode`. Engines limit the number of arguments of a call. */
const BASE64_CHUNK_BYTES = 32_768;

/** A multiple of three, so that only the last part of a base64 text has padding. */
const BASE64_PART_BYTES = 3 * 256 * 1024;

interface NodeBuffer extends Bytes {
  toString(encoding?: 'base64'): string;
}

/**
 * The part of Node's `Buffer` that is used here. PouchDB's type definitions corrupt the real type.
 */
interface BufferClass {
  allocUnsafe(byteLength: number): NodeBuffer;
  concat(chunks: Bytes[]): NodeBuffer;
  from(text: string, encoding?: 'base64'): NodeBuffer;
  from(buffer: ArrayBuffer, byteOffset: number, byteLength: number): NodeBuffer;
  isBuffer(value: unknown): value is NodeBuffer;
}

/** Returns Node's `Buffer` class, or `undefined` unless PouchDB's Node build is in use. */
function getBufferClass(): BufferClass | undefined {
  const bufferClass: unknown = globals.Buffer;
  return isNodeBuild() && isBufferClass(bufferClass) ? bufferClass : undefined;
}

function isBufferClass(value: unknown): value is BufferClass {
  return typeof value === 'function';
}

export function isBytes(data: unknown): data is Bytes {
  // Unlike `instanceof`, this also works for values from another realm, as under Jest.
  return ArrayBuffer.isView(data);
}

export function byteLengthOf(data: BinaryData): number {
  return isBytes(data) ? data.byteLength : data.size;
}

/** Returns an uninitialized `Buffer` in Node, and `undefined` elsewhere. */
export function allocateBuffer(byteLength: number): Bytes | undefined {
  return getBufferClass()?.allocUnsafe(byteLength);
}

/**
 * Joins chunks into attachment data for PouchDB: a `Buffer` with a `type` property in Node, a
 * `Blob` elsewhere. In Node, a single `Buffer` is returned without a copy.
 *
 * @throws {TypeError} if a chunk is a `Blob` in Node.
 */
export function concatBinary(chunks: BinaryData[], contentType = ''): BinaryData {
  const bufferClass = getBufferClass();
  if (!bufferClass) return new Blob(chunks, { type: contentType });
  if (!chunks.every(isBytes)) throw new TypeError('Expected binary data as a Buffer');
  const [first] = chunks;
  const isSingleBuffer = chunks.length === 1 && bufferClass.isBuffer(first);
  const buffer = isSingleBuffer ? first : bufferClass.concat(chunks);
  return Object.assign(buffer, { type: contentType });
}

/**
 * Jest's jsdom environment lacks these globals, so Node's classes are used there.
 *
 * @returns `undefined` in React Native, and in jsdom before Node 20.16.
 */
export function getTextCodecs(): TextCodecs | undefined {
  const { TextDecoder, TextEncoder } = getNodeModule('util') ?? globals;
  return TextDecoder && TextEncoder && { TextDecoder, TextEncoder };
}

/** @throws if {@link getTextCodecs} finds none. */
export function createTextDecoder(): Utf8Decoder {
  const Decoder = getTextCodecs()?.TextDecoder ?? TextDecoder;
  return new Decoder();
}

export function encodeUtf8(text: string): Bytes {
  return getBufferClass()?.from(text) ?? new TextEncoder().encode(text);
}

export async function readBytes(data: BinaryData): Promise<Bytes> {
  if (isBytes(data)) return data;
  if (typeof data.arrayBuffer === 'function') return new Uint8Array(await data.arrayBuffer());
  const { result, error } = await runFileReader(data);
  if (!result || typeof result === 'string') throw error ?? new Error('Reading a Blob failed');
  return new Uint8Array(result);
}

/**
 * Resolves with a reader that has finished. The `Blob`s of React Native and of jsdom can only be
 * read in this way.
 */
function runFileReader(blob: Blob): Promise<FileReader> {
  return new Promise((resolve) => {
    const reader = new FileReader();
    reader.onloadend = () => resolve(reader);
    reader.readAsArrayBuffer(blob);
  });
}

export async function encodeBase64(data: BinaryData): Promise<string> {
  const bytes = await readBytes(data);
  const buffer = viewAsBuffer(bytes);
  if (buffer) return buffer.toString('base64');
  let binaryString = '';
  for (let offset = 0; offset < bytes.length; offset += BASE64_CHUNK_BYTES) {
    const chunk = bytes.subarray(offset, offset + BASE64_CHUNK_BYTES);
    binaryString += Reflect.apply(String.fromCharCode, undefined, chunk);
  }
  return btoa(binaryString);
}

/** Returns consecutive parts of the base64 text, without reading a `Blob` into memory as a whole. */
export async function encodeBase64InParts(data: BinaryData): Promise<string[]> {
  const isLarge = byteLengthOf(data) > BASE64_PART_BYTES;
  if (!isLarge) return [await encodeBase64(data)];
  const parts: string[] = [];
  for (let start = 0; start < byteLengthOf(data); start += BASE64_PART_BYTES) {
    const end = start + BASE64_PART_BYTES;
    const slice = isBytes(data) ? data.subarray(start, end) : data.slice(start, end);
    parts.push(await encodeBase64(slice));
  }
  return parts;
}

export function decodeBase64(base64: string, contentType?: string): BinaryData {
  return concatBinary([base64ToBytes(base64)], contentType);
}

export function base64ToBytes(base64: string): Bytes {
  const bufferClass = getBufferClass();
  if (bufferClass) return bufferClass.from(base64, 'base64');
  const binaryString = atob(base64);
  const bytes = new Uint8Array(binaryString.length);
  for (let index = 0; index < binaryString.length; index++) {
    bytes[index] = binaryString.charCodeAt(index);
  }
  return bytes;
}

/** Returns a `Buffer` that shares memory with `bytes`, or `undefined` outside Node. */
function viewAsBuffer(bytes: Bytes): NodeBuffer | undefined {
  return getBufferClass()?.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

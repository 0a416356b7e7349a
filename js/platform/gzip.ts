// Compresses and decompresses gzip data.
import { isBytes, type BinaryData, type Bytes } from './binary.js';
import { getNodeModule, isNodeBuild } from './environment.js';

/** Up to this size, decompressing synchronously is faster than using Node's thread pool. */
const MAX_SYNC_BYTES = 256 * 1024;

/**
 * Compresses the UTF-8 encoding of `text`.
 *
 * @throws without `CompressionStream`, as in React Native and in Safari before 16.4.
 */
export async function gzip(text: string): Promise<Bytes> {
  const compressor = new CompressionStream('gzip');
  const stream = new Blob([text]).stream().pipeThrough(compressor);
  return new Uint8Array(await new Response(stream).arrayBuffer());
}

/** False in React Native, and in Safari before 16.4. */
export function canGunzip(): boolean {
  return getNodeModule('zlib') !== undefined || typeof DecompressionStream === 'function';
}

/** @throws if the data is not valid gzip, or {@link canGunzip} is false. */
export async function gunzip(data: BinaryData): Promise<BinaryData> {
  // In Node, setting up a stream takes ten times as long as decompressing a typical attachment.
  const result = isBytes(data) ? await gunzipWithZlib(data) : undefined;
  if (isBytes(result)) return result;
  const stream = new Blob([data]).stream().pipeThrough(new DecompressionStream('gzip'));
  const output = await new Response(stream).blob();
  // Before Node 20.16, zlib is not available, but PouchDB still expects a `Buffer`.
  return isNodeBuild() ? new Uint8Array(await output.arrayBuffer()) : output;
}

/** Returns `undefined` if zlib is not available. */
async function gunzipWithZlib(data: Uint8Array): Promise<unknown> {
  const zlib = getNodeModule('zlib');
  if (!zlib || data.byteLength < MAX_SYNC_BYTES) return zlib?.gunzipSync(data);
  return new Promise((resolve, reject) => {
    zlib.gunzip(data, (error, result) => (error ? reject(error) : resolve(result)));
  });
}

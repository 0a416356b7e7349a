// Compresses and decompresses gzip data.
import { type Bytes, encodeUtf8, isBytes } from './binary.ts';
import { getNodeModule } from './environment.ts';

/** Up to this size, decompressing synchronously is faster than using Node's thread pool. */
const MAX_SYNC_BYTES = 256 * 1024;

/** zlib rejects a limit above the largest `Buffer`, which has this size before Node 22. */
const MAX_BUFFER_BYTES = 2 ** 32;

/**
 * Compresses the UTF-8 encoding of a text, which is given in parts that split no character.
 *
 * @throws without `CompressionStream`, as in Safari before 16.4.
 */
export async function gzip(textParts: readonly string[]): Promise<Bytes> {
  const { readable, writable } = new CompressionStream('gzip');
  const reading = new Response(readable).arrayBuffer();
  const [compressed] = await Promise.all([reading, writeText(writable, textParts)]);
  return new Uint8Array(compressed);
}

/** Encodes one part at a time, so that the text is never copied as a whole. */
async function writeText(
  stream: WritableStream<BufferSource>,
  parts: readonly string[],
): Promise<void> {
  const writer = stream.getWriter();
  for (const part of parts) await writer.write(encodeUtf8(part));
  await writer.close();
}

/** False in Safari before 16.4. */
export function canGunzip(): boolean {
  return getNodeModule('zlib') !== undefined || typeof DecompressionStream === 'function';
}

/** @throws if the data is not gzip, yields more than `maxBytes`, or {@link canGunzip} is false. */
export async function gunzip(data: Bytes, maxBytes = Infinity): Promise<Bytes> {
  // In Node, setting up a stream takes ten times as long as decompressing a typical attachment.
  const result = await gunzipWithZlib(data, maxBytes);
  if (isBytes(result)) return result;
  const input = new ReadableStream<BufferSource>({
    start(controller) {
      controller.enqueue(data);
      controller.close();
    },
  });
  let byteCount = 0;
  const limit = new TransformStream<Bytes, Bytes>({
    transform(chunk, controller) {
      byteCount += chunk.length;
      if (byteCount > maxBytes) throw new RangeError('The decompressed data is too large');
      controller.enqueue(chunk);
    },
  });
  const output = input.pipeThrough(new DecompressionStream('gzip')).pipeThrough(limit);
  return new Uint8Array(await new Response(output).arrayBuffer());
}

/** Returns `undefined` if zlib is not available. */
async function gunzipWithZlib(data: Uint8Array, maxBytes: number): Promise<unknown> {
  const options = { maxOutputLength: Math.min(maxBytes, MAX_BUFFER_BYTES) };
  const zlib = getNodeModule('zlib');
  if (!zlib || data.byteLength < MAX_SYNC_BYTES) return zlib?.gunzipSync(data, options);
  return new Promise((resolve, reject) => {
    zlib.gunzip(data, options, (error, result) => (error ? reject(error) : resolve(result)));
  });
}

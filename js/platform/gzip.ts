// Decompresses gzip data with Node's zlib, or with `DecompressionStream` elsewhere.
import { isBytes, type BinaryData } from './binary.js';
import { getNodeModule } from './environment.js';

/** Up to this size, decompressing synchronously is faster than using Node's thread pool. */
const MAX_SYNC_BYTES = 256 * 1024;

const zlib = getNodeModule('zlib');

/** False in React Native, and in Safari before 16.4. */
export const canGunzip = Boolean(zlib) || typeof DecompressionStream === 'function';

/** @throws if the data is not valid gzip. */
export async function gunzip(data: BinaryData): Promise<BinaryData> {
  // In Node, setting up a stream takes ten times as long as decompressing a typical attachment.
  const result = zlib && isBytes(data) ? await gunzipWithZlib(zlib, data) : undefined;
  if (isBytes(result)) return result;
  const stream = new Blob([data]).stream().pipeThrough(new DecompressionStream('gzip'));
  return new Response(stream).blob();
}

async function gunzipWithZlib(
  { gunzip: gunzipInPool, gunzipSync }: NonNullable<typeof zlib>,
  data: Uint8Array,
): Promise<unknown> {
  if (data.byteLength < MAX_SYNC_BYTES) return gunzipSync(data);
  return new Promise((resolve, reject) => {
    gunzipInPool(data, (error, result) => (error ? reject(error) : resolve(result)));
  });
}

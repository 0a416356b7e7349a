// Chooses how many documents to read at once. Their size is not known in advance, so it is
// estimated from the previous read. A read that is much larger than its target should be cut off.
import { DEFAULT_MAX_BUFFER_BYTES } from '../../core/options.ts';
import type { Options } from '../../public-types.ts';

/** A read may be this many times larger than its target. Cutting it off costs a connection. */
const SIZE_TOLERANCE = 2;

/** The largest share of the buffer that one read aims at. Several reads run in parallel. */
const BUFFER_SHARE_PER_READ = 1 / 8;

export class ReadSizer {
  readonly targetBytes: number;
  #itemBytes: number;

  /** @param initialCount - The value of `fittingCount` until something has been read. */
  constructor(targetBytes: number, initialCount: number) {
    this.targetBytes = targetBytes;
    this.#itemBytes = targetBytes / initialCount;
  }

  /** The size at which a read should be cut off. */
  get maxBytes(): number {
    return this.targetBytes * SIZE_TOLERANCE;
  }

  /** How many items are expected to fit into `targetBytes`. It is at least 1. */
  get fittingCount(): number {
    return Math.max(1, Math.round(this.targetBytes / this.#itemBytes));
  }

  record(itemCount: number, totalBytes: number): void {
    if (itemCount > 0 && totalBytes > 0) this.#itemBytes = totalBytes / itemCount;
  }
}

export function maxBufferBytesOf(pluginOptions: Options): number {
  return pluginOptions.maxBufferBytes ?? DEFAULT_MAX_BUFFER_BYTES;
}

/** Returns the largest target for one read that the `maxBufferBytes` option allows. */
export function maxReadTargetOf(pluginOptions: Options): number {
  return maxBufferBytesOf(pluginOptions) * BUFFER_SHARE_PER_READ;
}

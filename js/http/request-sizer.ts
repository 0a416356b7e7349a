// Chooses the size of an `AdaptiveBatcher`'s requests from the durations of earlier ones.
//
// Short requests lose little if a link breaks, and stay far from a gateway's timeout if it becomes
// slower. But latency, a rate limit or a slow disk delays a request of any size, and small requests
// then only multiply that delay. A slow request does not show which of the two applies. So before
// the size is halved, the smallest possible requests measure the latency, like ProbeRTT in BBR.

/** Growth of the size limit with each success. It doubles after twelve requests. */
const SIZE_LIMIT_GROWTH = 1.06;

/** A request may transfer data for as long as its latency, but only for this share of its timeout. */
const MAX_TRANSFER_SHARE = 0.1;

/** From this ratio of sizes on, the data of the larger request may outweigh the latency. */
const MUCH_LARGER_FACTOR = 2;

/** Sizes are in any unit, usually bytes. */
export interface SizeLimits {
  /** The size of requests until the speed of the connection is known. */
  initialSize: number;
  minSize: number;
  maxSize: number;
  /** The duration to aim for, unless the latency calls for more. */
  targetDurationMs: number;
}

type Outcome = 'success' | 'failure';

/** Call this once, as soon as the request has ended. */
export type EndRequest = (outcome: Outcome) => void;

interface Timing {
  size: number;
  itemCount: number;
  durationMs: number;
}

export class RequestSizer {
  readonly #limits: SizeLimits;
  readonly #timeoutMs: number | undefined;
  /** The size that suits the speed of the connection. */
  #targetSize: number;
  /** The size that the server is believed to accept. */
  #sizeLimit: number;
  /** The largest target size since the latency was measured. */
  #peakSize: number;
  /** The request whose duration counts as the latency. */
  #probe: Timing | undefined;
  /** A request that would halve the size. While it is set, the latency is being measured. */
  #slowRequest: Timing | undefined;
  readonly #requestsInFlight = new Set<{ size: number }>();

  /** @param timeoutMs - `undefined` for a local database, which has no latency to measure. */
  constructor(limits: SizeLimits, timeoutMs: number | undefined) {
    this.#limits = limits;
    this.#timeoutMs = timeoutMs;
    this.#targetSize = limits.initialSize;
    this.#peakSize = limits.initialSize;
    this.#sizeLimit = limits.maxSize;
  }

  /** Returns the size that the next request should not exceed, unless it has a single item. */
  chooseSize(firstItemSize: number): number {
    // The duration of one large item may not have been latency. Smaller items can show that.
    if (this.#probe && this.#isMuchLarger(this.#probe.size, firstItemSize))
      this.#slowRequest ??= this.#probe;
    return this.#allowedSize;
  }

  /** Starts to time a request. */
  startRequest(size: number, itemCount: number): EndRequest {
    const isProbe = this.#isProbe(size, itemCount);
    const mayWaitForOthers = Array.from(this.#requestsInFlight).some((other) =>
      this.#isMuchLarger(other.size, size),
    );
    const request = { size };
    const startedAt = performance.now();
    this.#requestsInFlight.add(request);
    return (outcome) => {
      this.#requestsInFlight.delete(request);
      if (outcome === 'success') this.#raiseSizeLimit();
      if (mayWaitForOthers) return;
      const timing = { size, itemCount, durationMs: performance.now() - startedAt };
      if (isProbe) this.#recordProbe(timing, outcome);
      else this.#recordRequest(timing, outcome);
    };
  }

  /** Call this if the server may have rejected a request for its size. */
  recordRejection(size: number): void {
    this.#sizeLimit = Math.max(this.#limits.minSize, Math.min(this.#sizeLimit, size) / 2);
  }

  get #allowedSize(): number {
    if (this.#slowRequest) return this.#limits.minSize;
    return Math.min(this.#targetSize, this.#sizeLimit);
  }

  get #targetDurationMs(): number {
    const latencyMs = this.#probe?.durationMs ?? 0;
    const maxTransferMs = (this.#timeoutMs ?? 0) * MAX_TRANSFER_SHARE;
    const transferMs = Math.min(latencyMs, maxTransferMs);
    return Math.max(this.#limits.targetDurationMs, latencyMs + transferMs);
  }

  /** Whether a request is as small as it can be, so that its duration counts as latency. */
  #isProbe(size: number, itemCount: number): boolean {
    const { minSize } = this.#limits;
    if (this.#timeoutMs === undefined) return false;
    return size <= minSize || (itemCount === 1 && this.#allowedSize === minSize);
  }

  #isMuchLarger(size: number, otherSize: number): boolean {
    return size > Math.max(otherSize, this.#limits.minSize) * MUCH_LARGER_FACTOR;
  }

  #recordProbe(probe: Timing, outcome: Outcome): void {
    if (outcome === 'failure') return;
    this.#probe = probe;
    this.#targetSize = this.#sizeAfter(this.#slowRequest ?? probe);
    this.#peakSize = this.#targetSize;
    this.#slowRequest = undefined;
  }

  #recordRequest(request: Timing, outcome: Outcome): void {
    // A failure only shows that a success would have taken at least as long.
    if (outcome === 'failure' && request.durationMs <= this.#targetDurationMs) return;
    const size = this.#sizeAfter(request);
    if (size < this.#peakSize / 2 && this.#timeoutMs !== undefined) {
      this.#slowRequest = request;
      return;
    }
    this.#targetSize = size;
    this.#peakSize = Math.max(this.#peakSize, size);
  }

  #sizeAfter(request: Timing): number {
    const { minSize, maxSize } = this.#limits;
    const factor = this.#targetDurationMs / request.durationMs;
    if (factor < 1) return Math.max(minSize, Math.min(this.#targetSize, request.size * factor));
    // The duration of a quick request is mostly latency, and says little about the bandwidth.
    const grownSize = this.#roundedUpSize(request) * Math.min(2, factor);
    return Math.min(maxSize, Math.max(this.#targetSize, grownSize));
  }

  /**
   * Counts a request that had no room for another item as one of the target size. Otherwise, slow
   * growth may never make room for that item. This is only safe if an item takes little time.
   */
  #roundedUpSize({ size, itemCount, durationMs }: Timing): number {
    const wasFull = size + size / itemCount > this.#targetSize;
    const hasQuickItems = durationMs / itemCount <= this.#limits.targetDurationMs;
    return wasFull && hasQuickItems ? Math.max(size, this.#targetSize) : size;
  }

  #raiseSizeLimit(): void {
    this.#sizeLimit = Math.min(this.#limits.maxSize, this.#sizeLimit * SIZE_LIMIT_GROWTH);
  }
}

// Extracts complete elements from a `{"results": [...]}` body that is still arriving. This lets a
// replication make progress over a slow connection, or over one that breaks every few seconds.
//
// Elements are found by counting brackets, because line breaks differ between servers and versions.
// A body that arrives quickly and is not too large is never scanned, and goes to `JSON.parse` in
// one piece. Until it is parsed, it is kept as bytes, which do not fill the JavaScript heap. Each
// byte is scanned at most once.
import { type Bytes, createTextDecoder } from '../platform/binary.ts';
import { isNodeBuild } from '../platform/environment.ts';
import { isArray } from '../util/guards.ts';

/**
 * How often complete elements are delivered. A filtered feed may send one row every few seconds.
 */
const FLUSH_INTERVAL_MS = 300;

/** Even if its first elements are awaited, a body that arrives within this time is not divided. */
const AWAITED_FLUSH_DELAY_MS = 20;

/** The same in Node, which stores a whole page so quickly that an extra batch rarely pays off. */
const NODE_AWAITED_FLUSH_DELAY_MS = 150;

/** How many bytes at the end of a body are checked for its closing brace. */
const TAIL_LENGTH = 8;

const RESULTS_START = /^\s*\{\s*"results"\s*:\s*\[$/;

// In UTF-8, these bytes are never part of another character.
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const OPENING_BRACKET = 0x5b;
const CLOSING_BRACKET = 0x5d;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;

export interface EarlyResults {
  /**
   * Receives elements of `results` in order. If it throws, these and all later elements stay in the
   * text, so that parsing the complete body reports the problem.
   *
   * @param byteCount - The number of bytes that the elements took up.
   */
  onResults(results: unknown[], byteCount: number): void;
  /** Whether a delivery may end with this element. By default, any element may. */
  canEndWith?(result: unknown): boolean;
  /** While this returns a number, that many elements are delivered as soon as they are complete. */
  getAwaitedCount?(): number | undefined;
  /** Elements are also delivered whenever this many bytes have arrived. Default: no limit. */
  maxBytes?: number;
  /** Stop reading after the first delivery at `maxBytes`. */
  cutsOff?: boolean;
}

export class ResultsParser {
  #consumer: EarlyResults | undefined;
  readonly #decoder = createTextDecoder();
  /** Starts with the bytes that have not been delivered. The rest is room for later ones. */
  #buffer = new Uint8Array(0);
  #heldBytes = 0;
  #flushedAt = performance.now();
  /** The bytes that have arrived since the last delivery at the size limit. */
  #byteCount = 0;
  #isCutOff = false;

  /** Whether the start of the array was found, and removed from the buffer. */
  #isInResults = false;
  #scanIndex = 0;
  #isInString = false;
  /** The number of open brackets inside the array at `#scanIndex`. It is -1 after the array. */
  #depth = 0;
  /** Where each complete element ends in the buffer. */
  #endIndexes: number[] = [];
  /** How many of the first elements are known not to be able to end a delivery. */
  #rejectedCount = 0;

  /** @param consumer - Without it, the parser only collects the text. */
  constructor(consumer?: EarlyResults) {
    this.#consumer = consumer;
  }

  /** Whether the consumer has received all that it wants, although the array continues. */
  get isCutOff(): boolean {
    return this.#isCutOff;
  }

  /** The size of what has arrived, and has not been delivered. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Whether the text so far ends like a JSON object. */
  get looksComplete(): boolean {
    return /\}\s*$/.test(this.#decode(Math.max(0, this.#heldBytes - TAIL_LENGTH)));
  }

  push(chunk: Bytes): void {
    this.#append(chunk);
    this.#byteCount += chunk.length;
    const elapsedMs = performance.now() - this.#flushedAt;
    const awaitedCount = this.#consumer?.getAwaitedCount?.();
    const awaitedDelayMs = isNodeBuild() ? NODE_AWAITED_FLUSH_DELAY_MS : AWAITED_FLUSH_DELAY_MS;
    if (this.#byteCount >= (this.#consumer?.maxBytes ?? Infinity)) this.#flushAtSizeLimit();
    else if (elapsedMs >= FLUSH_INTERVAL_MS) this.flush();
    else if (awaitedCount && elapsedMs >= awaitedDelayMs) this.#tryToDeliver(awaitedCount);
  }

  /** Delivers the elements that are complete, and returns whether there were any. Never throws. */
  flush(): boolean {
    this.#flushedAt = performance.now();
    return this.#tryToDeliver();
  }

  /** Returns the body without the elements that were delivered. */
  finish(): string {
    const text = this.#decode(0);
    return this.#isInResults ? `{"results":[${withoutLeadingComma(text)}` : text;
  }

  #append(chunk: Bytes): void {
    const neededBytes = this.#heldBytes + chunk.length;
    if (neededBytes > this.#buffer.length) {
      const larger = new Uint8Array(neededBytes + this.#heldBytes);
      larger.set(this.#buffer.subarray(0, this.#heldBytes));
      this.#buffer = larger;
    }
    this.#buffer.set(chunk, this.#heldBytes);
    this.#heldBytes = neededBytes;
  }

  #flushAtSizeLimit(): void {
    if (!this.flush()) return;
    this.#isCutOff = Boolean(this.#consumer?.cutsOff) && this.#depth >= 0;
    this.#byteCount = 0;
  }

  /** @param count - How many elements to deliver, if there are that many. Default: all. */
  #tryToDeliver(count?: number): boolean {
    if (!this.#consumer) return false;
    try {
      if (!this.#isInResults) this.#findResults();
      if (this.#isInResults) this.#findElements();
      if (count !== undefined && this.#endIndexes.length < count) return false;
      return this.#deliver(this.#consumer, count ?? this.#endIndexes.length);
    } catch {
      // The caller finds any problem when it parses the remaining text.
      this.#consumer = undefined;
      return false;
    }
  }

  #deliver(consumer: EarlyResults, maxCount: number): boolean {
    const canEndWith = (position: number) =>
      consumer.canEndWith?.(this.#parse(position, position + 1)[0]) ?? true;
    let count = maxCount;
    while (count > this.#rejectedCount && !canEndWith(count - 1)) count -= 1;
    if (count <= this.#rejectedCount) count = 0;
    this.#rejectedCount = Math.max(this.#rejectedCount, maxCount) - count;
    const byteCount = this.#endIndexes[count - 1];
    if (byteCount === undefined) return false;
    consumer.onResults(this.#parse(0, count), byteCount);
    this.#endIndexes = this.#endIndexes.slice(count).map((index) => index - byteCount);
    this.#discard(byteCount);
    return true;
  }

  /** Parses the complete elements from the position `start` up to, but without, `end`. */
  #parse(start: number, end: number): unknown[] {
    const text = this.#decode(this.#endIndexes[start - 1] ?? 0, this.#endIndexes[end - 1]);
    const elements: unknown = JSON.parse(`[${withoutLeadingComma(text)}]`);
    return isArray(elements) ? elements : [];
  }

  #decode(startIndex: number, endIndex = this.#heldBytes): string {
    return this.#decoder.decode(this.#buffer.subarray(startIndex, endIndex));
  }

  #discard(byteCount: number): void {
    this.#buffer = this.#buffer.subarray(byteCount);
    this.#heldBytes -= byteCount;
    this.#scanIndex -= byteCount;
  }

  /** @throws if the body starts with anything else. */
  #findResults(): void {
    const index = this.#buffer
      .subarray(0, this.#heldBytes)
      .indexOf(OPENING_BRACKET, this.#scanIndex);
    this.#scanIndex = index < 0 ? this.#heldBytes : index + 1;
    if (index < 0) return;
    if (!RESULTS_START.test(this.#decode(0, this.#scanIndex))) throw new SyntaxError('No results');
    this.#isInResults = true;
    this.#discard(this.#scanIndex);
  }

  #findElements(): void {
    const bytes = this.#buffer.subarray(0, this.#heldBytes);
    let index = this.#scanIndex;
    for (; index < bytes.length && this.#depth >= 0; index++) {
      const byte = bytes[index];
      if (byte === QUOTE) {
        this.#isInString = !this.#isInString;
      } else if (this.#isInString) {
        // This skips the escaped byte, even if that has yet to arrive.
        if (byte === BACKSLASH) index += 1;
      } else if (byte === OPENING_BRACE || byte === OPENING_BRACKET) {
        this.#depth += 1;
      } else if (byte === CLOSING_BRACE || byte === CLOSING_BRACKET) {
        this.#depth -= 1;
        if (this.#depth === 0) this.#endIndexes.push(index + 1);
      }
    }
    this.#scanIndex = index;
  }
}

function withoutLeadingComma(text: string): string {
  return text.replace(/^\s*,/, '');
}

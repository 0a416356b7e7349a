// Extracts complete elements from a `{"results": [...]}` body that is still arriving. This lets a
// replication make progress over a slow connection, or over one that breaks every few seconds.
//
// Elements are found by counting brackets, because line breaks differ between servers and versions.
// A body that arrives quickly and is not too large is never scanned, and goes to `JSON.parse` in
// one piece.
import { type Bytes, createTextDecoder } from '../platform/binary.js';
import { isNodeBuild } from '../platform/environment.js';

/**
 * How often complete elements are delivered. A filtered feed may send one row every few seconds.
 */
const FLUSH_INTERVAL_MS = 300;

/** Even if its first elements are awaited, a body that arrives within this time is not divided. */
const AWAITED_FLUSH_DELAY_MS = 20;

/** The same in Node, which stores a whole page so quickly that an extra batch rarely pays off. */
const NODE_AWAITED_FLUSH_DELAY_MS = 150;

/** How many characters at the end of a body are checked for its closing brace. */
const TAIL_LENGTH = 8;

/**
 * If no element is complete at the size limit, the text has to grow by this factor before it is
 * scanned again. Scanning a large document after every chunk would take quadratic time.
 */
const RESCAN_GROWTH_FACTOR = 1.25;

const RESULTS_START = /^\s*\{\s*"results"\s*:\s*\[/;

export interface EarlyResults {
  /**
   * Receives elements of `results` in order. If it throws, these and all later elements stay in the
   * text, so that parsing the complete body reports the problem.
   *
   * @param textLength - The number of characters that the elements took up.
   */
  onResults(results: unknown[], textLength: number): void;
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
  #text = '';
  #flushedAt = performance.now();
  /** The bytes that have arrived since the last delivery at the size limit. */
  #byteCount = 0;
  /** The value of `#byteCount` at which the text is scanned next. */
  #scanAtBytes: number;
  #isCutOff = false;

  /** Whether the start of the array was found, and removed from the text. */
  #isInResults = false;
  #scanIndex = 0;
  /** The number of open brackets inside the array at `#scanIndex`. It is -1 after the array. */
  #depth = 0;
  #elementStartIndex = 0;
  readonly #undelivered: { result: unknown; endIndex: number }[] = [];

  /** @param consumer - Without it, the parser only collects the text. */
  constructor(consumer?: EarlyResults) {
    this.#consumer = consumer;
    this.#scanAtBytes = consumer?.maxBytes ?? Infinity;
  }

  /** Whether the consumer has received all that it wants, although the array continues. */
  get isCutOff(): boolean {
    return this.#isCutOff;
  }

  /** Whether the text so far ends like a JSON object. */
  get looksComplete(): boolean {
    return /\}\s*$/.test(this.#text.slice(-TAIL_LENGTH));
  }

  push(chunk: Bytes): void {
    this.#text += this.#decoder.decode(chunk, { stream: true });
    this.#byteCount += chunk.length;
    const elapsedMs = performance.now() - this.#flushedAt;
    const awaitedCount = this.#consumer?.getAwaitedCount?.();
    const awaitedDelayMs = isNodeBuild() ? NODE_AWAITED_FLUSH_DELAY_MS : AWAITED_FLUSH_DELAY_MS;
    if (this.#byteCount >= this.#scanAtBytes) this.#flushAtSizeLimit();
    else if (elapsedMs >= FLUSH_INTERVAL_MS) this.flush();
    else if (awaitedCount && elapsedMs >= awaitedDelayMs) this.#tryToDeliver(awaitedCount);
  }

  /** Delivers the elements that are complete, and returns whether there were any. Never throws. */
  flush(): boolean {
    this.#flushedAt = performance.now();
    return this.#tryToDeliver();
  }

  /** @param count - How many elements to deliver, if there are that many. Default: all. */
  #tryToDeliver(count?: number): boolean {
    if (!this.#consumer) return false;
    try {
      this.#scan();
      if (count !== undefined && this.#undelivered.length < count) return false;
      return this.#deliver(this.#consumer, count);
    } catch {
      // The caller finds the same problem when it parses the remaining text.
      this.#consumer = undefined;
      return false;
    }
  }

  /** Returns the body without the elements that were delivered. */
  finish(): string {
    this.#text += this.#decoder.decode();
    if (!this.#isInResults) return this.#text;
    return `{"results":[${this.#text.replace(/^\s*,/, '')}`;
  }

  #flushAtSizeLimit(): void {
    if (!this.flush()) {
      this.#scanAtBytes = this.#byteCount * RESCAN_GROWTH_FACTOR;
      return;
    }
    const { maxBytes = Infinity, cutsOff = false } = this.#consumer ?? {};
    this.#isCutOff = cutsOff && this.#depth >= 0;
    this.#byteCount = 0;
    this.#scanAtBytes = maxBytes;
  }

  #deliver(consumer: EarlyResults, maxCount = Infinity): boolean {
    const candidates = this.#undelivered.slice(0, maxCount);
    const isBoundary = candidates.map(({ result }) => consumer.canEndWith?.(result) ?? true);
    const elements = this.#undelivered.splice(0, isBoundary.lastIndexOf(true) + 1);
    const lastElement = elements[elements.length - 1];
    if (!lastElement) return false;
    const results = elements.map(({ result }) => result);
    consumer.onResults(results, lastElement.endIndex);
    this.#discardText(lastElement.endIndex);
    return true;
  }

  #discardText(length: number): void {
    this.#text = this.#text.slice(length);
    this.#scanIndex -= length;
    this.#elementStartIndex -= length;
    for (const element of this.#undelivered) element.endIndex -= length;
  }

  #scan(): void {
    if (!this.#isInResults) {
      const start = RESULTS_START.exec(this.#text);
      if (!start) return;
      this.#isInResults = true;
      this.#text = this.#text.slice(start[0].length);
    }
    const text = this.#text;
    for (; this.#scanIndex < text.length && this.#depth >= 0; this.#scanIndex++) {
      const character = text[this.#scanIndex];
      if (character === '"') {
        const closingIndex = findClosingQuote(text, this.#scanIndex);
        if (closingIndex === undefined) return;
        this.#scanIndex = closingIndex;
      } else if (character === '{' || character === '[') {
        if (this.#depth === 0) this.#elementStartIndex = this.#scanIndex;
        this.#depth += 1;
      } else if (character === '}' || character === ']') {
        this.#depth -= 1;
        if (this.#depth === 0) this.#completeElement(this.#scanIndex + 1);
      }
    }
  }

  #completeElement(endIndex: number): void {
    const result: unknown = JSON.parse(this.#text.slice(this.#elementStartIndex, endIndex));
    this.#undelivered.push({ result, endIndex });
  }
}

/** Returns the index of the quote that ends a JSON string, or `undefined` if it has not arrived. */
function findClosingQuote(text: string, openingIndex: number): number | undefined {
  let index = text.indexOf('"', openingIndex + 1);
  while (index >= 0) {
    let backslashCount = 0;
    while (text[index - 1 - backslashCount] === '\\') backslashCount += 1;
    if (backslashCount % 2 === 0) return index;
    index = text.indexOf('"', index + 1);
  }
  return undefined;
}

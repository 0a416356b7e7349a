// Extracts complete elements from a `{"results": [...]}` body that is still arriving. This lets a
// replication make progress over a slow connection, or over one that breaks every few seconds.
//
// Elements are found by counting brackets, because line breaks differ between servers and versions.
// A body that arrives quickly is never scanned, and goes to `JSON.parse` in one piece.
import { createTextDecoder, type Bytes, type Utf8Decoder } from '../platform/binary.js';

/**
 * How often complete elements are delivered. A filtered feed may send one row every few seconds.
 */
const FLUSH_INTERVAL_MS = 300;

/** How many characters at the end of a body are checked for its closing brace. */
const TAIL_LENGTH = 8;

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
}

export class ResultsParser {
  #consumer: EarlyResults | undefined;
  /** Created on first use, because React Native has no `TextDecoder`. */
  #decoder: Utf8Decoder | undefined;
  #text = '';
  #flushedAt = performance.now();

  /** The index at which the undelivered elements start, or 0 until the array has been found. */
  #deliveredIndex = 0;
  #scanIndex = 0;
  /** The number of open brackets inside the array at `#scanIndex`. It is -1 after the array. */
  #depth = 0;
  #elementStartIndex = 0;
  readonly #undelivered: { result: unknown; endIndex: number }[] = [];

  /** @param consumer - Without it, the parser only collects the text. */
  constructor(consumer?: EarlyResults) {
    this.#consumer = consumer;
  }

  /** Whether the text so far ends like a JSON object. */
  get looksComplete(): boolean {
    return /\}\s*$/.test(this.#text.slice(-TAIL_LENGTH));
  }

  push(chunk: Bytes): void {
    this.#decoder ??= createTextDecoder();
    this.#text += this.#decoder.decode(chunk, { stream: true });
    if (performance.now() - this.#flushedAt >= FLUSH_INTERVAL_MS) this.flush();
  }

  /** Delivers the elements that are complete. Never throws. */
  flush(): void {
    if (!this.#consumer) return;
    this.#flushedAt = performance.now();
    try {
      this.#scan();
      this.#deliver(this.#consumer);
    } catch {
      // The caller finds the same problem when it parses the remaining text.
      this.#consumer = undefined;
    }
  }

  /** Returns the body without the elements that were delivered. */
  finish(): string {
    this.#text += this.#decoder?.decode() ?? '';
    if (this.#deliveredIndex === 0) return this.#text;
    const remainder = this.#text.slice(this.#deliveredIndex).replace(/^\s*,/, '');
    return `{"results":[${remainder}`;
  }

  #deliver(consumer: EarlyResults): void {
    const isBoundary = this.#undelivered.map(({ result }) => consumer.canEndWith?.(result) ?? true);
    const elements = this.#undelivered.splice(0, isBoundary.lastIndexOf(true) + 1);
    const lastElement = elements[elements.length - 1];
    if (!lastElement) return;
    const results = elements.map(({ result }) => result);
    consumer.onResults(results, lastElement.endIndex - this.#deliveredIndex);
    this.#deliveredIndex = lastElement.endIndex;
  }

  #scan(): void {
    const text = this.#text;
    if (this.#deliveredIndex === 0) {
      const start = RESULTS_START.exec(text);
      if (!start) return;
      this.#deliveredIndex = start[0].length;
      this.#scanIndex = start[0].length;
    }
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

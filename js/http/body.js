// Reading many things, a few at a time, and answers as they arrive, by structure:
// a handle's `fetch` need not answer with the platform's own Response.

import { bodyOf, textDecoder, yieldToEventLoop } from '../platform/environment.js';

/**
 * @template T
 * @param {T[]} list
 * @param {number} atOnce
 * @param {(item: T) => Promise<any>} read
 */
export async function each(list, atOnce, read) {
  const results = new Array(list.length);
  let next = 0;
  await Promise.all(
    Array.from({ length: Math.min(atOnce, list.length) }, async () => {
      while (next < list.length) {
        const at = next++;
        results[at] = await read(list[at]);
      }
    }),
  );
  return results;
}

/**
 * The body in pieces: a web stream, which not every browser can iterate over, Node's
 * stream, or whole.
 * @param {any} response
 * @returns {AsyncGenerator<any, void>}
 */
export async function* chunks(response) {
  const body = bodyOf(response);
  if (body?.getReader) {
    const reader = body.getReader();
    for (let next; !(next = await reader.read()).done;) yield next.value;
  } else if (isStream(body)) {
    yield* body;
  } else {
    yield new Uint8Array(await response.arrayBuffer());
  }
}

/** @param {any} body */
const isStream = (body) => Boolean(body?.getReader ?? body?.[Symbol.asyncIterator]);

/**
 * The whole body as text. PouchDB only needs `json()` of what the app's `fetch` returns.
 * @param {any} response
 * @returns {Promise<string>}
 */
export async function textOf(response) {
  return response.text ? response.text() : JSON.stringify(await response.json());
}

/** @param {AsyncIterator<any>} pieces */
export async function nextChunk(pieces) {
  return (await pieces.next()).value;
}

/**
 * Called as bytes arrive, with how many; and with what can be used of them before the
 * rest. Returns whether that was taken.
 * @callback Tick
 * @param {any} [came]
 * @param {number} [bytes]
 * @returns {boolean | void}
 */

/**
 * The text of a response.
 * @param {any} response
 * @param {Tick} tick
 * @param {boolean} [inParts] the text is without the results that `tick` took as they came
 */
export function readText(response, tick, inParts = false) {
  return read(response, tick, inParts ? new Results(tick) : new Results());
}

/**
 * The text of a feed page without the rows that went to `early` as they came. Only up
 * to one that has a sequence, since a repeat goes on there.
 * @param {any} response
 * @param {Tick} tick
 * @param {(rows: any[], length: number) => void} early
 */
export function readPage(response, tick, early) {
  return read(response, tick, new Results(early, ({ seq }) => seq !== null && seq !== undefined));
}

/**
 * Of a body that breaks off, what arrived counts.
 * @param {any} response
 * @param {Tick} tick
 * @param {Results} results
 */
async function read(response, tick, results) {
  if (!isStream(bodyOf(response))) {
    const text = await textOf(response);
    tick(undefined, text.length);
    return text;
  }
  try {
    for await (const piece of chunks(response)) {
      tick(undefined, piece.length);
      results.add(piece);
    }
  } catch (error) {
    results.handOver();
    throw error;
  }
  // A proxy may cut an answer and say nothing.
  if (!/\}\s*$/.test(results.text.slice(-8))) results.handOver();
  // What follows, a page's thread does in one go.
  await yieldToEventLoop();
  return results.rest();
}

/** After so many ms, what came is used before the rest: a filter may let a row through every few seconds. */
const PATIENCE_MS = 300;

/**
 * The `results` of a feed page, or of a `_bulk_get`, as they come. Where one ends, only its
 * brackets tell: how they are laid out depends on the server and its version.
 */
class Results {
  /**
   * @param {(results: any[], length: number) => boolean | void} [take] gets them as they come.
   *   Where it answers `false` or throws, all others stay in the text
   * @param {(result: any) => boolean} [mayEnd] whether what is handed over may end with it
   */
  constructor(take, mayEnd = () => true) {
    this.take = take;
    this.mayEnd = mayEnd;
    /** React Native has none, nor streams. @type {TextDecoder | undefined} */
    this.decoder = undefined;
    this.text = '';
    this.looked = performance.now();
    /** How far it was looked at, how many brackets are open there, and where the first of them is. */
    this.read = 0;
    this.depth = 0;
    this.open = 0;
    /** Complete ones that were not taken, and where each ends. @type {{ result: any, end: number }[]} */
    this.waiting = [];
    /** Where what was not taken begins. */
    this.taken = 0;
  }

  /** @param {Uint8Array} piece */
  add(piece) {
    this.decoder ??= textDecoder();
    this.text += this.decoder.decode(piece, { stream: true });
    if (performance.now() - this.looked >= PATIENCE_MS) this.handOver();
  }

  handOver() {
    if (!this.take) return;
    this.looked = performance.now();
    try {
      this.look();
      let count = this.waiting.length;
      while (count > 0 && !this.mayEnd(this.waiting[count - 1].result)) count -= 1;
      if (count === 0) return;
      const { end } = this.waiting[count - 1];
      const results = this.waiting.splice(0, count).map(({ result }) => result);
      if (this.take(results, end - this.taken) === false)
        throw new Error('other results than asked for');
      this.taken = end;
    } catch {
      // The rest is read as a whole, which tells what is wrong.
      this.take = undefined;
    }
  }

  look() {
    const { text } = this;
    if (this.taken === 0)
      this.taken = this.read = /^\s*\{\s*"results"\s*:\s*\[/.exec(text)?.[0].length ?? 0;
    if (this.taken === 0) return;
    for (; this.read < text.length && this.depth >= 0; this.read++) {
      const character = text[this.read];
      if (character === '"') {
        const close = closing(text, this.read);
        if (close < 0) return;
        this.read = close;
      } else if (character === '{' || character === '[') {
        if (this.depth === 0) this.open = this.read;
        this.depth += 1;
      } else if (character === '}' || character === ']') {
        this.depth -= 1;
        if (this.depth === 0)
          this.waiting.push({
            result: JSON.parse(text.slice(this.open, this.read + 1)),
            end: this.read + 1,
          });
      }
    }
  }

  rest() {
    this.text += this.decoder?.decode() ?? '';
    return this.taken > 0
      ? `{"results":[${this.text.slice(this.taken).replace(/^\s*,/, '')}`
      : this.text;
  }
}

/** Where a string ends that begins there, or -1. @param {string} text @param {number} from */
function closing(text, from) {
  for (let at = text.indexOf('"', from + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let escapes = 0;
    while (text[at - 1 - escapes] === '\\') escapes += 1;
    if (escapes % 2 === 0) return at;
  }
  return -1;
}

// What the engine calls: the user's handle, and the reading of bodies. The names are
// those of src/wasm/host.rs.
import { Bytes } from '../attachments/buffer.js';
import { complete, fill, nameAncestors } from '../attachments/resolver.js';
import { yieldToEventLoop } from '../platform/environment.js';
import { chunks, nextChunk, readText } from '../http/body.js';
import { leftOut, outcomes } from '../protocol/bulk-get.js';
import { whenTrapped } from './trap-guard.js';

/** @typedef {import('../protocol/bulk-get.js').Question} Question */
/** @typedef {(answers: Float64Array | undefined, bytes: number) => void} Tick */

/** What came of an entry, where that is no document with attachments (src/wasm/ask.rs). */
const FOUND = -1,
  MISSING = -2,
  ERROR = -3,
  BROKEN = -4;

/** @param {import('../fetcher/wasm-fetcher.js').EngineDocuments} documents */
export function host(documents) {
  const { source, stats, attachments } = documents;
  /** @param {Question} question @param {any} answer @param {boolean} whole */
  const results = (question, answer, whole) => {
    const found = outcomes(answer, question, whole);
    const codes = found.map(({ docs, isError, isBroken }, at) => {
      const number = question.numbers[question.came + at];
      if (isBroken) return BROKEN;
      if (isError) return ERROR;
      if (docs.length === 0) return MISSING;
      const bytes = leftOut(docs);
      // Without its attachments it is going to come again.
      if (bytes < 0 || question.attachments) documents.keep(number, docs);
      return bytes < 0 ? FOUND : bytes;
    });
    question.came += found.length;
    return Float64Array.from(codes);
  };
  return {
    /** @param {Uint32Array} entries @param {boolean} latest @param {boolean} withBytes @param {boolean} stream @returns {Question} */
    question: (entries, latest, withBytes, stream) => {
      const numbers = Array.from(entries);
      return {
        numbers,
        docs: numbers.map((number) => ({ ...documents.entry(number) })),
        latest,
        attachments: withBytes,
        stream,
        came: 0,
      };
    },
    /** @param {Question} question */
    body: ({ docs }) => JSON.stringify({ docs }),
    results,
    /** @param {string} path @param {any} init @param {string} accept @param {(isQueued: boolean) => void} onQueued */
    through: (path, init, accept, onQueued) =>
      source.twin.fetch(path, {
        ...init,
        raw: { accept, 'content-type': 'application/json' },
        resetTimeout: (extraMs = 0) => onQueued(extraMs === Infinity),
      }),
    /** @param {any} response @param {Question} question @param {Tick} tick */
    readText: (response, question, tick) =>
      readText(
        response,
        (some, bytes = 0) => {
          tick(some && results(question, { results: some }, false), some ? 0 : bytes);
        },
        response.status === 200 && !question.attachments,
      ),
    chunks,
    nextChunk,
    /** @param {Uint8Array} bytes */
    text: (bytes) => new TextDecoder().decode(bytes),
    /** @param {number} length as announced, or below 0 */
    part: (length) => new Bytes(length),
    /** @param {Bytes} part @param {Uint8Array<ArrayBuffer>} piece */
    piece: (part, piece) => part.push(piece),
    fill,
    /** @param {Question} question @param {any} answer @param {AbortSignal} signal @param {Tick} tick */
    complete: ({ docs }, answer, signal, tick) =>
      complete(attachments, answer, docs, signal, () => tick(undefined, 0)),
    yieldToEventLoop,
    /** @param {Question} question */
    nameAncestors: ({ docs }) => nameAncestors(attachments, docs),
    /** @param {boolean} stream @param {number} bytes */
    count: (stream, bytes) => stats.count(stream ? 'attachments' : 'docs', bytes),
    /** @param {() => void} call @param {number} ms */
    later: (call, ms) => {
      const timer = setTimeout(() => {
        forget();
        call();
      }, ms);
      // After a trap, the timer is useless, and must not keep the process running.
      const forget = whenTrapped(() => clearTimeout(timer));
      return () => {
        forget();
        clearTimeout(timer);
      };
    },
  };
}

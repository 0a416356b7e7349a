// What the engine calls: the user's handle, and the reading of bodies. The names are
// those of the `Host` interface in src/wasm/types.d.ts.
import { Bytes } from '../attachments/buffer.js';
import { complete, fill, nameAncestors } from '../attachments/resolver.js';
import { yieldToEventLoop } from '../platform/environment.js';
import { chunks, nextChunk, readText } from '../http/body.js';
import { leftOut, outcomes } from '../protocol/bulk-get.js';
import { whenTrapped } from './trap-guard.js';

/** @typedef {import('../protocol/bulk-get.js').Question} Question */
/** @typedef {import('../../pkg/engine.js').RevisionResult} RevisionResult */

/**
 * @param {import('../fetcher/wasm-fetcher.js').EngineDocuments} documents
 * @returns {import('../../pkg/engine.js').Host<Question, AsyncIterator<any>, Bytes>}
 */
export function host(documents) {
  const { source, stats, attachments } = documents;
  /** @param {Question} question @param {any} answer @param {boolean} whole */
  const storeResults = (question, answer, whole) => {
    const found = outcomes(answer, question, whole);
    /** @type {RevisionResult[]} */
    const results = found.map(({ docs, isError, isBroken }, at) => {
      const number = question.numbers[question.came + at];
      if (isBroken) return 'attachmentError';
      if (isError) return 'error';
      if (docs.length === 0) return 'missing';
      const bytes = leftOut(docs);
      // Without its attachments it is going to come again.
      if (bytes < 0 || question.attachments) documents.keep(number, docs);
      // The lengths come from the server, and the engine accepts only a number.
      return bytes < 0 ? 'found' : { foundWithAttachments: { omittedBytes: Number(bytes) } };
    });
    question.came += found.length;
    return results;
  };
  return {
    createRequest: (revisions, params) => {
      const numbers = Array.from(revisions);
      return {
        numbers,
        docs: numbers.map((number) => ({ ...documents.entry(number) })),
        latest: params.latest,
        attachments: params.attachments !== 'stubs',
        stream: params.attachments === 'multipart',
        came: 0,
      };
    },
    serializeRequest: ({ docs }) => JSON.stringify({ docs }),
    storeResults,
    fetch: (path, init, accept, onQueued) =>
      source.twin.fetch(path, {
        ...init,
        raw: { accept, 'content-type': 'application/json' },
        resetTimeout: (extraMs = 0) => onQueued(extraMs === Infinity),
      }),
    readText: (response, question, onProgress, onResults) =>
      readText(
        response,
        (some, bytes = 0) => {
          if (some) onResults(storeResults(question, { results: some }, false));
          else onProgress(bytes);
        },
        response.status === 200 && !question.attachments,
      ),
    openBody: chunks,
    readChunk: nextChunk,
    decodeUtf8: (bytes) => new TextDecoder().decode(bytes),
    createAttachmentBuffer: (length = -1) => new Bytes(length),
    /** @param {Bytes} buffer @param {Uint8Array<ArrayBuffer>} chunk */
    appendAttachmentChunk: (buffer, chunk) => buffer.push(chunk),
    finishAttachment: (attachment, buffer, encoding = '') => fill(attachment, buffer, encoding),
    resolveAttachments: ({ docs }, body, signal, onProgress) =>
      complete(attachments, body, docs, signal, () => onProgress(0)),
    yieldToEventLoop,
    addAttsSince: ({ docs }) => nameAncestors(attachments, docs),
    recordResponse: (isMultipart, bytes) =>
      stats.count(isMultipart ? 'attachments' : 'docs', bytes),
    setTimer: (call, ms) => {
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

// Sends an HTTP request without the default headers, decompression and connection reuse of
// `fetch`, so that a test sees exactly what the server sent.

import { Agent, request as httpRequest } from 'node:http';
import { concat } from './bytes.mjs';

/**
 * @typedef {object} RawRequest
 * @property {string} method
 * @property {string} path Includes the query string.
 * @property {Record<string, string>} [headers]
 * @property {string} [body]
 * @property {string} [bodyBase64] A binary body. It takes precedence over `body`.
 */

/**
 * Sends one request on a new connection, and reads the entire response.
 *
 * @param {string} baseUrl
 * @param {RawRequest} request
 * @returns {Promise<{ status: number, headers: Record<string, any>, body: Buffer }>}
 */
export async function sendRawRequest(baseUrl, { method, path, headers, body, bodyBase64 }) {
  const bytes = bodyBase64 ? Buffer.from(bodyBase64, 'base64') : Buffer.from(body ?? '');
  const lengthHeader = bytes.length > 0 ? { 'content-length': bytes.length } : {};
  // Without keep-alive, every response would have a `Connection: close` header.
  const agent = new Agent({ keepAlive: true });
  const options = { agent, method, headers: { ...headers, ...lengthHeader } };
  try {
    return await new Promise((resolve, reject) => {
      const req = httpRequest(baseUrl + path, options, (res) => {
        /** @type {Buffer[]} */
        const chunks = [];
        res.on('data', (chunk) => chunks.push(chunk));
        res.on('end', () =>
          resolve({ status: res.statusCode ?? 0, headers: res.headers, body: concat(chunks) }),
        );
        res.on('error', reject);
      });
      req.on('error', reject);
      req.end(bytes);
    });
  } finally {
    agent.destroy();
  }
}

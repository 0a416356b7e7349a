// The server of `npm run www`. It serves the built page, and the samples from the embedded server
// with a latency that the page can change.
//
// It tells the page about the sample databases by inserting JSON into index.html. On any other
// static host that JSON is absent, so the page offers only the user's own database.
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import path from 'node:path';
import process from 'node:process';
import { json } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { startLinkProcess } from '../tools/servers/link-process.mjs';
import { RTT_MS, startSampleServer } from '../tools/demo/samples.mjs';
import { runVariants } from '../tools/shared/variants.js';

const DIST_DIR = fileURLToPath(new URL('dist/', import.meta.url));

/** The highest round-trip time that the page may set, in ms. */
const MAX_RTT_MS = 400;

/** @type {Record<string, string>} */
const CONTENT_TYPES = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
};

/**
 * @typedef {import('../tools/shared/variants.js').Variant} Variant
 * @typedef {Record<Variant, import('../tools/servers/link-process.mjs').LinkProcess>} Links
 * @typedef {Awaited<ReturnType<typeof startSampleServer>>} SampleServer
 * @typedef {{ url: string, stop: () => Promise<void> }} Site
 * @typedef {{ status: number, body: object }} ApiResponse
 */

/**
 * The details of the sample databases that the page uses.
 *
 * @typedef {object} EmbeddedConfig
 * @property {SampleServer['samples']} samples
 * @property {number} rttMs
 * @property {number} maxRttMs
 * @property {Record<Variant, string>} origins - Where each variant reaches the server.
 */

/**
 * Serves the built page together with the sample databases.
 *
 * @param {{ maxNotes?: number, rttMs?: number, port?: number }} [options]
 * @returns {Promise<Site>}
 */
export async function serveDemo({ maxNotes, rttMs = RTT_MS, port } = {}) {
  const server = await startSampleServer(maxNotes);
  // With its own origin, no variant benefits from another's open connections or cached preflights.
  const links = await runVariants(() => startLinkProcess(server.couch));
  const stopBackend = () =>
    Promise.all([...Object.values(links), server.couch].map((part) => part.stop()));

  try {
    const origins = await runVariants(async (variant) => `http://127.0.0.1:${links[variant].port}`);
    const config = { samples: server.samples, rttMs, maxRttMs: MAX_RTT_MS, origins };
    const site = await serveStatic({
      port,
      config,
      handleApi: (request) => handleApiRequest(request, server, links),
    });
    return {
      url: site.url,
      async stop() {
        await site.stop();
        await stopBackend();
      },
    };
  } catch (error) {
    await stopBackend();
    throw error;
  }
}

/**
 * Serves the built page. By default, it behaves like any static host.
 *
 * @param {object} [options]
 * @param {number} [options.port] - Default: a free port.
 * @param {Record<string, string>} [options.headers] - Added to every response.
 * @param {EmbeddedConfig} [options.config] - Inserted into index.html.
 * @param {(request: import('node:http').IncomingMessage) => Promise<ApiResponse | undefined>}
 *   [options.handleApi] Handles a request, or returns `undefined` to serve a file.
 * @returns {Promise<Site>}
 */
export async function serveStatic({ port = 0, headers = {}, config, handleApi } = {}) {
  const server = createServer(async (request, response) => {
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
    try {
      const apiResponse = await handleApi?.(request);
      if (apiResponse) {
        response.writeHead(apiResponse.status, { 'content-type': 'application/json' });
        response.end(JSON.stringify(apiResponse.body));
        return;
      }
      const { contentType, body } = await readStaticFile(request.url, config);
      response.writeHead(200, { 'content-type': contentType, 'cache-control': 'no-cache' });
      response.end(body);
    } catch {
      response.writeHead(404).end();
    }
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  const address = /** @type {import('node:net').AddressInfo} */ (server.address());
  return {
    url: `http://127.0.0.1:${address.port}/`,
    async stop() {
      server.close();
      server.closeAllConnections();
    },
  };
}

/**
 * @param {string} url - The request's path and query.
 * @param {EmbeddedConfig | undefined} config
 * @throws If the URL does not name a file of the built page.
 */
async function readStaticFile(url, config) {
  // Avoid `new URL()`, which throws for the valid request path `//`.
  const [pathname] = url.split('?');
  const fileName = pathname === '/' ? 'index.html' : pathname.slice(1);
  // The build has no subdirectories. Rejecting slashes also prevents path traversal.
  if (!/^[\w.-]+$/.test(fileName)) throw new Error(`invalid file name: ${fileName}`);
  const contentType = CONTENT_TYPES[path.extname(fileName)] ?? 'application/octet-stream';
  const content = await readFile(path.join(DIST_DIR, fileName));
  if (fileName !== 'index.html' || !config) return { contentType, body: content };
  const script = `<script type="application/json" id="embedded-config">${JSON.stringify(config)}</script>`;
  return { contentType, body: content.toString().replace('<!-- embedded config -->', script) };
}

/**
 * Handles the two requests that the page sends before and after a comparison:
 *
 * - `PUT /link` with `{ "sample": "notes", "rttMs": 45 }` sets the limits and resets the counters.
 * - `GET /preflights` returns each variant's CORS preflights, which browsers hide from pages.
 *
 * @param {import('node:http').IncomingMessage} request
 * @param {SampleServer} server
 * @param {Links} links
 * @returns {Promise<ApiResponse | undefined>}
 */
async function handleApiRequest(request, server, links) {
  if (request.method === 'PUT' && request.url === '/link') {
    const { sample, rttMs } = /** @type {{ sample: string, rttMs: number }} */ (
      await json(request)
    );
    const isValid = rttMs >= 0 && rttMs <= MAX_RTT_MS;
    if (!isValid) return { status: 400, body: { reason: `rttMs must be from 0 to ${MAX_RTT_MS}` } };
    const { bytesPerSecond } = server.samples[sample];
    await runVariants((variant) => links[variant].reset({ roundTripMs: rttMs, bytesPerSecond }));
    server.couch.clearLog();
    return { status: 200, body: { rttMs } };
  }
  if (request.method === 'GET' && request.url === '/preflights') {
    const countPreflights = async (variant) => (await links[variant].getTraffic()).preflights;
    return { status: 200, body: await runVariants(countPreflights) };
  }
  return undefined;
}

/** @returns {Promise<number>} The exit code. */
async function main() {
  const { values } = parseArgs({
    options: { port: { type: 'string' }, notes: { type: 'string' } },
  });
  const numbers = Object.values(values).map(Number);
  if (!numbers.every((value) => Number.isInteger(value) && value >= 0 && value < 65_536)) {
    console.error('--port and --notes expect a whole number below 65536');
    return 2;
  }
  const port = Number(values.port ?? 0);
  const maxNotes = values.notes === undefined ? undefined : Number(values.notes);

  console.log('Preparing the samples');
  let site;
  try {
    site = await serveDemo({ port, maxNotes });
  } catch (error) {
    if (error.code !== 'EADDRINUSE') throw error;
    console.error(`Port ${port} is in use. Try another one: npm run www -- --port ${port + 1}`);
    return 1;
  }
  console.log(`
Open ${site.url} in your browser. Press Ctrl-C to stop.
To host the page elsewhere, copy www/dist to any web server.`);
  await new Promise((resolve) => process.once('SIGINT', resolve).once('SIGTERM', resolve));
  await site.stop();
  return 0;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) process.exitCode = await main();

// The terminal demo (`npm start`): syncs one database with each variant and compares the results.
//
// Without a URL, it serves sample notes from the embedded server, with simulated latency. With a
// URL, it writes nothing to that database except the usual `_local` checkpoints.
import { existsSync } from 'node:fs';
import { withChild } from '../shared/child-process.js';
import { CliError, ExitCode } from '../shared/cli-error.js';
import { formatCount, formatError, formatMegabytes, formatPercent } from '../shared/format.js';
import { runVariants } from '../shared/variants.js';
import { startLatencyProxy } from './latency-proxy.mjs';
import { PLUGIN_PATH } from './load-pouchdb.mjs';
import { fetchRemoteInfo, redactPassword } from './remote.mjs';
import { findFastest, printComparison, printMissingDocs } from './report.mjs';
import { createSampleNotes } from './sample-notes.mjs';
import { seedDatabase } from './seed.mjs';
import { startServer } from './server.mjs';
import { ProgressBars, showStatus } from './terminal.mjs';

/** Simulated round-trip time in ms, typical between neighboring countries. */
const RTT_MS = 45;

/** The demo warns about databases larger than this many bytes, because it syncs into memory. */
const LARGE_DATABASE_BYTES = 500e6;

/** The server counts as the bottleneck if it is busy for more than this fraction of a sync. */
const BOTTLENECK_FRACTION = 0.5;

const CHILD_SCRIPT = new URL('./pull-child.mjs', import.meta.url);

const USAGE = `npm start               sync sample notes from an embedded server (${RTT_MS} ms latency)
npm start -- URL        sync your own database: http://user:password@host:5984/database
npm start -- --fail     make one request fail, and show which documents are lost`;

/**
 * The database to replicate from.
 *
 * @typedef {object} Source
 * @property {string} url
 * @property {number} totalDocs
 * @property {import('./server.mjs').EmbeddedServer} [embeddedServer] - Unset for a user's database.
 * @property {() => Promise<boolean>} hasChanged - Whether it was modified since the demo started.
 * @property {() => Promise<void>} close
 */

/**
 * @param {string[]} args
 * @returns {Promise<number>} The exit code.
 */
async function main(args) {
  const injectFailure = args[0] === '--fail';
  const [url, ...extraArgs] = injectFailure ? args.slice(1) : args;
  if (extraArgs.length > 0 || url?.startsWith('-')) {
    console.log(USAGE);
    return url === '--help' || url === '-h' ? ExitCode.SUCCESS : ExitCode.USAGE;
  }
  if (!existsSync(PLUGIN_PATH)) throw new CliError('The plugin is not built: run `npm run build`.');

  const source = url ? await openRemoteSource(url) : await startSampleSource();
  try {
    const bars = new ProgressBars(source.totalDocs);
    const results = await runVariants((variant) =>
      pullInChild(variant, source, injectFailure, bars),
    );
    if (injectFailure) return printMissingDocs(results) ? ExitCode.SUCCESS : ExitCode.FAILURE;

    const fastest = findFastest(results);
    if (fastest) bars.update(fastest, { isFastest: true });
    const allEqual = printComparison(results);
    await printHints(source, results.plugin);
    return allEqual ? ExitCode.SUCCESS : ExitCode.FAILURE;
  } finally {
    await source.close();
  }
}

/** @returns {Promise<Source>} */
async function startSampleSource() {
  const server = await startServer();
  const proxy = await startLatencyProxy({ port: server.port });
  await proxy.setRtt(RTT_MS);
  const { leaves, counts } = await createSampleNotes();
  await seedDatabase(`${server.origin}/notes`, leaves, (written) =>
    showStatus(`Preparing sample notes: ${formatPercent(written / leaves.length)}`),
  );
  showStatus('');
  console.log(`
Syncing ${formatCount(counts.notes)} notes from an embedded server with ${RTT_MS} ms latency, three times,
each time into an empty in-memory database. ${formatCount(counts.edited)} notes were edited, ${formatCount(counts.deleted)} are
deleted, ${formatCount(counts.conflicts)} have conflicts, and ${formatCount(counts.attachments)} have an attachment.
`);
  return {
    url: `http://127.0.0.1:${proxy.port}/notes`,
    totalDocs: counts.notes,
    embeddedServer: server,
    hasChanged: async () => false,
    async close() {
      await proxy.stop();
      await server.stop();
    },
  };
}

/**
 * @param {string} url
 * @returns {Promise<Source>}
 */
async function openRemoteSource(url) {
  const { displayUrl, totalDocs, bytes, updateSeq } = await fetchRemoteInfo(url);
  const size = bytes ? `, ${formatMegabytes(bytes)}` : '';
  console.log(`
Syncing ${displayUrl}
${formatCount(totalDocs)} documents${size}, three times, each time into an empty in-memory database.
Nothing is written to your server except checkpoints (_local/ documents).
`);
  if (bytes > LARGE_DATABASE_BYTES) {
    console.log('This large database needs a lot of time and memory. Press Ctrl-C to stop.\n');
  }
  return {
    url,
    totalDocs,
    hasChanged: async () => (await fetchRemoteInfo(url)).updateSeq !== updateSeq,
    async close() {},
  };
}

/**
 * @param {import('../shared/variants.js').Variant} variant
 * @param {Source} source
 * @param {boolean} injectFailure
 * @param {ProgressBars} bars
 * @returns {Promise<import('./report.mjs').Result>}
 */
async function pullInChild(variant, { url, embeddedServer }, injectFailure, bars) {
  /** @param {import('../shared/child-process.js').Child} child */
  async function pull(child) {
    const cpuMsBefore = await embeddedServer?.getCpuMs();
    const params = { variant, url, skipSetup: !embeddedServer, injectFailure };
    const result = await child.call('pull', params);
    const serverCpuMs = embeddedServer && (await embeddedServer.getCpuMs()) - cpuMsBefore;
    return { ...result, serverCpuMs, snapshot: await child.call('snapshot') };
  }

  bars.update(variant, { status: 'running' });
  try {
    const onEvent = (progress) => bars.update(variant, progress);
    const result = await withChild(CHILD_SCRIPT, pull, { onEvent });
    bars.update(variant, { status: 'done' });
    return result;
  } catch (error) {
    bars.update(variant, { status: 'failed' });
    return { error: redactPassword(formatError(error), url) };
  }
}

/**
 * @param {Source} source
 * @param {import('./report.mjs').Result} pluginResult
 */
async function printHints(source, pluginResult) {
  if (await source.hasChanged()) {
    console.log('The database changed during the demo, which may explain any differences.');
  }
  if (!source.embeddedServer) return;
  if (pluginResult.serverCpuMs > pluginResult.ms * BOTTLENECK_FRACTION) {
    console.log('The embedded server was the bottleneck here; a real CouchDB is faster.');
  }
  console.log(`
Try it with your own database: npm start -- URL
See what happens if one request fails: npm start -- --fail`);
}

try {
  process.exitCode = await main(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof CliError)) throw error;
  console.error(error.message);
  process.exitCode = error.exitCode;
}

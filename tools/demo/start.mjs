// The terminal demo (`npm start`): syncs a database with each variant and compares the results.
//
// Without a URL, it syncs both samples from the embedded server, over a simulated link. With a URL,
// it writes nothing to that database except the usual `_local` checkpoints.
import { existsSync } from 'node:fs';
import { withChild } from '../shared/child-process.js';
import { CliError, ExitCode } from '../shared/cli-error.js';
import { formatCount, formatError, formatMegabytes } from '../shared/format.js';
import { runVariants } from '../shared/variants.js';
import { startLinkProcess } from '../servers/link-process.mjs';
import { PLUGIN_PATH } from './load-pouchdb.mjs';
import { fetchRemoteInfo, redactPassword } from './remote.mjs';
import { findFastest, printComparison, printMissingDocs } from './report.mjs';
import { RTT_MS, startSampleServer } from './samples.mjs';
import { ProgressBars, showStatus } from './terminal.mjs';

/** The demo warns about databases larger than this many bytes, because it syncs into memory. */
const LARGE_DATABASE_BYTES = 500e6;

const CHILD_SCRIPT = new URL('./pull-child.mjs', import.meta.url);

const USAGE = `npm start               sync two samples from an embedded server (${RTT_MS} ms latency)
npm start -- URL        sync your own database: http://user:password@host:5984/database
npm start -- --fail     make one request fail, and show which documents are lost`;

/** @typedef {Omit<import('./pull-child.mjs').PullParams, 'variant'>} Pull */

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

  const mode = injectFailure ? 'failure' : 'normal';
  const isCorrect = url ? await syncRemote(url, mode) : await syncSamples(mode);
  return isCorrect ? ExitCode.SUCCESS : ExitCode.FAILURE;
}

/**
 * @param {Pull['mode']} notesMode
 * @returns {Promise<boolean>} Whether all results are correct.
 */
async function syncSamples(notesMode) {
  showStatus('Preparing the samples');
  const { couch, samples } = await startSampleServer();
  const link = await startLinkProcess(couch);
  showStatus('');

  /**
   * @param {import('./samples.mjs').SampleName} name
   * @param {Pull['mode']} mode
   */
  async function syncSample(name, mode) {
    const { description, totalDocs, bytesPerSecond } = samples[name];
    console.log(`\n${description}.\n`);
    await link.reset({ roundTripMs: RTT_MS, bytesPerSecond });
    const url = `http://127.0.0.1:${link.port}/${name}`;
    return compareVariants({ url, skipSetup: false, mode }, totalDocs);
  }

  try {
    console.log(
      `\nSyncing from an embedded server with ${RTT_MS} ms latency into empty in-memory databases.`,
    );
    const areNotesCorrect = await syncSample('notes', notesMode);
    if (notesMode === 'failure') return areNotesCorrect;
    const isNotebookCorrect = await syncSample('notebook', 'notebook');
    console.log(`
Try it with your own database: npm start -- URL
See what happens if one request fails: npm start -- --fail`);
    return areNotesCorrect && isNotebookCorrect;
  } finally {
    await link.stop();
    await couch.stop();
  }
}

/**
 * @param {string} url
 * @param {Pull['mode']} mode
 * @returns {Promise<boolean>} Whether the results are correct.
 */
async function syncRemote(url, mode) {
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
  const isCorrect = await compareVariants({ url, skipSetup: true, mode }, totalDocs);
  const infoAfterwards = await fetchRemoteInfo(url);
  if (infoAfterwards.updateSeq !== updateSeq) {
    console.log('The database changed during the demo, which may explain any differences.');
  }
  return isCorrect;
}

/**
 * Pulls with each variant, and prints the results.
 *
 * @param {Pull} pull
 * @param {number} totalDocs
 * @returns {Promise<boolean>} Whether the results are correct.
 */
async function compareVariants(pull, totalDocs) {
  const bars = new ProgressBars(totalDocs);
  const results = await runVariants((variant) => pullInChild({ ...pull, variant }, bars));
  if (pull.mode === 'failure') return printMissingDocs(results);
  const fastest = findFastest(results);
  if (fastest) bars.update(fastest, { isFastest: true });
  return printComparison(results, pull.mode);
}

/**
 * @param {import('./pull-child.mjs').PullParams} params
 * @param {ProgressBars} bars
 * @returns {Promise<import('./report.mjs').Result>}
 */
async function pullInChild(params, bars) {
  const { variant, url } = params;
  /** @param {import('../shared/child-process.js').Child} child */
  async function pull(child) {
    const result = await child.call('pull', params);
    return { ...result, snapshot: await child.call('snapshot') };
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

try {
  process.exitCode = await main(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof CliError)) throw error;
  console.error(error.message);
  process.exitCode = error.exitCode;
}

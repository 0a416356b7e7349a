// `npm start`: one database synced three times, by PouchDB, by PouchDB with a larger batch size, and with the plugin.
//
// Decides what is shown. Without arguments it brings a server full of notes and puts it at a distance; with a URL it takes
// the database there, of which it writes nothing but what every replication writes: its checkpoints under _local/.
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { withChild } from '../doctor/runner/child-process.js';
import {
  formatCount,
  formatError,
  formatMegabytes,
  formatSeconds,
} from '../doctor/runner/format.js';
import { runVariants, VARIANT_NAMES } from '../doctor/runner/variants.js';
import { diffSnapshots, formatDifference } from '../doctor/runner/snapshot.js';
import { corpus } from './corpus.mjs';
import { startDelay } from './delay.mjs';
import { PLUGIN } from './pouch.mjs';
import { lookAt, RemoteError, withoutPassword } from './remote.mjs';
import { startServer } from './server.mjs';
import { faster, Lines, paint, passing, table } from './terminal.mjs';

/** A round trip between neighbouring countries, in ms. */
const RTT = 45;
/** Documents written to the server at once. */
const FILL_BATCH = 500;
/** Memory that a database may need before a warning: it is synced into memory, three times. */
const LARGE = 500e6;
/** The share of the time for which a server computes, from which on it is what the time is spent on. */
const BOUND_FROM = 0.5;
const SHOWN_DIFFERENCES = 10;

const CONTESTANT = new URL('./contestant.mjs', import.meta.url);
const LABELS = {
  builtin: 'PouchDB',
  tuned: 'PouchDB (batch_size 1000)',
  plugin: 'pouchdb-fast-sync',
};

/** @typedef {{url: string, total: number, skipSetup: boolean, serverBusy?: () => Promise<number>, changed?: () => Promise<boolean>, stop: () => Promise<void>}} Source */
/** @typedef {(import('./contestant.mjs').PullResult & {description: import('../doctor/runner/snapshot.js').Snapshot} & {busy?: number}) | {failed: string}} Outcome */
/** @typedef {import('../doctor/runner/variants.js').Variant} Contestant */
/** @typedef {Partial<Record<Contestant, Outcome>>} Outcomes */

/** @param {string[]} argv @returns {Promise<number>} the exit code */
export async function main(argv) {
  const fails = argv[0] === '--fail';
  if (fails) argv = argv.slice(1);
  if (argv.length > 1 || argv[0]?.startsWith('-')) {
    console.log(`npm start               syncs sample notes from a small server, 45 ms away
npm start -- URL        syncs your database: http://user:password@host:5984/database
npm start -- --fail     one request fails: which documents are missing afterwards?`);
    return argv[0] === '--help' || argv[0] === '-h' ? 0 : 2;
  }
  if (!existsSync(PLUGIN)) {
    console.error('The plugin is not built: run `npm run build`.');
    return 1;
  }
  /** @type {Source | undefined} */
  let source;
  try {
    source = argv[0] ? await theirs(argv[0]) : await ours();
    const lines = new Lines(
      VARIANT_NAMES.map((name) => LABELS[name]),
      source.total,
    );
    const outcomes = await runVariants((name) =>
      sync(name, source, fails, (change) => lines.update(VARIANT_NAMES.indexOf(name), change)),
    );
    if (fails) return tellMissing(outcomes);
    const winner = fastest(outcomes);
    if (winner) lines.update(VARIANT_NAMES.indexOf(winner), { isWinner: true });
    return await report(outcomes, source);
  } catch (error) {
    if (!(error instanceof RemoteError)) throw error;
    console.error(error.message);
    return 1;
  } finally {
    await source?.stop();
  }
}

/** @returns {Promise<Source>} */
async function ours() {
  const server = await startServer();
  const delay = await startDelay({ port: server.port });
  const notes = await corpus();
  const db = `${server.origin}/notes`;
  await fetch(db, { method: 'PUT' });
  for (let at = 0; at < notes.leaves.length; at += FILL_BATCH) {
    const docs = notes.leaves.slice(at, at + FILL_BATCH);
    const body = JSON.stringify({ docs, new_edits: false });
    const answer = await fetch(`${db}/_bulk_docs`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body,
    });
    if (!answer.ok)
      throw new Error(
        `the embedded server refused the notes: ${answer.status} ${await answer.text()}`,
      );
    await answer.arrayBuffer();
    passing(
      `Preparing sample notes: ${formatCount(at + docs.length)} of ${formatCount(notes.leaves.length)}`,
    );
  }
  passing('');
  delay.setRtt(RTT);
  console.log(`
Syncing ${formatCount(notes.notes)} notes from a small server, ${RTT} ms away, three times. Each
time, they go into an empty database in memory. ${formatCount(notes.edited)} of them were edited,
${formatCount(notes.deleted)} deleted, ${formatCount(notes.conflicts)} are in conflict, and ${formatCount(notes.attachments)} have an attachment.
`);
  return {
    url: `http://127.0.0.1:${delay.port}/notes`,
    total: notes.leaves.length,
    skipSetup: false,
    serverBusy: server.busy,
    async stop() {
      await delay.stop();
      await server.stop();
    },
  };
}

/** @param {string} url @returns {Promise<Source>} */
async function theirs(url) {
  const remote = await lookAt(url);
  console.log(`
Syncing ${remote.shown}
${formatCount(remote.docs)} documents${remote.bytes ? `, ${formatMegabytes(remote.bytes)}` : ''}, three times, each time into an empty database in memory.
Nothing is written to your server except checkpoints (_local/ documents).
`);
  if (remote.bytes > LARGE)
    console.log(
      'This is a large database. It will take a while, and as much memory. Press Ctrl-C to stop.\n',
    );
  return {
    url,
    total: remote.docs,
    skipSetup: true,
    changed: async () => (await lookAt(url)).updateSeq !== remote.updateSeq,
    async stop() {},
  };
}

/**
 * @param {Contestant} contestant @param {Source} source @param {boolean} fails one of its requests
 * @param {(change: Partial<import('./terminal.mjs').Line>) => void} show
 * @returns {Promise<Outcome>}
 */
async function sync(contestant, { url, skipSetup, serverBusy }, fails, show) {
  show({ state: 'running' });
  try {
    return await withChild(
      CONTESTANT,
      async (child) => {
        const busyBefore = await serverBusy?.();
        const result = await child.call('pull', {
          variant: contestant,
          url,
          skipSetup,
          injectFailure: fails,
        });
        const busy = serverBusy && (await serverBusy()) - busyBefore;
        const description = await child.call('snapshot');
        show({ state: 'done', ms: result.ms });
        return { ...result, busy, description };
      },
      { onEvent: show },
    );
  } catch (error) {
    show({ state: 'failed' });
    return { failed: withoutPassword(formatError(error), url) };
  }
}

/** @param {Outcomes} outcomes @returns {Contestant | undefined} nothing unless there is one to be faster than */
function fastest(outcomes) {
  const done = VARIANT_NAMES.flatMap((name) => {
    const outcome = outcomes[name];
    return outcome && 'ms' in outcome ? [{ name, ms: outcome.ms }] : [];
  });
  return done.length > 1 ? done.sort((a, b) => a.ms - b.ms)[0].name : undefined;
}

/** After a failed request. @param {Outcomes} outcomes */
function tellMissing(outcomes) {
  const arrived = VARIANT_NAMES.map((name) => /** @type {any} */ (outcomes[name]).docs ?? 0);
  const all = Math.max(...arrived);
  const rows = VARIANT_NAMES.map((name, at) => [
    LABELS[name],
    formatCount(arrived[at]),
    formatCount(all - arrived[at]),
  ]);
  console.log(`\nEach synced with live and retry. One request for changes was answered with 500.
Afterwards, each synced once more, without a failure.\n\n${table(['', 'documents', 'missing'], rows)}`);
  if (Math.min(...arrived) === all)
    console.log(
      '\nNothing is missing this time: it depends on the moment of the failure. Try again.',
    );
  return arrived[VARIANT_NAMES.indexOf('plugin')] === all ? 0 : 1;
}

/** @param {Outcomes} outcomes @param {Source} source */
async function report(outcomes, source) {
  const done =
    /** @type {Partial<Record<Contestant, import('./contestant.mjs').PullResult & {description: import('../doctor/runner/snapshot.js').Snapshot} & {busy?: number}>>} */ (
      Object.fromEntries(Object.entries(outcomes).filter(([, outcome]) => 'ms' in outcome))
    );
  const { builtin, plugin } = done;
  const found = VARIANT_NAMES.map((name) => {
    const outcome = done[name];
    return {
      name,
      title: LABELS[name],
      list: builtin && outcome && diffSnapshots(builtin.description, outcome.description),
    };
  });
  const rows = found.map(({ name, title, list }) => {
    const outcome = done[name];
    if (!outcome) return [title, 'failed', '', '', ''];
    const same =
      name === 'builtin'
        ? ''
        : !list
          ? 'unknown'
          : list.length
            ? `NO, ${formatCount(list.length)} differ`
            : 'yes';
    return [
      title,
      formatSeconds(outcome.ms),
      formatCount(outcome.requests),
      formatMegabytes(outcome.bytes),
      same,
    ];
  });
  if (process.stdout.isTTY) console.log('');
  console.log(`${table(['', 'time', 'requests', 'traffic', 'same database'], rows)}\n`);
  for (const [name, outcome] of Object.entries(outcomes)) {
    if ('failed' in outcome)
      console.log(`${LABELS[/** @type {Contestant} */ (name)]} failed: ${outcome.failed}`);
  }
  const winner = fastest(outcomes);
  if (winner) {
    const ms = /** @type {any} */ (done[winner]).ms;
    const others = VARIANT_NAMES.filter((name) => name !== winner && done[name]).map(
      (name) => `${faster(/** @type {any} */ (done[name]).ms / ms)} as fast as ${LABELS[name]}`,
    );
    console.log(`${paint('green', `${LABELS[winner]} won`)}: ${others.join(',\nand ')}.`);
  }
  for (const { title, list } of found) if (list?.length) tellDifferences(title, list);
  if (await source.changed?.())
    console.log('The database changed in the meantime, which may explain differences.');
  if (source.serverBusy) {
    const isBound = plugin?.busy !== undefined && plugin.busy > plugin.ms * BOUND_FROM;
    if (isBound) console.log('The small server was the bottleneck here; a real CouchDB is faster.');
    console.log(
      '\nTry it with your own database: npm start -- URL\nSee what happens if one request fails: npm start -- --fail',
    );
  }
  return VARIANT_NAMES.every((name) => done[name]) &&
    found.every(({ list }) => list && !list.length)
    ? 0
    : 1;
}

/** @param {string} title @param {import('../doctor/runner/snapshot.js').Difference[]} list */
function tellDifferences(title, list) {
  console.log(`\nDifferences between ${title} and PouchDB alone:`);
  for (const difference of list.slice(0, SHOWN_DIFFERENCES))
    console.log(`  ${formatDifference(difference)}`);
  if (list.length > SHOWN_DIFFERENCES)
    console.log(`  and ${formatCount(list.length - SHOWN_DIFFERENCES)} more`);
  if (list.every(({ kind, isLosingLeaf }) => kind === 'attachments' && isLosingLeaf)) {
    console.log("  PouchDB is known to store the winner's attachments with a losing revision.");
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  process.exitCode = await main(process.argv.slice(2));

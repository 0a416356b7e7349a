// `pouchdb-doctor URL`: the findings, how long a first sync takes, and the figures.
import { join } from 'node:path';
import PouchDB from 'pouchdb';
import { formatApproximateDuration, formatCount, pluralize } from '../runner/format.js';
import { diagnose as ask } from '../diagnose/index.js';
import { inTemporaryFolder } from './folder.js';
import { replicationOptions } from './options.js';
import { reach } from './remote.js';
import { bold, onInterrupt, status, table, wrapped } from './terminal.js';

/** @param {string[]} positionals @param {import('./options.js').Options} options */
export async function diagnose([url], { json, ...rest }) {
  const replication = replicationOptions(rest);
  const { db } = await reach(url);
  const stop = new AbortController();
  const off = onInterrupt(() => stop.abort(new Error('stopped')));
  const diagnosis = await inTemporaryFolder(async (folder) => {
    const scratch = new PouchDB(join(folder, 'scratch'));
    try {
      const progress = (/** @type {any} */ { step, steps, doing }) =>
        status(`${step} of ${steps}: measuring ${doing} …`);
      return await ask(db, { ...replication, scratch, progress, signal: stop.signal });
    } finally {
      await scratch.close();
      status();
    }
  });
  off();
  console.log(json ? JSON.stringify(diagnosis, null, 2) : inWords(diagnosis));
  const { figures, findings, prediction, skipped } = diagnosis;
  // A finding about latency does not make up for a feed that cannot be read.
  const hasFailed = skipped.length > 0 && !prediction && (findings.length === 0 || !figures.feed);
  return stop.signal.aborted ? 130 : hasFailed ? 1 : 0;
}

/** @param {import('../index.js').Diagnosis} diagnosis */
function inWords({ url, summary, findings, prediction, figures, requests, skipped }) {
  const blocks = [`${bold(url)}\n${wrapped(about(figures, requests))}`];
  if (findings.length === 0) blocks.push(wrapped(summary));
  for (const [at, { text, advice }] of findings.entries()) {
    blocks.push(`${bold(wrapped(text, '   ', `${at + 1}. `))}\n${wrapped(advice, '   ')}`);
  }
  if (prediction) {
    const { builtin, tuned, plugin } = prediction;
    blocks.push(
      `With Node on this machine, a first sync takes about\n${table([
        ['plain PouchDB', formatApproximateDuration(builtin)],
        ['with batch_size: 1000', formatApproximateDuration(tuned)],
        ['with pouchdb-fast-sync', formatApproximateDuration(plugin)],
      ])}`,
    );
  }
  const rows = measured(figures);
  if (rows.length > 0) blocks.push(`Measurements: median (range)\n${table(rows)}`);
  if (skipped.length > 0)
    blocks.push(`Not measured\n${skipped.map((line) => wrapped(line, '    ', '  ')).join('\n')}`);
  return blocks.join('\n\n');
}

/** @param {any} figures @param {number} requests */
function about({ database: { living, deleted }, network }, requests) {
  const server = network
    ? network.version
      ? `CouchDB ${network.version}, `
      : 'does not identify itself as CouchDB, '
    : '';
  return `${server}${pluralize(living, 'document')}, ${formatCount(deleted)} deleted. Checked with ${pluralize(requests, 'request')}.`;
}

/** @param {any} figures @returns {[string, string][]} */
function measured({ network, feed, documents, writes, compressed }) {
  const ms = (/** @type {number} */ value) => (value < 10 ? value.toFixed(1) : formatCount(value));
  const range = (/** @type {any} */ spread) =>
    `${ms(spread.median)} ms (${ms(spread.low)} to ${ms(spread.high)})`;
  const yes = (/** @type {boolean | null} */ value) =>
    value === null ? 'unknown' : value ? 'yes' : 'no';
  /** @type {[string, any, ((value: any) => string)?][]} */
  const rows = [
    ['round trip', network?.roundTrip],
    ['with a new connection', network?.newConnection],
    ['reading a checkpoint', network?.checkpoint],
    [
      'connections',
      network,
      ({ keepAlive, tls, http2 }) =>
        `keep-alive: ${yes(keepAlive)}; ${tls ? `${tls.version}, ${ms(tls.ms)} ms` : 'no TLS'}; HTTP/2: ${yes(http2)}; compression: ${yes(compressed)}`,
    ],
    [`feed, ${pluralize(feed?.rows ?? 0, 'row')}`, feed?.page],
    ['  with seq_interval', feed?.withInterval],
    [`_bulk_get of ${documents?.asked}`, documents?.ms.plain],
    ['  with r=1', documents?.ms.oneReplica],
    ['  with latest=true', documents?.ms.latest],
    ['  without revs', documents?.ms.withoutHistory],
    [
      '  documents per second',
      documents?.atOnce.length ? documents.atOnce : null,
      (waves) =>
        waves
          .map(
            (/** @type {any} */ wave) =>
              `${formatCount((wave.documents / wave.ms) * 1000)} (${wave.requests} requests)`,
          )
          .join(', '),
    ],
    [
      'average document',
      documents?.sample,
      ({ bytes, revisions, attachments }) =>
        `${formatCount(bytes)} bytes; revisions: ${formatCount(revisions)}; attachments: ${Number(attachments.toFixed(1))}; in conflict: ${Math.round(feed.conflicts * 100)}%`,
    ],
    [
      'bandwidth',
      documents?.bytesPerSecond,
      (bytes) => `${Number((bytes / 1e6).toPrecision(2))} MB/s`,
    ],
    [
      'local writes',
      writes,
      ({ whole }) => `${formatCount(1000 / whole.median)} documents per second (LevelDB)`,
    ],
  ];
  return rows.flatMap(([name, value, say = range]) => (value ? [[name, say(value)]] : []));
}

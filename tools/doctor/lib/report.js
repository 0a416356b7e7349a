// Formats a diagnosis for the terminal: findings, predicted sync times and measurements.
import {
  formatApproximateBytes,
  formatApproximateDuration,
  formatCount,
  formatPercent,
  pluralize,
} from '../../shared/format.js';
import { summarize } from '../../shared/statistics.js';
import { VARIANT_NAMES } from '../../shared/variants.js';
import { bold, formatTable, VARIANT_LABELS, wrapText } from './terminal.js';

/** @typedef {import('../diagnose/index.js').Measurements} Measurements */

/**
 * @param {import('../index.js').Diagnosis} diagnosis
 * @returns {string} Text wrapped at 80 columns.
 */
export function formatReport({ url, summary, findings, prediction, figures, requests, skipped }) {
  const measurements = /** @type {Measurements} */ (figures);
  const sections = [`${bold(url)}\n${wrapText(formatOverview(measurements, requests))}`];
  if (findings.length === 0) sections.push(wrapText(summary));
  for (const [index, { text, advice }] of findings.entries()) {
    sections.push(`${bold(wrapText(text, '   ', `${index + 1}. `))}\n${wrapText(advice, '   ')}`);
  }
  if (prediction) {
    const rows = VARIANT_NAMES.map((variant) => [
      VARIANT_LABELS[variant],
      formatApproximateDuration(prediction[variant]),
    ]);
    sections.push(`With Node on this machine, a first sync takes about\n${formatTable(rows)}`);
  }
  const measurementRows = [
    ...getNetworkRows(measurements),
    ...getFeedRows(measurements),
    ...getDocumentRows(measurements),
    ...getWriteRows(measurements),
  ].filter(([, value]) => value);
  if (measurementRows.length > 0) {
    sections.push(`Measurements: median (range)\n${formatTable(measurementRows)}`);
  }
  if (skipped.length > 0) {
    const lines = skipped.map((reason) => wrapText(reason, '    ', '  '));
    sections.push(`Not measured\n${lines.join('\n')}`);
  }
  return sections.join('\n\n');
}

/**
 * @param {Measurements} measurements
 * @param {number} requestCount
 */
function formatOverview({ database, network }, requestCount) {
  const parts = [
    pluralize(database.docCount, 'document'),
    `${formatCount(database.deletedCount)} deleted`,
  ];
  if (network) {
    parts.unshift(
      network.version ? `CouchDB ${network.version}` : 'Server does not identify as CouchDB',
    );
  }
  return `${parts.join(', ')}. Checked with ${pluralize(requestCount, 'request')}.`;
}

/** @param {Measurements} measurements */
function getNetworkRows({ network, compressed }) {
  if (!network) return [];
  const { keepAlive, tls, http2 } = network;
  const features = [
    `keep-alive: ${formatYesNo(keepAlive)}`,
    tls ? `${tls.version}, ${formatNumber(tls.ms)} ms` : 'no TLS',
    `HTTP/2: ${formatYesNo(http2)}`,
    `compression: ${formatYesNo(compressed)}`,
  ];
  return [
    ['round trip', formatTiming(network.roundTrip)],
    ['with a new connection', formatTiming(network.newConnection)],
    ['reading a checkpoint', formatTiming(network.checkpoint)],
    ['connections', features.join('; ')],
  ];
}

/** @param {Measurements} measurements */
function getFeedRows({ feed }) {
  if (!feed) return [];
  return [
    [`feed, ${pluralize(feed.rowsPerPage, 'row')}`, formatTiming(feed.page)],
    ['  with seq_interval', formatTiming(feed.pageWithSeqInterval)],
    ...getLaterPageRows(feed),
  ];
}

/** @param {import('../diagnose/feed.js').FeedMeasurements} feed */
function getLaterPageRows({ laterPage }) {
  if (!laterPage) return [];
  return [
    [`later page, ${pluralize(laterPage.rows, 'row')}`, formatTiming(summarize(laterPage.pageMs))],
    ['  only one row', formatTiming(summarize(laterPage.oneRowMs))],
  ];
}

/** @param {Measurements} measurements */
function getDocumentRows({ documents, feed }) {
  if (!documents) return [];
  const { docsPerRequest, timings, concurrent, sample, bytesPerSecond } = documents;
  const throughputs = concurrent.map(
    ({ docs, ms, requests }) => `${formatCount((docs / ms) * 1000)} (${requests} requests)`,
  );
  const averages = [
    `${formatCount(sample.bytes)} bytes`,
    `revisions: ${formatCount(sample.revisions)}`,
    `in conflict: ${formatPercent(feed.conflictRate)}`,
  ];
  return [
    [`_bulk_get of ${docsPerRequest}`, formatTiming(timings.plain)],
    ['  with r=1', formatTiming(timings.oneReplica)],
    ['  with latest=true', formatTiming(timings.latest)],
    ['  without revs', formatTiming(timings.withoutHistory)],
    ['  documents per second', throughputs.join(', ')],
    ['average document', averages.join('; ')],
    ['attachments', formatAttachments(sample)],
    ['bandwidth', bytesPerSecond ? `${Number((bytesPerSecond / 1e6).toPrecision(2))} MB/s` : ''],
  ];
}

/**
 * Formats the totals of the sample. A few large files would round to an average of 0 per document.
 *
 * @param {import('../diagnose/documents.js').SampleStats} sample
 */
function formatAttachments({ docCount, attachments, attachmentBytes }) {
  const sampleText = `in a sample of ${pluralize(docCount, 'document')}`;
  if (attachments === 0) return `none ${sampleText}`;
  const totalSize = formatApproximateBytes(attachmentBytes * docCount);
  return `${formatCount(attachments * docCount)} (${totalSize}) ${sampleText}`;
}

/** @param {Measurements} measurements */
function getWriteRows({ writes }) {
  if (!writes) return [];
  const docsPerSecond = 1000 / writes.withHistory.median;
  return [['local writes', `${formatCount(docsPerSecond)} documents per second (LevelDB)`]];
}

/**
 * Formats a timing as "12 ms (9.5 to 20)", or as an empty string if it was not measured.
 *
 * @param {import('../../shared/statistics.js').Timing | null} timing
 */
function formatTiming(timing) {
  if (!timing) return '';
  const { median, min, max } = timing;
  return `${formatNumber(median)} ms (${formatNumber(min)} to ${formatNumber(max)})`;
}

/** @param {number} value */
function formatNumber(value) {
  return value < 10 ? value.toFixed(1) : formatCount(value);
}

/** @param {boolean | null} value */
function formatYesNo(value) {
  if (value === null) return 'unknown';
  return value ? 'yes' : 'no';
}

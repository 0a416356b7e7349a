// The sentences of the docs that quote results. Times are medians, and ratios are those of the
// medians. A sentence whose scenario has no results is left out.
import { formatKilobytes, formatRatio, formatSeconds } from '../shared/format.js';
import { getMedian } from './tables.mjs';

/** @typedef {import('./results.mjs').Results} Results */
/** @typedef {keyof import('./results.mjs').Run} Metric */

/**
 * Formats the results of one row. The default metric is `ms`.
 *
 * @typedef {object} Figures
 * @property {(variantId: string, metric?: Metric) => string} time - "5.53 s".
 * @property {(baselineId: string) => string} speedup - Of the plugin: "2.6 times as fast".
 */

/**
 * Formats the README's answer to "Is it for your app?".
 *
 * @param {Results} results
 */
export function formatSummary(results) {
  return [formatGains(results), '**It gains little or nothing with:**', formatLimits(results)].join(
    '\n\n',
  );
}

/** @param {Results} results */
function formatGains(results) {
  return joinSentences(
    '**It pays off if your users have thousands of documents, or a distant server.**',
    quote(
      results,
      'list-cable find',
      ({ time }) =>
        'In the [benchmarks](docs/benchmarks.md), an app with an index syncs 5,000 notes to a new device. ' +
        `On cable, it lists the newest ones after ${time('first', 'rightListMs')} with the plugin's option ` +
        `[\`first\`](docs/usage.md#recent-notes-first), and after ${time('builtin', 'rightListMs')} with PouchDB alone.`,
    ),
    quote(
      results,
      'list-4g find',
      ({ speedup }) =>
        `On 4G, the plugin stores all notes ${speedup('builtin')} as PouchDB alone, and ` +
        `${speedup('tuned')} as PouchDB's own option \`batch_size: 1000\`.`,
    ),
    quote(
      results,
      'reopen sync',
      ({ speedup }) => `Far from its server, a reopened app catches up ${speedup('builtin')}.`,
    ),
  );
}

/** @param {Results} results */
function formatLimits(results) {
  const fewDocuments = joinSentences(
    '- **A first visit with a few dozen documents.** The plugin has to be downloaded too.',
    quote(
      results,
      'visit-slow-4g-50 visit',
      ({ time }) =>
        `On slow 4G, 50 notes take ${time('plugin')} with it, and ${time('builtin')} without it.`,
    ),
  );
  const fastConnection = joinSentences(
    '- **A fast connection, if only the total time matters.** A browser then mostly waits for IndexedDB.',
    quote(
      results,
      'list-cable indexeddb',
      ({ time }) =>
        `On cable, the \`indexeddb\` adapter stores 5,000 notes in ${time('plugin')} with the plugin, ` +
        `and in ${time('tuned')} with \`batch_size: 1000\`.`,
    ),
    quote(
      results,
      'couchdb-160 localToLocal',
      ({ time }) =>
        `Between two local databases, 1,000 documents take ${time('plugin')} and ${time('tuned')}.`,
    ),
  );
  const lowBandwidth = joinSentences(
    '- **Mostly photos, or a slow uplink.** Bandwidth is the limit.',
    quote(
      results,
      'notebook visit',
      ({ time }) =>
        `On 4G, a notebook with 50 MB of files takes ${time('plugin')} with the plugin, and ` +
        `${time('tuned')} with \`batch_size: 1000\`.`,
    ),
    quote(
      results,
      'upload push',
      ({ time }) =>
        `A push of 2,000 notes at 250 kB/s takes ${time('plugin')} and ${time('tuned')}.`,
    ),
    "But the plugin's options can let notes arrive before the photos, and compress uploads.",
  );
  return [fewDocuments, fastConnection, lowBandwidth].join('\n');
}

/**
 * Says how long the app with an index loads before its times start.
 *
 * @param {Results} results
 */
export function formatLoadTimes(results) {
  return joinSentences(
    quote(
      results,
      'list-cable find',
      ({ time }) =>
        `On cable, loading the page and opening the database takes ${time('builtin', 'loadMs')} ` +
        `without the plugin, and ${time('plugin', 'loadMs')} with it.`,
    ),
    quote(
      results,
      'list-4g find',
      ({ time }) => `On 4G, it takes ${time('builtin', 'loadMs')} and ${time('plugin', 'loadMs')}.`,
    ),
  );
}

/** @param {Results} results */
export function formatSizes({ sizes }) {
  if (!sizes) return '';
  return (
    `A minimal Vite app ships ${formatKilobytes(sizes.withoutPlugin)} of gzipped JavaScript with ` +
    `PouchDB alone, and ${formatKilobytes(sizes.withPlugin)} with the plugin and its engine.`
  );
}

/**
 * @param {Results} results
 * @param {string} rowName - The IDs of a scenario and its row, with a space between them.
 * @param {(figures: Figures) => string} write
 * @returns {string} Empty if the scenario has no results.
 */
function quote(results, rowName, write) {
  const [scenarioId, rowId] = rowName.split(' ');
  if (!results.scenarios[scenarioId]) return '';
  const cells = results.scenarios[scenarioId].cells[rowId];
  return write({
    time: (variantId, metric = 'ms') => formatSeconds(getMedian(cells[variantId], metric)),
    speedup(baselineId) {
      const ratio = getMedian(cells[baselineId], 'ms') / getMedian(cells.plugin, 'ms');
      return `${formatRatio(ratio)} times as fast`;
    },
  });
}

/** @param {string[]} sentences */
function joinSentences(...sentences) {
  return sentences.filter(Boolean).join(' ');
}

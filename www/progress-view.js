// Shows a comparison while it runs: a bar per variant, and the charts of documents and requests.
// Charts are hidden while they have no data.
import { formatCount, formatSeconds, pluralize } from '../tools/shared/format.js';
import { drawChart } from './chart.js';
import { byId, createElement } from './dom.js';
import { formatSize, formatTime, VARIANT_LABELS, VARIANT_ORDER, VARIANT_TITLES } from './format.js';
import { drawRequestCharts } from './request-chart.js';

/** Minimum interval between redraws of the charts while data arrives, in ms. */
const REDRAW_INTERVAL_MS = 250;

/** Interval between updates of the elapsed time, in ms. */
const CLOCK_INTERVAL_MS = 100;

/** Minimum length of the time axis during a run, in ms, so that it does not rescale constantly. */
const MIN_RUNNING_AXIS_MS = 1000;

/**
 * @typedef {import('../tools/shared/variants.js').Variant} Variant
 * @typedef {import('./comparison.js').ComparisonListener} ComparisonListener
 * @typedef {import('./traffic-meter.js').RequestTiming} RequestTiming
 * @typedef {import('./worker.js').PullResult} PullResult
 */

/**
 * @typedef {object} VariantState
 * @property {import('./chart.js').Point[]} points - Documents written over time.
 * @property {RequestTiming[]} requests
 * @property {number} receivedBytes
 * @property {number} elapsedMs - The time that the variant's row shows.
 * @property {number} announcedQuarters - Progress last announced to screen readers, from 0 to 3.
 * @property {PullResult} [result] - Set when the variant has completed.
 * @property {string} [failureReason] - Set if it failed.
 * @property {boolean} [isDiscarded] - Set if it failed or was cancelled.
 */

/**
 * Sets the status line, which screen readers announce.
 *
 * @param {string} text
 */
export function setStatus(text) {
  if (byId('status').textContent !== text) byId('status').textContent = text;
}

/** @implements {ComparisonListener} */
export class ProgressView {
  #states = createStates();
  #totalDocs = 0;
  /** @type {ReturnType<typeof setInterval> | undefined} */
  #clockTimer;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #redrawTimer;

  constructor() {
    byId('bars').append(...VARIANT_ORDER.map(createRow));
    new ResizeObserver(() => this.#redraw()).observe(byId('output'));
  }

  /** Returns each variant's result, which is `undefined` unless it has completed. */
  getResults() {
    const { builtin, tuned, plugin } = this.#states;
    return { builtin: builtin.result, tuned: tuned.result, plugin: plugin.result };
  }

  /** Removes everything that the previous run displayed. */
  reset() {
    clearInterval(this.#clockTimer);
    this.#states = createStates();
    for (const variant of VARIANT_ORDER) this.#updateRow(variant, { elapsed: '', counters: '' });
    this.#redraw();
  }

  /** @param {number} totalDocs - The number of documents that each variant will replicate. */
  showWaiting(totalDocs) {
    this.#totalDocs = totalDocs;
    for (const variant of VARIANT_ORDER) this.#updateRow(variant, { counters: 'waiting' });
  }

  /** Marks all variants that have not completed as cancelled. */
  showCancelled() {
    for (const variant of VARIANT_ORDER) {
      if (!this.#states[variant].result) this.#discard(variant, '', 'cancelled');
    }
    this.#redraw();
  }

  /** Sets the status to the variants that failed, and why. */
  showFailures() {
    const failed = VARIANT_ORDER.filter((variant) => this.#states[variant].failureReason);
    const variantsByReason = Map.groupBy(failed, (variant) => this.#states[variant].failureReason);
    const sentences = [...variantsByReason].map(([reason, variants]) => {
      const labels = variants.map((variant) => VARIANT_LABELS[variant]);
      return `${new Intl.ListFormat('en').format(labels)} failed: ${reason}.`;
    });
    setStatus(sentences.join(' '));
  }

  /** Shows the final time and counters of all variants that have completed. */
  showFinalCounters() {
    for (const variant of VARIANT_ORDER) {
      if (this.#states[variant].result) this.#showResultRow(variant);
    }
  }

  /** @param {Variant} variant */
  onStart(variant) {
    setStatus(`${VARIANT_LABELS[variant]} is syncing.`);
    this.#updateRow(variant, { elapsed: formatSeconds(0, 1), counters: 'connecting' });
    const startedAt = performance.now();
    this.#clockTimer = setInterval(() => {
      const elapsedMs = performance.now() - startedAt;
      this.#states[variant].elapsedMs = elapsedMs;
      this.#updateRow(variant, { elapsed: formatSeconds(elapsedMs, 1) });
    }, CLOCK_INTERVAL_MS);
    // On a narrow screen, the progress bars are below the form.
    byId('progress').scrollIntoView({ block: 'nearest' });
  }

  /**
   * @param {Variant} variant
   * @param {import('./worker.js').Progress} progress
   */
  onProgress(variant, { docs, ms }) {
    const state = this.#states[variant];
    state.points.push({ ms, docs });
    this.#showRunningCounters(variant);
    // Announce only every 25%, so that a screen reader does not read out each batch.
    const quarters = Math.floor(this.#getFractionDone(variant) * 4);
    if (quarters > state.announcedQuarters) {
      state.announcedQuarters = quarters;
      setStatus(`${VARIANT_LABELS[variant]}: ${quarters * 25}% after ${formatTime(ms)}.`);
    }
    this.#scheduleRedraw();
  }

  /**
   * @param {Variant} variant
   * @param {import('./worker.js').Traffic} traffic - The new requests, and all bytes so far.
   */
  onTraffic(variant, { requests, receivedBytes }) {
    const state = this.#states[variant];
    // The browser may still report requests after the variant has failed.
    if (state.isDiscarded) return;
    state.requests.push(...requests);
    state.receivedBytes = receivedBytes;
    this.#showRunningCounters(variant);
    this.#scheduleRedraw();
  }

  /**
   * @param {Variant} variant
   * @param {PullResult} result
   */
  onComplete(variant, result) {
    clearInterval(this.#clockTimer);
    this.#states[variant].result = result;
    this.#states[variant].elapsedMs = result.ms;
    this.#showResultRow(variant);
    setStatus(`${VARIANT_LABELS[variant]} finished after ${formatTime(result.ms)}.`);
    this.#redraw();
  }

  /**
   * @param {Variant} variant
   * @param {string} reason
   */
  onError(variant, reason) {
    this.#discard(variant, 'failed', reason);
    this.#states[variant].failureReason = reason;
    this.showFailures();
    this.#redraw();
  }

  onVerify() {
    setStatus('Comparing the copies.');
  }

  /**
   * @param {Variant} variant
   * @param {number} docsRead
   */
  onSnapshotProgress(variant, docsRead) {
    this.#updateRow(variant, { counters: `comparing: ${formatCount(docsRead)} documents read` });
  }

  /** @param {Variant} variant */
  #showRunningCounters(variant) {
    const state = this.#states[variant];
    const { requests, receivedBytes } = state;
    const counters = formatCounters(getDocsWritten(state), requests.length, receivedBytes);
    this.#updateRow(variant, { counters });
  }

  /** @param {Variant} variant */
  #showResultRow(variant) {
    const { ms, docs, requests, receivedBytes } = this.#states[variant].result;
    const counters = formatCounters(docs, requests, receivedBytes);
    this.#updateRow(variant, { elapsed: formatTime(ms), counters });
  }

  /**
   * Drops the partial data of a variant that failed or was cancelled.
   *
   * @param {Variant} variant
   * @param {string} elapsed - Text to show instead of the time.
   * @param {string} counters - Text to show instead of the counters.
   */
  #discard(variant, elapsed, counters) {
    clearInterval(this.#clockTimer);
    this.#states[variant] = { ...createState(), isDiscarded: true };
    this.#updateRow(variant, { elapsed, counters });
  }

  /**
   * Updates a variant's progress, the texts that are specified, and the lengths of all bars.
   *
   * @param {Variant} variant
   * @param {{ elapsed?: string, counters?: string }} texts
   */
  #updateRow(variant, { elapsed, counters }) {
    const row = byId(variant);
    if (elapsed !== undefined) row.querySelector('.elapsed').textContent = elapsed;
    if (counters !== undefined) row.querySelector('.counters').textContent = counters;
    const bar = row.querySelector('progress');
    const { result } = this.#states[variant];
    bar.value = result ? 1 : this.#getFractionDone(variant);
    bar.ariaValueText = result ? 'done' : null;
    const solidFraction = result?.notesMs ? result.notesMs / result.ms : 1;
    bar.style.setProperty('--solid-length', `${solidFraction * 100}%`);
    this.#scaleBars();
  }

  /** Sets the length of each bar to its time, relative to the longest. Progress fills that length. */
  #scaleBars() {
    const longestMs = Math.max(...Object.values(this.#states).map(({ elapsedMs }) => elapsedMs));
    for (const variant of VARIANT_ORDER) {
      // Until the first sync starts, all bars are empty and have the full length.
      const fraction = longestMs === 0 ? 1 : this.#states[variant].elapsedMs / longestMs;
      byId(variant).querySelector('progress').style.width = `${fraction * 100}%`;
    }
  }

  /**
   * Returns at most 0.99: the sync is still running, and the database may have grown.
   *
   * @param {Variant} variant
   */
  #getFractionDone(variant) {
    if (this.#totalDocs === 0) return 0;
    return Math.min(0.99, getDocsWritten(this.#states[variant]) / this.#totalDocs);
  }

  #scheduleRedraw() {
    this.#redrawTimer ??= setTimeout(() => this.#redraw(), REDRAW_INTERVAL_MS);
  }

  #redraw() {
    clearTimeout(this.#redrawTimer);
    this.#redrawTimer = undefined;
    const states = Object.values(this.#states);
    byId('chart-section').hidden = states.every((state) => getDocsWritten(state) === 0);
    byId('requests-section').hidden = states.every(({ requests }) => requests.length === 0);

    const maxMs = getTimeAxisMs(states);
    const maxDocs = Math.max(this.#totalDocs, ...states.map(getDocsWritten));
    drawChart(byId('chart'), this.#states, { maxMs, maxDocs });
    drawRequestCharts(byId('request-charts'), this.#states, maxMs);
  }
}

/** @param {Variant} variant */
function createRow(variant) {
  const title = createElement('h3', { id: `${variant}-title` }, VARIANT_TITLES[variant]);
  const bar = createElement('progress', { value: 0 });
  bar.setAttribute('aria-labelledby', title.id);
  return createElement(
    'div',
    { id: variant, className: `variant-row ${variant}` },
    title,
    createElement('p', { className: 'elapsed' }),
    bar,
    createElement('p', { className: 'counters' }),
  );
}

/** @returns {VariantState} */
function createState() {
  return { points: [], requests: [], receivedBytes: 0, elapsedMs: 0, announcedQuarters: 0 };
}

/** @returns {Record<Variant, VariantState>} */
function createStates() {
  return { builtin: createState(), tuned: createState(), plugin: createState() };
}

/** @param {VariantState} state */
function getDocsWritten({ points }) {
  return points.at(-1)?.docs ?? 0;
}

/**
 * Returns the length of the time axis that all charts share.
 *
 * @param {VariantState[]} states
 */
function getTimeAxisMs(states) {
  let maxMs = states.every(({ result }) => result) ? 1 : MIN_RUNNING_AXIS_MS;
  for (const { points, requests } of states) {
    for (const { ms } of points) maxMs = Math.max(maxMs, ms);
    for (const { endMs } of requests) maxMs = Math.max(maxMs, endMs);
  }
  return maxMs;
}

/**
 * @param {number} docs
 * @param {number} requests
 * @param {number} receivedBytes
 */
function formatCounters(docs, requests, receivedBytes) {
  return `${pluralize(docs, 'document')}, ${pluralize(requests, 'request')}, ${formatSize(receivedBytes)}`;
}

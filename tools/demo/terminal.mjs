// Terminal output of the demo: progress bars, a status line and tables. If stdout is not a
// terminal, only the tables are printed.
import { formatCount, formatSeconds } from '../shared/format.js';
import { VARIANT_NAMES } from '../shared/variants.js';

/** @typedef {import('../shared/variants.js').Variant} Variant */

/** How each variant is named in the output. */
export const VARIANT_LABELS = {
  builtin: 'PouchDB',
  tuned: 'PouchDB (batch_size 1000)',
  plugin: 'pouchdb-fast-sync',
};

const LABEL_COLUMNS = 25;

/** Columns that a row needs apart from its bar: label, document count, time and spacing. */
const TEXT_COLUMNS = 48;

const MIN_BAR_COLUMNS = 8;
const MAX_BAR_COLUMNS = 60;

/** ANSI sequence that returns to the start of the line and erases it. */
const ERASE_LINE = '\r\x1b[2K';

/** ANSI style codes. */
const STYLES = { dim: '2', boldGreen: '1;32' };

/**
 * @typedef {object} BarState
 * @property {'waiting' | 'running' | 'done' | 'failed'} status
 * @property {number} docs
 * @property {number} ms
 * @property {boolean} [isFastest]
 */

/** One progress bar per variant, redrawn in place. */
export class ProgressBars {
  #totalDocs;
  /** @type {Map<Variant, BarState>} */
  #bars = new Map(VARIANT_NAMES.map((name) => [name, { status: 'waiting', docs: 0, ms: 0 }]));
  #hasRendered = false;

  /** @param {number} totalDocs - The number of documents that each variant will replicate. */
  constructor(totalDocs) {
    this.#totalDocs = totalDocs;
    this.#render();
  }

  /**
   * @param {Variant} variant
   * @param {Partial<BarState>} changes
   */
  update(variant, changes) {
    Object.assign(this.#bars.get(variant), changes);
    this.#render();
  }

  #render() {
    if (!process.stdout.isTTY) return;
    const cursorUp = this.#hasRendered ? `\x1b[${this.#bars.size}A` : '';
    const rows = VARIANT_NAMES.map((variant) => `${ERASE_LINE}${this.#formatRow(variant)}\n`);
    process.stdout.write(cursorUp + rows.join(''));
    this.#hasRendered = true;
  }

  /** @param {Variant} variant */
  #formatRow(variant) {
    const { status, docs, ms, isFastest } = this.#bars.get(variant);
    if (status === 'waiting') return applyStyle('dim', VARIANT_LABELS[variant]);
    const label = VARIANT_LABELS[variant].padEnd(LABEL_COLUMNS);
    if (status === 'failed') return `${label} failed`;
    const availableColumns = process.stdout.columns - TEXT_COLUMNS;
    const width = Math.min(MAX_BAR_COLUMNS, Math.max(MIN_BAR_COLUMNS, availableColumns));
    const filled = Math.max(1, Math.round(this.#getFilledFraction(docs, ms) * width));
    const bar = '█'.repeat(filled).padEnd(width);
    const row = `${label} ${bar} ${formatCount(docs).padStart(7)} docs ${formatSeconds(ms).padStart(7)}`;
    return isFastest ? applyStyle('boldGreen', row) : row;
  }

  /**
   * A bar shows the time relative to the slowest finished variant. Until one has finished, it shows
   * the fraction of the documents that have been written.
   *
   * @param {number} docs
   * @param {number} ms
   */
  #getFilledFraction(docs, ms) {
    const finished = [...this.#bars.values()].filter(({ status }) => status === 'done');
    if (finished.length === 0) return docs / Math.max(1, docs, this.#totalDocs);
    return ms / Math.max(ms, ...finished.map((bar) => bar.ms));
  }
}

/**
 * Replaces the current line, if stdout is a terminal. An empty string erases it.
 *
 * @param {string} text
 */
export function showStatus(text) {
  if (process.stdout.isTTY) process.stdout.write(ERASE_LINE + text);
}

/**
 * Styles text, unless stdout is not a terminal or NO_COLOR is set.
 *
 * @param {keyof typeof STYLES} style
 * @param {string} text
 */
export function applyStyle(style, text) {
  if (!process.stdout.isTTY || process.env.NO_COLOR) return text;
  return `\x1b[${STYLES[style]}m${text}\x1b[0m`;
}

/**
 * Formats a table. The first column is left-aligned, and the others are right-aligned.
 *
 * @param {string[]} header
 * @param {string[][]} rows
 */
export function formatTable(header, rows) {
  const widths = header.map((title, column) =>
    Math.max(title.length, ...rows.map((row) => row[column].length)),
  );
  const formatRow = (/** @type {string[]} */ cells) =>
    cells
      .map((cell, column) =>
        column === 0 ? cell.padEnd(widths[0]) : cell.padStart(widths[column]),
      )
      .join('  ')
      .trimEnd();
  const separator = widths.map((width) => '─'.repeat(width)).join('──');
  return [formatRow(header), separator, ...rows.map(formatRow)].join('\n');
}

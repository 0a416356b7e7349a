// Terminal output and Ctrl-C handling. Results go to stdout. Progress goes to a single status line
// on stderr, so that piped output contains only the result.
import { ExitCode } from '../../shared/cli-error.js';
import { formatCount } from '../../shared/format.js';

const MAX_COLUMNS = 80;
const PROGRESS_BAR_COLUMNS = 24;

/** Under npx, one Ctrl-C can arrive twice. Signals within this many ms count as one. */
const DUPLICATE_SIGINT_MS = 500;

/** Matches a space, unless a unit follows it. This keeps "12 ms" on one line. */
const LINE_BREAK_OPPORTUNITY = / (?!(?:%|m?s|[kM]B)(?:\W|$))/;

/** How each variant is named in the output. */
export const VARIANT_LABELS = {
  builtin: 'plain PouchDB',
  tuned: 'with batch_size: 1000',
  plugin: 'with pouchdb-fast-sync',
};

/**
 * Makes text bold if stdout is a color terminal.
 *
 * @param {string} text
 */
export function bold(text) {
  return process.stdout.hasColors?.() ? `\u001b[1m${text}\u001b[22m` : text;
}

/**
 * Wraps text at 80 columns.
 *
 * @param {string} text
 * @param {string} [indent] - Prefix of each line.
 * @param {string} [firstIndent] - Prefix of the first line, if it is different.
 */
export function wrapText(text, indent = '', firstIndent = indent) {
  const [firstWord, ...words] = text.split(LINE_BREAK_OPPORTUNITY);
  const lines = [];
  let line = firstIndent + firstWord;
  for (const word of words) {
    if (line.length + 1 + word.length > MAX_COLUMNS) {
      lines.push(line);
      line = indent + word;
    } else {
      line += ` ${word}`;
    }
  }
  return [...lines, line].join('\n');
}

/**
 * Replaces the status line, if stderr is a terminal.
 *
 * @param {string} text
 */
export function showStatus(text) {
  if (process.stderr.isTTY) process.stderr.write(`\r\u001b[2K${text.slice(0, MAX_COLUMNS - 1)}`);
}

/** Erases the status line. */
export function clearStatus() {
  showStatus('');
}

/**
 * Formats a progress bar, followed by "120 of 500".
 *
 * @param {number} done
 * @param {number} total
 */
export function formatProgressBar(done, total) {
  const filled = total ? Math.round(Math.min(1, done / total) * PROGRESS_BAR_COLUMNS) : 0;
  const bar = '█'.repeat(filled).padEnd(PROGRESS_BAR_COLUMNS, '░');
  return `${bar} ${formatCount(done)} of ${formatCount(total)}`;
}

/**
 * Formats an indented two-column table. Long values are wrapped.
 *
 * @param {string[][]} rows - Pairs of label and value.
 */
export function formatTable(rows) {
  const labelWidth = Math.max(...rows.map(([label]) => label.length));
  const indent = ' '.repeat(labelWidth + 4);
  return rows
    .map(([label, value]) => wrapText(value, indent, `  ${label.padEnd(labelWidth)}  `))
    .join('\n');
}

/**
 * Calls `handler` on the first Ctrl-C. A second Ctrl-C exits the process.
 *
 * @param {() => void} handler
 * @returns {() => void} Removes the handler.
 */
export function onInterrupt(handler) {
  /** @type {number | undefined} */
  let firstSignalAt;
  const listener = () => {
    if (firstSignalAt === undefined) {
      firstSignalAt = performance.now();
      handler();
    } else if (performance.now() - firstSignalAt > DUPLICATE_SIGINT_MS) {
      process.exit(ExitCode.INTERRUPTED);
    }
  };
  process.on('SIGINT', listener);
  return () => {
    process.off('SIGINT', listener);
  };
}

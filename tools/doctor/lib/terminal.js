// How it speaks: 80 columns, bold on a terminal only, and what goes on in a line
// that is written over, on stderr, so that a pipe gets the answer alone.
import { formatCount } from '../runner/format.js';
import { styleText } from 'node:util';

const COLUMNS = 80;
const BAR = 24;

/** @param {string} text */
export const bold = (text) => (process.stdout.hasColors?.() ? styleText('bold', text) : text);

/** @param {string} text @param {string} [indent] of each line @param {string} [first] in place of it in the first */
export function wrapped(text, indent = '', first = indent) {
  const lines = [first];
  // A number stays with its unit.
  for (const word of text.split(/ (?!(?:%|m?s|[kM]B)(?:\W|$))/)) {
    const line = lines[lines.length - 1];
    const begins = line.trim() === '' || line === first;
    if (!begins && line.length + 1 + word.length > COLUMNS) lines.push(indent + word);
    else lines[lines.length - 1] += begins ? word : ` ${word}`;
  }
  return lines.join('\n');
}

/** @param {string} text what goes on; nothing clears it */
export function status(text = '') {
  if (process.stderr.isTTY) process.stderr.write(`\r\u001b[2K${text.slice(0, COLUMNS - 1)}`);
}

/** @param {number} done @param {number} total */
export function bar(done, total) {
  const full = total ? Math.round(Math.min(1, done / total) * BAR) : 0;
  return `${'█'.repeat(full)}${'░'.repeat(BAR - full)} ${formatCount(done)} of ${formatCount(total)}`;
}

/** @param {[string, string][]} rows */
export function table(rows) {
  const width = Math.max(...rows.map(([name]) => name.length));
  return rows
    .map(([name, value]) => wrapped(value, ' '.repeat(width + 4), `  ${name.padEnd(width)}  `))
    .join('\n');
}

/**
 * Calls once on Ctrl-C; another one ends the process. One may come twice: from the terminal, and from npx.
 * @param {() => void} call
 */
export function onInterrupt(call) {
  let first = 0;
  const listener = () => {
    if (first && performance.now() - first > 500) process.exit(130);
    if (first) return;
    first = performance.now();
    call();
  };
  process.on('SIGINT', listener);
  return () => void process.off('SIGINT', listener);
}

// How the demo speaks: a line for each contestant that moves in place, and a table.
//
// Decides widths, colours and the wording of numbers; knows nothing of what is measured. Where the output is no terminal,
// nothing moves, and only what stays is written.
import { formatCount, formatRatio, formatSeconds } from '../doctor/runner/format.js';

/** What stands on a line beside its bar: title, documents, time, and the gaps between them. */
const TITLE = 25,
  BESIDE_BAR = 47;
const BAR = { least: 8, most: 60 };

/** @typedef {{title: string, docs: number, ms: number, state: 'waiting' | 'running' | 'done' | 'failed', isWinner?: boolean}} Line */

/** The lines of all contestants. Who is done has a bar as long as its time, so that one sees who won. */
export class Lines {
  #drawn = 0;

  /** @param {string[]} titles @param {number} total documents @param {NodeJS.WriteStream} [out] */
  constructor(titles, total, out = /** @type {NodeJS.WriteStream} */ (process.stdout)) {
    this.total = total;
    this.out = out;
    /** @type {Line[]} */
    this.lines = titles.map((title) => ({ title, docs: 0, ms: 0, state: 'waiting' }));
    this.draw();
  }

  /** @param {number} at @param {Partial<Line>} change */
  update(at, change) {
    Object.assign(this.lines[at], change);
    this.draw();
  }

  draw() {
    if (!this.out.isTTY) return;
    const up = this.#drawn ? `\x1b[${this.#drawn}A` : '';
    this.out.write(up + this.lines.map((line) => `\r\x1b[2K${this.#text(line)}\n`).join(''));
    this.#drawn = this.lines.length;
  }

  /** @param {Line} line */
  #text({ title, docs, ms, state, isWinner }) {
    const start = title.padEnd(TITLE);
    if (state === 'waiting') return paint('dim', start.trimEnd(), this.out);
    if (state === 'failed') return `${start} failed`;
    const width = Math.min(BAR.most, Math.max(BAR.least, this.out.columns - BESIDE_BAR - 1));
    const longest = Math.max(
      ...this.lines.filter((line) => line.state === 'done').map((line) => line.ms),
    );
    // The first has nothing to be compared with yet: its bar shows how many documents have come.
    const share = longest > 0 ? ms / Math.max(ms, longest) : docs / Math.max(1, docs, this.total);
    const full = Math.max(1, Math.round(share * width));
    const bar = '█'.repeat(full) + ' '.repeat(width - full);
    const text = `${start} ${bar} ${formatCount(docs).padStart(7)} docs ${formatSeconds(ms).padStart(7)}`;
    return isWinner ? paint('green', text, this.out) : text;
  }
}

/** One line that says how far something is, and goes when it is done. @param {string} text */
export function passing(text, out = /** @type {NodeJS.WriteStream} */ (process.stdout)) {
  if (out.isTTY) out.write(`\r\x1b[2K${text}`);
}

/** @param {'dim' | 'green'} colour @param {string} text */
export function paint(colour, text, out = /** @type {NodeJS.WriteStream} */ (process.stdout)) {
  if (!out.isTTY || process.env.NO_COLOR) return text;
  return `\x1b[${colour === 'dim' ? '2' : '1;32'}m${text}\x1b[0m`;
}

/**
 * @param {string[]} head @param {string[][]} rows the first column to the left, the others to the right
 * @returns {string}
 */
export function table(head, rows) {
  const widths = head.map((title, i) =>
    Math.max(title.length, ...rows.map((row) => row[i].length)),
  );
  const line = (/** @type {string[]} */ cells) =>
    cells
      .map((cell, i) => (i ? cell.padStart(widths[i]) : cell.padEnd(widths[i])))
      .join('  ')
      .trimEnd();
  return [line(head), widths.map((width) => '─'.repeat(width)).join('──'), ...rows.map(line)].join(
    '\n',
  );
}

/** "2.4 times", to stand before "as fast as". @param {number} ratio */
export const faster = (ratio) => (ratio < 1.05 ? 'about' : `${formatRatio(ratio)} times`);

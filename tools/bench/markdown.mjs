// Formats Markdown tables.

/**
 * Formats a table, omitting columns that are empty in every row.
 *
 * @param {string[]} header
 * @param {string[][]} rows
 * @param {string[]} [textColumns] - Titles of the columns to align left, apart from the first one.
 *   All other columns are aligned right.
 */
export function formatMarkdownTable(header, rows, textColumns = []) {
  const columns = [...header.keys()].filter(
    (column) => column === 0 || rows.some((row) => row[column]),
  );
  const formatRow = (/** @type {string[]} */ cells) =>
    `| ${columns.map((column) => cells[column]).join(' | ')} |`;
  const alignments = columns.map((column) =>
    column === 0 || textColumns.includes(header[column]) ? '---' : '---:',
  );
  return [formatRow(header), `|${alignments.join('|')}|`, ...rows.map(formatRow)].join('\n');
}

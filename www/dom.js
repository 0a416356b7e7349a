// DOM helpers.

/**
 * @param {string} id
 * @returns {any} The element, untyped so that callers can use properties such as `value`.
 */
export function byId(id) {
  return document.getElementById(id);
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Partial<HTMLElementTagNameMap[Tag]>} [properties]
 * @param {(Node | string)[]} children
 */
export function createElement(tag, properties = {}, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/**
 * Replaces the body of a table. A row with a single cell spans all columns.
 *
 * @param {HTMLTableElement} table
 * @param {{ header: Node | string, cells: string[] }[]} rows
 */
export function setTableRows(table, rows) {
  const dataColumns = table.tHead.rows[0].cells.length - 1;
  const rowElements = rows.map(({ header, cells }) => {
    const properties = cells.length === 1 ? { colSpan: dataColumns } : {};
    return createElement(
      'tr',
      {},
      createElement('th', { scope: 'row' }, header),
      ...cells.map((text) => createElement('td', properties, text)),
    );
  });
  table.tBodies[0].replaceChildren(...rowElements);
}

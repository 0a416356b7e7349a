// Draws the requests of each sync on a time axis, from when they were sent until their responses were
// complete. Each chart has a legend that counts them by type. All lengths are in pixels.
import { formatCount, pluralize } from '../tools/shared/format.js';
import { createElement } from './dom.js';
import { VARIANT_ORDER, VARIANT_TITLES } from './format.js';
import { AXIS_HEIGHT, createSvgElement, createTimeAxis } from './svg.js';

/** Rows get thinner than this if they would otherwise exceed the maximum height. */
const MAX_ROW_HEIGHT = 14;

/** The maximum height of all rows together. */
const MAX_HEIGHT = 72;

/** The part of a row's height that its requests fill. The rest separates the rows. */
const ROW_FILL = 0.85;

/** What the requests of each type are for, in the order of the legend. */
const REQUEST_TYPE_LABELS = {
  feed: 'changes',
  documents: 'documents',
  attachments: 'attachments',
  checkpoints: 'checkpoints',
  info: 'server info',
};

/** @typedef {import('../tools/shared/variants.js').Variant} Variant */
/** @typedef {import('./traffic-meter.js').RequestTiming} RequestTiming */

/**
 * Replaces the container's content with a chart for each variant that has sent requests.
 *
 * @param {HTMLElement} container
 * @param {Record<Variant, { requests: RequestTiming[] }>} seriesByVariant
 * @param {number} maxMs - The length of the time axis.
 */
export function drawRequestCharts(container, seriesByVariant, maxMs) {
  const charts = VARIANT_ORDER.flatMap((variant) => {
    const { requests } = seriesByVariant[variant];
    if (requests.length === 0) return [];
    return createElement(
      'div',
      { className: `graphic ${variant}` },
      createElement(
        'h3',
        {},
        `${VARIANT_TITLES[variant]}: ${pluralize(requests.length, 'request')}`,
      ),
      createLegend(requests),
      createChart(requests, container.clientWidth, maxMs),
    );
  });
  container.replaceChildren(...charts);
}

/** @param {RequestTiming[]} requests */
function createLegend(requests) {
  const items = Object.entries(REQUEST_TYPE_LABELS).flatMap(([type, label]) => {
    const count = requests.filter((request) => request.type === type).length;
    if (count === 0) return [];
    return createElement('li', { className: type }, `${formatCount(count)} for ${label}`);
  });
  return createElement('ul', { className: 'legend' }, ...items);
}

/**
 * @param {RequestTiming[]} requests
 * @param {number} width
 * @param {number} maxMs
 */
function createChart(requests, width, maxMs) {
  const rows = packIntoRows(requests);
  const rowHeight = Math.min(MAX_ROW_HEIGHT, MAX_HEIGHT / rows.length);
  const height = rowHeight * rows.length;
  const toX = (/** @type {number} */ ms) => (ms / maxMs) * (width - 1);

  // Use one path per request type, so that even ten thousand requests render quickly.
  /** @type {Record<string, string>} */
  const pathDataByType = {};
  for (const [index, row] of rows.entries()) {
    const y = (index + 0.5) * rowHeight;
    for (const { type, startMs, endMs } of row) {
      const startX = toX(startMs);
      const endX = Math.max(toX(endMs), startX + 1);
      pathDataByType[type] ??= '';
      pathDataByType[type] += `M${startX.toFixed(1)} ${y.toFixed(1)}H${endX.toFixed(1)}`;
    }
  }

  return createSvgElement(
    'svg',
    {
      viewBox: `0 0 ${width} ${height + AXIS_HEIGHT}`,
      height: height + AXIS_HEIGHT,
      role: 'img',
      'aria-label': `${pluralize(requests.length, 'request')}, up to ${rows.length} at a time`,
      'stroke-width': rowHeight * ROW_FILL,
    },
    ...createTimeAxis({ maxMs, toX, width, top: 0, bottom: height }),
    ...Object.entries(pathDataByType).map(([type, pathData]) =>
      createSvgElement('path', { class: `requests ${type}`, d: pathData }),
    ),
  );
}

/**
 * Puts each request into the first row that is free when it starts.
 *
 * @param {RequestTiming[]} requests
 * @returns {RequestTiming[][]} As many rows as requests were in flight at the same time.
 */
export function packIntoRows(requests) {
  /** @type {RequestTiming[][]} */
  const rows = [];
  for (const request of [...requests].sort((a, b) => a.startMs - b.startMs)) {
    const freeRow = rows.find((row) => row.at(-1).endMs <= request.startMs);
    if (freeRow) freeRow.push(request);
    else rows.push([request]);
  }
  return rows;
}

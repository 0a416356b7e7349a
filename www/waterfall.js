// Draws the requests of one sync as a waterfall chart: one row per request, from when it was sent
// until its response was complete. All lengths are in pixels.
import { pluralize } from '../tools/shared/format.js';
import { AXIS_HEIGHT, createSvgElement, createTimeAxis } from './svg.js';

/** Rows get thinner than this if they would otherwise exceed the maximum height. */
const MAX_ROW_HEIGHT = 9;

// The height of all rows together.
const MIN_HEIGHT = 54;
const MAX_HEIGHT = 280;

/**
 * Replaces the container's content with the waterfall. Does nothing if the container is hidden.
 *
 * @param {HTMLElement} container
 * @param {import('./traffic-meter.js').RequestTiming[]} requests
 * @param {number} maxMs - The length of the time axis.
 */
export function drawWaterfall(container, requests, maxMs) {
  const width = container.clientWidth;
  if (!width) return;
  const height = Math.min(MAX_HEIGHT, Math.max(MIN_HEIGHT, requests.length * MAX_ROW_HEIGHT));
  const rowHeight = Math.min(MAX_ROW_HEIGHT, height / Math.max(1, requests.length));
  const rowGap = rowHeight > 4 ? 2 : 0;
  const strokeWidth = Math.max(1.5, rowHeight - rowGap).toFixed(1);
  const toX = (/** @type {number} */ ms) => 1 + (ms / Math.max(1, maxMs)) * (width - 14);

  // Use one path per request type, so that even ten thousand requests render quickly.
  /** @type {Record<string, string>} */
  const pathDataByType = {};
  const sortedRequests = [...requests].sort((a, b) => a.startMs - b.startMs);
  for (const [row, { type, startMs, endMs }] of sortedRequests.entries()) {
    const startX = toX(startMs);
    const endX = Math.max(toX(endMs), startX + 1);
    const y = (row + 0.5) * rowHeight;
    pathDataByType[type] ??= '';
    pathDataByType[type] += `M${startX.toFixed(1)} ${y.toFixed(1)}H${endX.toFixed(1)}`;
  }

  const svg = createSvgElement(
    'svg',
    {
      viewBox: `0 0 ${width} ${height + AXIS_HEIGHT}`,
      height: height + AXIS_HEIGHT,
      role: 'img',
      'aria-label': `${pluralize(requests.length, 'request')}; the table below counts them by type`,
    },
    ...createTimeAxis({ maxMs, toX, width, top: 0, bottom: height }),
  );
  for (const [type, pathData] of Object.entries(pathDataByType)) {
    const attributes = { class: `requests ${type}`, d: pathData, 'stroke-width': strokeWidth };
    svg.append(createSvgElement('path', attributes));
  }
  container.replaceChildren(svg);
}

// Draws the line chart of documents written over time, with one line per variant on shared axes.
// All lengths are in pixels.
import { formatCount } from '../tools/shared/format.js';
import { formatTime, VARIANT_LABELS, VARIANT_ORDER } from './format.js';
import { AXIS_HEIGHT, createSvgElement, createTimeAxis, getTicks } from './svg.js';

const HEIGHT = 260;

/** The top of the plot. The space above it holds the labels of the finished lines. */
const PLOT_TOP = 58;
const PLOT_BOTTOM = HEIGHT - AXIS_HEIGHT;

// The approximate size of a line's label.
const LABEL_WIDTH = 170;
const LABEL_HEIGHT = 18;

const FIRST_LABEL_BASELINE = 12;

/** The approximate width of one character of an axis label. */
const CHARACTER_WIDTH = 7;

/** @typedef {{ ms: number, docs: number }} Point */
/** @typedef {{ points: Point[], result?: import('./worker.js').PullResult }} Series */
/** @typedef {{ toX: (ms: number) => number, toY: (docs: number) => number }} Scales */

/**
 * Replaces the container's content with the chart. Does nothing if the container is hidden.
 *
 * @param {HTMLElement} container
 * @param {Record<import('../tools/shared/variants.js').Variant, Series>} seriesByVariant
 * @param {{ maxMs: number, maxDocs: number }} axes
 */
export function drawChart(container, seriesByVariant, axes) {
  const width = container.clientWidth;
  if (!width) return;
  const maxMs = Math.max(1, axes.maxMs);
  const maxDocs = Math.max(1, axes.maxDocs);
  const docTicks = getTicks(maxDocs, 5).slice(1);
  const tickLabelLength = Math.max(1, ...docTicks.map((docs) => formatCount(docs).length));
  const left = 10 + CHARACTER_WIDTH * tickLabelLength;
  const toX = (/** @type {number} */ ms) => left + (ms / maxMs) * (width - left - 8);
  const toY = (/** @type {number} */ docs) =>
    PLOT_BOTTOM - (docs / maxDocs) * (PLOT_BOTTOM - PLOT_TOP);

  const svg = createSvgElement(
    'svg',
    { viewBox: `0 0 ${width} ${HEIGHT}`, height: HEIGHT, role: 'img' },
    ...createTimeAxis({ maxMs, toX, width: width - left, top: PLOT_TOP, bottom: PLOT_BOTTOM }),
    createSvgElement('path', { class: 'grid', d: `M${left} ${PLOT_BOTTOM}H${width}` }),
  );
  for (const docs of docTicks) {
    const y = toY(docs);
    svg.append(
      createSvgElement('path', { class: 'grid', d: `M${left} ${y}H${width}` }),
      createSvgElement('text', { x: left - 6, y: y + 4, 'text-anchor': 'end' }, formatCount(docs)),
    );
  }

  const descriptions = [];
  for (const [index, variant] of VARIANT_ORDER.entries()) {
    const series = seriesByVariant[variant];
    if (series.points.length === 0) continue;
    const { ms, docs } = series.points.at(-1);
    const label = VARIANT_LABELS[variant];
    svg.append(...createLine(variant, series, { toX, toY }));
    if (series.result) {
      const overflowsRight = toX(ms) + LABEL_WIDTH / 2 > width;
      const attributes = {
        class: variant,
        x: overflowsRight ? width : Math.max(left, toX(ms) - LABEL_WIDTH / 2),
        // Each label has its own row, so that labels cannot overlap.
        y: FIRST_LABEL_BASELINE + LABEL_HEIGHT * index,
        'text-anchor': overflowsRight ? 'end' : 'start',
      };
      svg.append(createSvgElement('text', attributes, `${label} ${formatTime(ms)}`));
    }
    descriptions.push(`${label}: ${formatCount(docs)} documents after ${formatTime(ms)}`);
  }
  svg.setAttribute('aria-label', descriptions.join('; ') || 'no documents yet');
  container.replaceChildren(svg);
}

/**
 * Creates a line with a dot at its end, and a ring at the result's `readableMs`.
 *
 * @param {string} variant - Used as the CSS class.
 * @param {Series} series
 * @param {Scales} scales
 */
function createLine(variant, { points, result }, { toX, toY }) {
  const segments = points.map(({ ms, docs }) => `L${toX(ms).toFixed(1)} ${toY(docs).toFixed(1)}`);
  const pathData = `M${toX(0).toFixed(1)} ${toY(0)}${segments.join('')}`;
  const end = points.at(-1);
  const elements = [
    createSvgElement('path', { class: `line ${variant}`, d: pathData }),
    createSvgElement('circle', { class: variant, cx: toX(end.ms), cy: toY(end.docs), r: 4 }),
  ];
  const readableMs = result?.readableMs;
  if (readableMs) {
    const docs = points.findLast(({ ms }) => ms <= readableMs)?.docs ?? 0;
    const ring = { class: `recent ${variant}`, cx: toX(readableMs), cy: toY(docs), r: 6 };
    elements.push(createSvgElement('circle', ring));
  }
  return elements;
}

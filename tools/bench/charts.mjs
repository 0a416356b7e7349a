// Renders the charts as SVG, with a light and a dark color scheme. Lengths are in pixels.
import { formatCount, formatSeconds } from '../shared/format.js';
import { describeOperation, getMedian } from './tables.mjs';

const WIDTH = 760;
const PADDING = 24;

const BARS = { left: 276, right: 80, height: 20, spacing: 28 };

const BAR_GROUPS = { top: 66, titleHeight: 18, spacing: 124 };

const PANEL = { left: 70, top: 82, width: 270, height: 230, spacing: 370 };

const LEGEND = { top: 388, columns: 3, columnWidth: 190, rowHeight: 24 };

const BAR_LABELS = {
  builtin: 'PouchDB',
  tuned: 'PouchDB with batch_size: 1000',
  plugin: 'pouchdb-fast-sync',
};

const SCALE_PANELS = /** @type {const} */ ([
  { title: 'Time', metric: 'ms', unit: 's', divisor: 1000 },
  { title: 'Peak allocated memory', metric: 'allocatedBytes', unit: 'MB', divisor: 1e6 },
]);

/** The lines of the scale chart. Each has its own dashes, so that color is not the only clue. */
const SCALE_SERIES = [
  { rowId: 'firstSync', variantId: 'plugin', color: 'plugin', dashes: 'none' },
  { rowId: 'secondSync', variantId: 'plugin', color: 'blue', dashes: '10 3' },
  { rowId: 'firstSync', variantId: 'tuned', color: 'tuned', dashes: '5 5' },
  { rowId: 'pendingUploads', variantId: 'plugin', color: 'builtin', dashes: '2 3' },
  { rowId: 'verify', variantId: 'plugin', color: 'red', dashes: '9 3 2 3' },
];

const FONT_FAMILY = "system-ui, -apple-system, 'Segoe UI', Roboto, 'Liberation Sans', sans-serif";

const STYLE = `
  svg { color: #1c1b19; } rect, circle, text { fill: currentColor; }
  line, polyline { stroke: currentColor; fill: none; }
  .bold { font-weight: 600; } .small { font-size: 13px; }
  .background { color: #fbfaf7; } .muted { color: #5d594f; } .grid { color: #dedbd2; }
  .builtin { color: #d98e2b; } .tuned { color: #8474c4; } .plugin { color: #0d8a80; }
  .blue { color: #3b82d6; } .red { color: #d1495b; }
  @media (prefers-color-scheme: dark) {
    svg { color: #eceae4; }
    .background { color: #14171a; } .muted { color: #aaa69b; } .grid { color: #33383d; }
    .builtin { color: #d08a2e; } .tuned { color: #8f80d6; } .plugin { color: #2ba89b; }
  }`;

/** @typedef {import('./tables.mjs').MeasuredRow} MeasuredRow */
/** @typedef {{ svg: string, altText: string }} Chart */

/**
 * Renders the median times of first visits as groups of bars, all on the same scale.
 *
 * @param {MeasuredRow[]} rows
 * @returns {Chart}
 */
export function renderBarChart(rows) {
  const groups = rows.map(({ title, cells }) => ({
    title,
    bars: Object.entries(BAR_LABELS).map(([variantId, label]) => ({
      variantId,
      label,
      ms: getMedian(cells[variantId], 'ms'),
    })),
  }));
  const maxMs = Math.max(...groups.flatMap(({ bars }) => bars.map(({ ms }) => ms)));
  const elements = groups.flatMap((group, index) =>
    renderBarGroup(group, BAR_GROUPS.top + index * BAR_GROUPS.spacing, maxMs),
  );
  const figures = groups.map(({ title, bars }) => {
    const times = bars.map(({ label, ms }) => `${label} ${formatSeconds(ms)}`);
    return `${title}: ${times.join(', ')}`;
  });
  return createChart({
    title: 'From opening the app until all notes are stored',
    figures: figures.join('; '),
    height: BAR_GROUPS.top + groups.length * BAR_GROUPS.spacing,
    elements,
  });
}

/**
 * @param {{ title: string, bars: { variantId: string, label: string, ms: number }[] }} group
 * @param {number} top
 * @param {number} maxMs - The time of a bar of full width.
 */
function renderBarGroup({ title, bars }, top, maxMs) {
  const elements = bars.flatMap(({ variantId, label, ms }, index) => {
    const y = top + BAR_GROUPS.titleHeight + index * BARS.spacing;
    const middle = y + BARS.height / 2;
    const width = (ms / maxMs) * (WIDTH - BARS.left - BARS.right);
    return [
      text(label, { x: BARS.left - 14, y: middle, 'text-anchor': 'end' }),
      element('rect', { class: variantId, x: BARS.left, y, width, height: BARS.height, rx: 4 }),
      text(formatSeconds(ms), { class: 'bold', x: BARS.left + width + 10, y: middle }),
    ];
  });
  return [text(title, { class: 'bold', x: PADDING, y: top }), ...elements];
}

/**
 * Renders time and memory by the number of documents, on logarithmic axes.
 *
 * @param {MeasuredRow[]} rows - Those of the scale scenarios, smallest first.
 * @returns {Chart}
 */
export function renderScaleChart(rows) {
  const series = SCALE_SERIES.flatMap(({ rowId, variantId, color, dashes }) => {
    const seriesRows = rows.filter((row) => row.rowId === rowId && row.cells[variantId]);
    if (seriesRows.length === 0) return [];
    return {
      label: describeOperation(seriesRows[0].scenario.rows[rowId].title, variantId),
      stroke: { class: color, 'stroke-width': 2, 'stroke-dasharray': dashes },
      points: seriesRows.map((row) => ({
        docCount: row.scenario.docCount,
        cell: row.cells[variantId],
      })),
    };
  });
  const panels = SCALE_PANELS.flatMap((panel, index) =>
    renderPanel(panel, series, PANEL.left + index * PANEL.spacing),
  );
  const legend = series.flatMap(({ label, stroke }, index) => {
    const x = PADDING + (index % LEGEND.columns) * LEGEND.columnWidth;
    const y = LEGEND.top + Math.floor(index / LEGEND.columns) * LEGEND.rowHeight;
    return [
      element('line', { ...stroke, x1: x, x2: x + 30, y1: y, y2: y }),
      text(label, { class: 'small', x: x + 38, y }),
    ];
  });
  const { docCount, cell } = series[0].points.at(-1);
  const megabytes = formatCount(getMedian(cell, 'allocatedBytes') / 1e6);
  return createChart({
    title: 'Time and memory by number of documents (local server, Node with LevelDB)',
    figures:
      `the first sync of ${formatCount(docCount)} documents takes ` +
      `${formatSeconds(getMedian(cell, 'ms'))} and ${megabytes} MB`,
    height: LEGEND.top + LEGEND.rowHeight + PADDING,
    elements: [...panels, ...legend],
  });
}

/**
 * @param {(typeof SCALE_PANELS)[number]} panel
 * @param {{
 *   stroke: Record<string, string | number>,
 *   points: { docCount: number, cell: import('./results.mjs').Cell }[],
 * }[]} series
 * @param {number} left
 */
function renderPanel({ title, metric, unit, divisor }, series, left) {
  const getValue = ({ cell }) => getMedian(cell, metric) / divisor;
  const getDocCount = ({ docCount }) => docCount;
  const allPoints = series.flatMap(({ points }) => points);
  const right = left + PANEL.width;
  const bottom = PANEL.top + PANEL.height;
  const xAxis = createLogAxis(allPoints.map(getDocCount), left, right);
  const yAxis = createLogAxis(allPoints.map(getValue), bottom, PANEL.top);
  const label = { class: 'muted small', 'text-anchor': 'middle' };

  const xTicks = xAxis.ticks.flatMap((tick) => {
    const x = xAxis.locate(tick);
    return [
      element('line', { class: 'grid', x1: x, x2: x, y1: PANEL.top, y2: bottom }),
      text(formatCount(tick), { ...label, x, y: bottom + 18 }),
    ];
  });
  const yTicks = yAxis.ticks.flatMap((tick) => {
    const y = yAxis.locate(tick);
    const tickText = `${tick.toLocaleString('en-US')} ${unit}`;
    return [
      element('line', { class: 'grid', x1: left, x2: right, y1: y, y2: y }),
      text(tickText, { ...label, 'text-anchor': 'end', x: left - 8, y }),
    ];
  });
  const lines = series.flatMap(({ stroke, points }) => {
    const positions = points.map((point) => [
      xAxis.locate(point.docCount),
      yAxis.locate(getValue(point)),
    ]);
    return [
      element('polyline', { ...stroke, points: positions.join(' ') }),
      ...positions.map(([cx, cy]) => element('circle', { class: stroke.class, cx, cy, r: 3 })),
    ];
  });
  return [
    text(title, { class: 'bold', x: left, y: PANEL.top - 18 }),
    text('Documents', { ...label, x: left + PANEL.width / 2, y: bottom + 40 }),
    ...xTicks,
    ...yTicks,
    ...lines,
  ];
}

/**
 * Creates an axis that spans the values with whole powers of ten.
 *
 * @param {number[]} values - Positive numbers.
 * @param {number} start - The position of the lowest tick.
 * @param {number} end - The position of the highest tick.
 */
function createLogAxis(values, start, end) {
  const minExponent = Math.floor(Math.log10(Math.min(...values)));
  const decades = Math.max(1, Math.ceil(Math.log10(Math.max(...values))) - minExponent);
  return {
    ticks: Array.from({ length: decades + 1 }, (_, index) => 10 ** (minExponent + index)),
    locate: (/** @type {number} */ value) =>
      Math.round(start + ((Math.log10(value) - minExponent) / decades) * (end - start)),
  };
}

/**
 * @param {{ title: string, figures: string, height: number, elements: string[] }} parts
 * @returns {Chart}
 */
function createChart({ title, figures, height, elements }) {
  const altText = `${title}: ${figures}`.replaceAll('`', '');
  const children = [
    element('title', {}, escapeXml(altText)),
    element('style', {}, `${STYLE}\n`),
    element('rect', { class: 'background', width: WIDTH, height, rx: 14 }),
    text(title, { class: 'muted', x: PADDING, y: 30 }),
    ...elements,
  ];
  const attributes = {
    xmlns: 'http://www.w3.org/2000/svg',
    viewBox: `0 0 ${WIDTH} ${height}`,
    role: 'img',
    'font-family': FONT_FAMILY,
    'font-size': 15,
  };
  const svg = element('svg', attributes, `\n${children.join('\n')}\n`);
  return { svg: `<!-- Generated by tools/bench/charts.mjs -->\n${svg}\n`, altText };
}

/**
 * Renders a line of text that is vertically centered on `y`, without Markdown's backticks.
 *
 * @param {string} content
 * @param {Record<string, string | number>} attributes
 */
function text(content, attributes) {
  return element('text', { ...attributes, dy: '0.35em' }, escapeXml(content.replaceAll('`', '')));
}

/**
 * @param {string} name
 * @param {Record<string, string | number>} attributes
 * @param {string} [content] - XML.
 */
function element(name, attributes, content) {
  const pairs = Object.entries(attributes).map(
    ([key, value]) => ` ${key}="${typeof value === 'number' ? Math.round(value) : value}"`,
  );
  const start = `<${name}${pairs.join('')}`;
  return content === undefined ? `${start}/>` : `${start}>${content}</${name}>`;
}

/** @param {string} content */
function escapeXml(content) {
  return content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}

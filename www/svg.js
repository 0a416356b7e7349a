// SVG helpers shared by the charts. All lengths are in pixels.

/** Height of the labels below the time axis. */
export const AXIS_HEIGHT = 20;

/** Approximate distance between two ticks of the time axis. */
const TICK_SPACING = 110;

/** A label this close to the right edge is right-aligned, so that it is not cut off. */
const EDGE_MARGIN = 16;

/** Compensates for floating-point error when rounding down. */
const EPSILON = 1e-9;

/**
 * @param {string} tag
 * @param {Record<string, string | number>} [attributes]
 * @param {(Node | string)[]} children
 */
export function createSvgElement(tag, attributes = {}, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/**
 * Returns round values from 0 to `max`, in steps of 1, 2 or 5 times a power of ten.
 *
 * @param {number} max
 * @param {number} maxSteps
 */
export function getTicks(max, maxSteps) {
  const minStep = max / maxSteps;
  const powerOfTen = 10 ** Math.floor(Math.log10(minStep));
  const step = powerOfTen * [1, 2, 5, 10].find((factor) => factor * powerOfTen >= minStep);
  return Array.from({ length: Math.floor(max / step + EPSILON) + 1 }, (_, index) => index * step);
}

/**
 * Creates the vertical grid lines and the labels of a time axis.
 *
 * @param {object} axis
 * @param {number} axis.maxMs
 * @param {(ms: number) => number} axis.toX - Converts a time to an x coordinate.
 * @param {number} axis.width
 * @param {number} axis.top - Where the grid lines start.
 * @param {number} axis.bottom - Where they end.
 */
export function createTimeAxis({ maxMs, toX, width, top, bottom }) {
  const ticks = getTicks(maxMs / 1000, Math.max(2, width / TICK_SPACING));
  const stepSeconds = ticks[1] ?? 1;
  const decimals = Math.max(0, -Math.floor(Math.log10(stepSeconds) + EPSILON));
  return ticks.flatMap((seconds, index) => {
    const x = toX(seconds * 1000);
    let anchor = 'middle';
    if (index === 0) anchor = 'start';
    else if (x > toX(maxMs) - EDGE_MARGIN) anchor = 'end';
    const label = seconds.toFixed(decimals) + (index === ticks.length - 1 ? ' s' : '');
    return [
      createSvgElement('path', { class: 'grid', d: `M${x} ${top}V${bottom}` }),
      createSvgElement('text', { x, y: bottom + 15, 'text-anchor': anchor }, label),
    ];
  });
}

// The picture of the README: how long the three contestants took, as bars. Knows nothing of how it was measured.

const WIDTH = 760,
  LEFT = 210,
  RIGHT = 80,
  TOP = 62,
  STEP = 44,
  BAR = 24;

const STYLE = `
    .ground { fill: #fbfaf7; } .ink { fill: #1c1b19; } .soft { fill: #5d594f; } .b { font-weight: 600; }
    .builtin { fill: #d98e2b; } .tuned { fill: #8474c4; } .plugin { fill: #0d8a80; }
    @media (prefers-color-scheme: dark) {
      .ground { fill: #14171a; } .ink { fill: #eceae4; } .soft { fill: #aaa69b; }
      .builtin { fill: #d08a2e; } .tuned { fill: #8f80d6; } .plugin { fill: #2ba89b; }
    }`;

/**
 * @param {string} title @param {{name: string, colour: 'builtin' | 'tuned' | 'plugin', ms: number}[]} bars
 * @returns {string} SVG, for light and dark
 */
export function chart(title, bars) {
  const longest = Math.max(...bars.map(({ ms }) => ms));
  const height = TOP + bars.length * STEP + 6;
  const rows = bars.map(({ name, colour, ms }, i) => {
    const y = TOP + i * STEP,
      width = Math.max(2, (ms / longest) * (WIDTH - LEFT - RIGHT));
    return `  <text class="ink" x="${LEFT - 14}" y="${y + 17}" text-anchor="end">${escaped(name)}</text>
  <rect class="${colour}" x="${LEFT}" y="${y}" width="${width.toFixed(1)}" height="${BAR}" rx="4"/>
  <text class="ink b" x="${(LEFT + width + 10).toFixed(1)}" y="${y + 17}">${(ms / 1000).toFixed(1)} s</text>`;
  });
  return `<!-- Written by tools/bench/write.mjs -->
<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" font-family="system-ui, -apple-system, 'Segoe UI', Roboto, 'Liberation Sans', sans-serif" font-size="15" role="img" aria-labelledby="title">
  <title id="title">${escaped(title)}: ${escaped(bars.map(({ name, ms }) => `${name} ${(ms / 1000).toFixed(1)} s`).join(', '))}</title>
  <style>${STYLE}
  </style>
  <rect class="ground" width="${WIDTH}" height="${height}" rx="14"/>
  <text class="soft" x="24" y="36">${escaped(title)}</text>
${rows.join('\n')}
</svg>
`;
}

/** @param {string} text */
const escaped = (text) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');

/**
 * Draws the results as an SVG image for the documentation: one bar per proxy, as long as its CPU
 * time per request.
 */
import type { Report } from './results.ts';
import { machineLetters } from './results.ts';

const TITLE = 'CPU time per request (lower is better)';

const WIDTH = 760;
const BARS = { left: 180, width: 440 };
const LINE = 22;

const STYLE = `
  text { font: 13px system-ui, sans-serif; fill: #1f2328 }
  .heading { font-size: 17px; font-weight: 600 }
  .title { font-weight: 600 }
  .name { text-anchor: end }
  rect { fill: #9aa4b0 }
  .sluice { fill: #1a7f64 }
  @media (prefers-color-scheme: dark) {
    text { fill: #e6edf3 }
    rect { fill: #6e7681 }
    .sluice { fill: #3fb68b }
  }`;

/** Draws the CPU time per request of each proxy as a bar chart in SVG. */
export function formatPlot(scenarios: readonly Report[]): string {
  const letters = machineLetters(scenarios);
  const longest = Math.max(
    ...scenarios.flatMap(({ proxies }) => proxies.map(({ micros }) => micros)),
  );
  const elements: string[] = [];
  let y = LINE;
  const text = (x: number, kind: string, content: string): void => {
    const escaped = content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
    elements.push(`<text x="${x}" y="${y}" class="${kind}">${escaped}</text>`);
  };

  text(0, 'heading', TITLE);
  for (const [machine, letter] of letters) {
    y += LINE;
    text(0, 'machine', `Machine ${letter}: ${machine}`);
  }

  for (const { title, machine, proxies } of scenarios) {
    y += LINE * 1.5;
    text(0, 'title', `${title} (machine ${letters.get(machine)})`);
    for (const [i, { name, micros, ratio }] of proxies.entries()) {
      y += LINE;
      const length = (micros / longest) * BARS.width;
      text(BARS.left - 10, 'name', name);
      const kind = name.startsWith('Sluice') ? ' class="sluice"' : '';
      elements.push(
        `<rect x="${BARS.left}" y="${y - 13}" ` +
          `width="${length.toFixed(1)}" height="16" rx="2"${kind}/>`,
      );
      const compared = i === 0 ? '' : ` (× ${ratio.toFixed(2)})`;
      text(
        Math.round(BARS.left + length + 8),
        'value',
        `${micros.toFixed(micros < 100 ? 1 : 0)} µs${compared}`,
      );
    }
  }
  const height = y + LINE / 2;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" ` +
      `width="${WIDTH}" height="${height}" role="img">`,
    `<title>${TITLE}</title>`,
    `<style>${STYLE}\n</style>`,
    ...elements,
    '</svg>\n',
  ].join('\n');
}

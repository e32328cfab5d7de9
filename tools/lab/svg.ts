/** The frame, the styles and the elements of the lab's charts and of the README's chart. */
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';

/** The image has its own background, so it is readable on light and dark pages. */
const STYLE = `
  svg { color: #1f2328; font: 13px system-ui, sans-serif }
  .background { fill: #fff }
  .title { font-size: 19px; font-weight: 600 }
  .heading { font-size: 15px; font-weight: 600 }
  .note { opacity: 0.75 }
  @media (prefers-color-scheme: dark) { svg { color: #e6edf3 } .background { fill: #0d1117 } }
`;

const { document } = parseHTML('<!doctype html><html><body></body></html>');

/** Returns the text of an SVG file. The title is for screen readers, and is not drawn. */
export function drawImage(
  title: string,
  width: number,
  height: number,
  elements: readonly string[],
): string {
  const size = `width="${width}" height="${height}" viewBox="0 0 ${width} ${height}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} role="img" fill="currentColor">`,
    `<title>${escapeText(title)}</title>`,
    `<style>${STYLE}</style>`,
    '<rect class="background" width="100%" height="100%"/>',
    ...elements,
    '</svg>\n',
  ].join('\n');
}

/** Renders a plot as a group, without the styles of the library, which are meant for HTML pages. */
export function render(options: Plot.PlotOptions): string {
  const svg = Plot.plot({ ...options, document });
  svg.querySelector('style')?.remove();
  return `<g text-anchor="middle">${svg.innerHTML}</g>`;
}

/** Draws one line of text, whose baseline starts at the given point. */
export function drawText(text: string, style: string, x: number, y: number): string {
  return `<text class="${style}" x="${x}" y="${y}">${escapeText(text)}</text>`;
}

/** Moves the origin of the content to the given point. */
export function move(x: number, y: number, content: string): string {
  return `<g transform="translate(${x},${y})">${content}</g>`;
}

function escapeText(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}

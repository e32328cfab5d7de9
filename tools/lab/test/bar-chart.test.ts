/** Reads the bars and the text of a bar chart back from its SVG. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { drawBarChart } from '../bar-chart.ts';

const EMPTY = { title: 'Costs', assumptions: [], panels: [], advice: [] };

function widthsOf(values: number[]): number[] {
  const bars = values.map((value, i) => ({ name: `way ${i}`, value, label: `${value} ms` }));
  const svg = drawBarChart({ ...EMPTY, panels: [{ title: 'Latency', bars }] });
  return Array.from(svg.matchAll(/<rect[^>]* width="([\d.]+)"/g), ([, width]) => Number(width));
}

it('the length of a bar is proportional to its value', () => {
  const widths = widthsOf([100, 1, 0]);
  const percentages = widths.map((width) => Math.round((100 * width) / Math.max(...widths)));

  assert.deepEqual(percentages, [100, 1, 0]);
  assert.deepEqual(widthsOf([0, 0]), [0, 0]);
});

it('long text is wrapped without losing a character', () => {
  const text = `${'many words '.repeat(30)}${'/path'.repeat(60)} end`;
  const svg = drawBarChart({ ...EMPTY, assumptions: [text] });
  const lines = svg.match(/(?<=<text class="note"[^>]*>)[^<]+/g) ?? [];

  assert.ok(lines.every(({ length }) => length < 130));
  assert.equal(lines.join('').replaceAll(' ', ''), text.replaceAll(' ', ''));
});

it('titles, names, labels and advice are escaped', () => {
  const text = '<a&b';
  const panels = [{ title: text, bars: [{ name: text, value: 1, label: text }] }];
  const svg = drawBarChart({ title: text, assumptions: [text], panels, advice: [text] });

  assert.doesNotMatch(svg, /<a|&b/);
});

/** The benchmark of features: the order of its samples, its table and its targets. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { measureRow } from '../features/measure.ts';
import { README_FILE, withTable } from '../features/publish.ts';
import type { Row } from '../features/row.ts';
import { formatResult, meetsTargets } from '../features/table.ts';

/** Measures a feature whose time is the square of its input, beside a linear baseline. */
async function measureSquare(settings: Partial<Row>, events: string[] = []) {
  const row: Row = {
    name: 'square',
    baseline: 'a line',
    size: 2,
    unit: 'items',
    isCold: true,
    ...settings,
    prepare({ size, cleanup }) {
      cleanup.defer(() => void events.push('stop'));
      const sampler = (name: string, microseconds: number) => async () => {
        events.push(`${name} ${size}`);
        return microseconds;
      };
      return { feature: sampler('feature', size ** 2), baseline: sampler('baseline', size) };
    },
  };
  await using runCleanup = new AsyncDisposableStack();
  return await measureRow(row, { main: '', runCleanup, seed: 1, rounds: 2, sampleMs: 0 });
}

test('the feature and the baseline take turns at going first, with both sizes', async () => {
  const events: string[] = [];
  await measureSquare({}, events);
  assert.deepEqual(events, [
    ...['feature 2', 'baseline 2', 'baseline 2', 'feature 2', 'stop'],
    ...['feature 20', 'baseline 20', 'baseline 20', 'feature 20', 'stop'],
  ]);
});

test('a line shows both ratios, the growth, and which target is missed', async () => {
  const result = await measureSquare({ target: { usual: 2, growth: 12 } });
  assert.equal(
    formatResult(result),
    '| `square` | 2 items | 4 µs | a line | 2 (2–2) | 20 (20–20) | 100 | ' +
      'ratio ≤ 2: met; growth ≤ 12: **missed** |',
  );
  assert.equal(meetsTargets(result), false);
  assert.equal(meetsTargets(await measureSquare({ target: { large: 20 } })), true);
});

test('a new table replaces the published table, and nothing else', () => {
  const page = readFileSync(README_FILE, 'utf8');
  const published = withTable(page, '| $& |\n\nMeasured.');
  assert.match(published, /#\n\n\| \$& \|\n\nMeasured\.\n\n\[features-end\]/);
  assert.equal(withTable(published, 'new'), withTable(page, 'new'));
});

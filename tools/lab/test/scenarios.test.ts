/** A benchmark can play a scenario of the lab with a load of its own. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { scenarioWorkload } from '../scenarios.ts';

it('a scenario accepts another request rate, duration and preceding traffic', () => {
  const load = { perSecond: 400, durationMs: 2_000, precedingMs: 1_000 };
  const { events } = scenarioWorkload('many', { sharing: 'mesh', instances: 8, seed: 1, ...load });

  const bySecond = Map.groupBy(events, ({ at }) => Math.floor(at / 1_000));
  assert.deepEqual([...bySecond.keys()], [-1, 0, 1]);
  for (const { length } of bySecond.values()) assert.ok(Math.abs(length - 400) < 60, `${length}`);
});

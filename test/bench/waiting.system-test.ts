/** Runs scenarios of the benchmark of `wait`. Asserts nothing that depends on speed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startFleet } from '../../tools/bench/waiting/fleet.ts';
import { LIMITS, measureBatch, measureHang } from '../../tools/bench/waiting/scenarios.ts';

test('all calls of six processes succeed through three gateways, within the limit', async () => {
  // No check may time out because the machine is busy.
  await using fleet = await startFleet(LIMITS, 30_000);

  const { calls, succeeded, earlyCalls } = await measureBatch(fleet, 30);

  assert.deepEqual({ succeeded, earlyCalls }, { succeeded: calls, earlyCalls: 0 });
});

test('waiting requests are answered within the bound while Redis hangs', async () => {
  await using fleet = await startFleet(LIMITS, 250);

  const { calls, succeeded, throttled, earlyCalls } = await measureHang(fleet, 3_000);

  assert(succeeded > 0);
  assert.equal(succeeded + throttled, calls);
  assert.equal(earlyCalls, 0);
});

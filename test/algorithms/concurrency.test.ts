import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import fc from 'fast-check';
import { randomRuns } from '../support/inputs/random-runs.ts';
import type { LuaReplay } from './lua-replay.ts';
import { startLuaReplay } from './lua-replay.ts';
import type { PermitStep } from './permits.ts';
import { replayPermits } from './permits.ts';

/** Clock changes before a step, as a multiple of the lease time, mostly small. */
const anyMove = fc.oneof(
  { weight: 6, arbitrary: fc.constant(0) },
  { weight: 6, arbitrary: fc.double({ min: 0, max: 0.6, noNaN: true }) },
  { weight: 2, arbitrary: fc.double({ min: 0.9, max: 1.1, noNaN: true }) },
  { weight: 1, arbitrary: fc.double({ min: -1.5, max: 0, noNaN: true }) },
  { weight: 1, arbitrary: fc.constantFrom(-5_000, -100, -2, -1, 1, 2, 100, 5_000) },
);

/**
 * Lease times are at least a second, because Redis deletes a key immediately if it expires during
 * the write.
 */
function histories(
  move: fc.Arbitrary<number>,
  ops: readonly (PermitStep['op'] | 'reload')[],
): fc.Arbitrary<PermitStep[]> {
  const event = fc.record({
    op: fc.constantFrom(...ops),
    permit: fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'),
    move,
    limit: fc.integer({ min: 0, max: 6 }),
    permitTtlMs: fc.constantFrom(1_000, 1_500, 10_000, 30_000),
  });
  return fc
    .tuple(
      fc.array(event, { minLength: 1, maxLength: 120, size: 'max' }),
      fc.integer({ min: 1, max: 6 }),
    )
    .map(([events, limit]) => {
      let policy = { algorithm: 'concurrency' as const, limit, permitTtlMs: 1_000 };
      let now = 1_700_000_000_000;
      const steps: PermitStep[] = [];
      for (const { op, permit, ...rest } of events) {
        now = Math.floor(now + rest.move * policy.permitTtlMs);
        if (op === 'reload')
          policy = { ...policy, limit: rest.limit, permitTtlMs: rest.permitTtlMs };
        else steps.push({ op, policy, permit, now });
      }
      return steps;
    });
}

describe('concurrency in TypeScript and Lua', () => {
  let lua: LuaReplay;
  before(async () => {
    lua = await startLuaReplay();
  });
  after(() => lua.close());

  it('makes the same decisions, despite clock changes, reloads and corrupt keys', async () => {
    const ops = [
      'acquire',
      'acquire',
      'acquire',
      'acquire',
      'peek',
      'renew',
      'release',
      'count',
      'reload',
      'corrupt',
    ] as const;
    await fc.assert(
      fc.asyncProperty(histories(anyMove, ops), async (steps) => {
        assert.deepEqual(await lua.replayPermits(steps), replayPermits(steps));
      }),
      { numRuns: randomRuns(500) },
    );
  });
});

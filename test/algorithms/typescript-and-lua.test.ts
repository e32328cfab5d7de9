import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import fc from 'fast-check';
import { anyHistory } from '../support/algorithms/arbitraries.ts';
import { replay } from '../support/algorithms/history.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import type { LuaReplay } from './lua-replay.ts';
import { startLuaReplay } from './lua-replay.ts';

/** Histories per script call. Round trips would take most of the time otherwise. */
const BATCH = 20;

describe('algorithms with a counter, in TypeScript and Lua', () => {
  let lua: LuaReplay;
  before(async () => {
    lua = await startLuaReplay();
  });
  after(() => lua.close());

  it('agree on decisions and state, despite clock changes, refunds and reloads', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(anyHistory, { minLength: BATCH, maxLength: BATCH, size: 'max' }),
        async (histories) => {
          const results = await lua.replay(histories);
          for (const [i, steps] of histories.entries()) {
            const expected = replay(steps);
            for (const [j, line] of expected.entries()) {
              assert.equal(
                results[i]?.[j],
                line,
                `step ${j} of ${JSON.stringify(steps.slice(0, j + 1))}`,
              );
            }
          }
        },
      ),
      { numRuns: randomRuns(600) },
    );
  });
});

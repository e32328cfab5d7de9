import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Policy } from '../../src/algorithms/policy.ts';
import { ALL_ALGORITHMS } from '../../src/algorithms/registry.ts';
import { replay } from '../support/algorithms/history.ts';
import type { LuaReplay } from './lua-replay.ts';
import { startLuaReplay } from './lua-replay.ts';
import { replayPermits } from './permits.ts';
import { permitCases, windowedCases } from './vectors.ts';

describe('vectors for', () => {
  let lua: LuaReplay;
  before(async () => {
    lua = await startLuaReplay();
  });
  after(() => lua.close());

  for (const algorithm of Object.keys(ALL_ALGORITHMS) as Policy['algorithm'][]) {
    describe(algorithm, () => {
      if (algorithm === 'concurrency') {
        for (const { name, steps, expected } of permitCases()) {
          it(`${name} (model)`, () => assert.deepEqual(replayPermits(steps), expected));
          it(`${name} (Lua)`, async () =>
            assert.deepEqual(await lua.replayPermits(steps), expected));
        }
        return;
      }
      for (const { name, steps, expected } of windowedCases(algorithm)) {
        it(`${name} (TypeScript)`, () => assert.deepEqual(replay(steps), expected));
        it(`${name} (Lua)`, async () => assert.deepEqual(await lua.replay([steps]), [expected]));
      }
    });
  }
});

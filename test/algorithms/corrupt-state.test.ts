import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import fc from 'fast-check';
import type { WindowedPolicy } from '../../src/algorithms/policy.ts';
import { anyCharacter } from '../support/inputs/any-character.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import type { LuaReplay } from './lua-replay.ts';
import { startLuaReplay } from './lua-replay.ts';

const NOW = 1_700_000_000_500;
const POLICIES: readonly WindowedPolicy[] = [
  { algorithm: 'fixed-window', limit: 10, windowMs: 1_000 },
  { algorithm: 'token-bucket', limit: 10, windowMs: 1_000, burst: 10 },
  { algorithm: 'sliding-window', limit: 10, windowMs: 1_000 },
];

const digits = fc.stringMatching(/^[0-9]{0,25}$/);
const almost = fc
  .tuple(
    fc.constantFrom('f', 'l', 't', 'x', ''),
    fc.constantFrom(':', ',', '.', ''),
    digits,
    digits,
    fc.stringMatching(/^[0-9,.:e+-]{0,20}$/),
  )
  .map(([code, mark, first, second, rest]) => `${code}${mark}${first}${mark}${second}${rest}`);
const current = fc
  .tuple(
    fc.constantFrom(`f:${1_700_000_000}`, `t:${5_000}`),
    fc.stringMatching(/^[0-9]{1,17}[:,]?$/),
  )
  .map(([head, rest]) => `${head}:${rest}`);

describe('a corrupt value in Redis', () => {
  let lua: LuaReplay;
  before(async () => {
    lua = await startLuaReplay();
  });
  after(() => lua.close());

  it('causes no script error, and results in valid integers', async () => {
    let counted = 0;
    const values = fc.array(fc.oneof(fc.string({ unit: anyCharacter }), almost, current), {
      minLength: 100,
      maxLength: 100,
      size: 'max',
    });
    await fc.assert(
      fc.asyncProperty(values, async (texts) => {
        const replies = await Promise.all(
          POLICIES.map((policy) => lua.decideOn(policy, NOW, texts)),
        );
        for (const result of replies.flat()) {
          const [allowed, ...numbers] = result.split(' ');
          assert.match(allowed ?? '', /^(yes|no)$/);
          for (const number of numbers)
            assert.ok(Number.isSafeInteger(Number(number)) && Number(number) >= 0, result);
          if (!result.startsWith('yes 9 ')) counted++;
        }
      }),
      { numRuns: randomRuns(100) },
    );
    assert.ok(
      counted > 3 * randomRuns(100),
      `only ${counted} were accepted as a state, too few for this test`,
    );
  });

  it('is ignored if it is other text, of another algorithm, or exceeds 2^53', async () => {
    const whole = '9007199254740992';
    const texts = [
      '',
      'f',
      'f:',
      'f:1',
      'f:1:',
      'f:1:2:3',
      'f:-1:2',
      'f:1.5:2',
      'f:1e3:2',
      ' f:1:2',
      'f:1:2\n',
      'F:1:2',
    ]
      .concat([
        't:1',
        't:1:x',
        't:0x10:5',
        '{"index":1}',
        '[1,2]',
        'nil',
        'l',
        'l'.repeat(14),
        'l'.repeat(16),
      ])
      .concat([`f:${whole}:1`, `f:1:${whole}`])
      .concat([`t:${whole}:1`, `t:1:${whole}`, `t:${'9'.repeat(400)}:1`]);
    for (const policy of POLICIES) {
      for (const [i, result] of (await lua.decideOn(policy, NOW, texts)).entries()) {
        assert.match(result, /^yes 9 0 /, `${JSON.stringify(texts[i])}, ${policy.algorithm}`);
      }
    }
  });
});

import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { seededRandom } from '../../../../src/base/random.ts';
import { ShuffledRoundRobin } from '../../../../src/extensions/peers/membership/member-list.ts';

it('returns each item once per round, in a different order each round', () => {
  const pool = new ShuffledRoundRobin<number>(seededRandom(1));
  for (let i = 0; i < 50; i++) pool.add(i);
  const rounds = Array.from({ length: 4 }, () => Array.from({ length: 50 }, () => pool.next()));
  for (const round of rounds) assert.equal(new Set(round).size, 50);
  assert.notDeepEqual(rounds[0], rounds[1]);
});

it('returns each item exactly once per round while items are added and removed', () => {
  const step = fc.oneof(
    { weight: 3, arbitrary: fc.constant('next' as const) },
    fc.record({ add: fc.nat(20) }),
    fc.record({ remove: fc.nat(20) }),
  );
  fc.assert(
    fc.property(fc.integer(), fc.array(step, { maxLength: 200 }), (seed, steps) => {
      const pool = new ShuffledRoundRobin<number>(seededRandom(seed));
      const members = new Set<number>();
      let waiting = new Set<number>();
      const takeNext = (): void => {
        if (waiting.size === 0) waiting = new Set(members);
        const item = pool.next();
        if (members.size === 0) assert.equal(item, undefined);
        else assert.ok(item !== undefined && waiting.delete(item), `${item}`);
      };

      for (const what of steps) {
        if (what === 'next') {
          takeNext();
        } else if ('add' in what) {
          if (!members.has(what.add)) waiting.add(what.add);
          members.add(what.add);
          pool.add(what.add);
        } else {
          members.delete(what.remove);
          waiting.delete(what.remove);
          pool.remove(what.remove);
        }
        assert.equal(pool.size, members.size);
      }
    }),
  );
});

it('selects distinct items, without the excluded one', () => {
  const pool = new ShuffledRoundRobin<number>(seededRandom(2));
  for (let i = 0; i < 100; i++) {
    pool.add(i);
    for (const count of [1, 3, 200]) {
      const drawn = pool.some(count, 7);
      assert.equal(new Set(drawn).size, drawn.length);
      assert.ok(!drawn.includes(7));
      const others = pool.size - (i >= 7 ? 1 : 0);
      assert.ok(drawn.length === Math.min(count, others), `${drawn.length} of ${others}`);
    }
  }
  const often = new Map<number, number>();
  for (let i = 0; i < 10_000; i++)
    for (const item of pool.some(3)) often.set(item, (often.get(item) ?? 0) + 1);
  // 300 each on average. Five standard deviations are 85.
  for (const times of often.values()) assert.ok(times > 215 && times < 385, `${times}`);
  assert.equal(often.size, 100);
});

/** The state of a peer does not depend on the order of updates. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { MemberList } from '../../../../src/extensions/peers/membership/member-list.ts';
import { Suspicion } from '../../../../src/extensions/peers/membership/suspicion.ts';
import type { Update } from '../../../../src/extensions/peers/membership/swim-messages.ts';
import {
  overrides,
  UPDATE_STATES,
} from '../../../../src/extensions/peers/membership/swim-messages.ts';
import { randomRuns } from '../../../support/inputs/random-runs.ts';

const ADDRESS = '10.0.0.1:7946';
const anyUpdate: fc.Arbitrary<Update> = fc.record({
  address: fc.constant(ADDRESS),
  incarnation: fc.integer({ min: 1, max: 3 }),
  refutation: fc.nat(3),
  state: fc.constantFrom(...UPDATE_STATES),
  ageMs: fc.constant(0),
});

function observer() {
  const clock = new VirtualClock();
  let tick = 0;
  const random = seededRandom(1);
  const list = new MemberList({ clock, random, forgetAfterMs: 1e9, onChange: () => {} });
  const suspicion = new Suspicion({
    isDiscovered: () => false,
    list,
    clock,
    ticks: () => tick,
    ticksPerPeriod: 5,
    disseminate: () => {},
  });
  const wait = (ticks: number): void => {
    for (let i = 0; i < ticks; i++) {
      tick++;
      clock.advance(200);
      suspicion.expire();
    }
  };
  return { list, suspicion, wait, state: () => list.get(ADDRESS)?.state };
}

it('updates have a total order', () => {
  fc.assert(
    fc.property(anyUpdate, anyUpdate, anyUpdate, (a, b, c) => {
      const same = !overrides(a, b) && !overrides(b, a);
      assert.ok(!(overrides(a, b) && overrides(b, a)));
      if (same) {
        assert.deepEqual(
          [a.incarnation, a.refutation, a.state],
          [b.incarnation, b.refutation, b.state],
        );
      }
      if (overrides(a, b) && overrides(b, c)) assert.ok(overrides(a, c));
    }),
    { numRuns: randomRuns(2_000) },
  );
});

it('the final state is the same for any order and number of updates', () => {
  const inOrders = fc
    .array(anyUpdate, { minLength: 1, maxLength: 8 })
    .chain((updates) =>
      fc.tuple(
        fc.constant(updates),
        fc.shuffledSubarray([...updates, ...updates], { minLength: 2 * updates.length }),
      ),
    );
  const final = (updates: readonly Update[]): string | undefined => {
    const { suspicion, wait, state } = observer();
    // A known peer, so that updates apply to something.
    suspicion.seen({ address: ADDRESS, incarnation: 1 });
    wait(10);
    for (const each of updates) suspicion.apply(each);
    wait(200);
    return state();
  };
  fc.assert(
    fc.property(inOrders, ([updates, shuffled]) => {
      assert.equal(final(updates), final(shuffled));
    }),
    { numRuns: randomRuns(2_000) },
  );
});

it('an update makes a living peer suspect, not dead, and it has time to refute it', () => {
  const { suspicion, wait, state } = observer();
  suspicion.seen({ address: ADDRESS, incarnation: 1 });
  wait(10);
  const dead: Update = {
    address: ADDRESS,
    incarnation: 1,
    refutation: 0,
    state: 'dead',
    ageMs: 60_000,
  };
  assert.ok(suspicion.apply(dead));
  assert.equal(state(), 'suspect');
  assert.ok(!suspicion.apply(dead));
  wait(20);
  assert.equal(state(), 'suspect');
  assert.ok(suspicion.apply({ ...dead, state: 'alive', refutation: 1 }));
  assert.equal(state(), 'alive');
  wait(100);
  assert.equal(state(), 'alive');
  assert.ok(suspicion.apply({ ...dead, refutation: 1 }));
  wait(24);
  assert.equal(state(), 'suspect');
  wait(1);
  assert.equal(state(), 'dead');
});

it('a direct message overrides updates from others, until a probe from here fails', () => {
  const { list, suspicion, wait, state } = observer();
  const peer = { address: ADDRESS, incarnation: 4 };
  assert.equal(suspicion.seen(peer), 'new');
  suspicion.apply({ ...peer, refutation: 0, state: 'suspect', ageMs: 0 });
  wait(3);
  assert.equal(suspicion.seen(peer), 'revived');
  assert.equal(suspicion.seen(peer), 'known');
  suspicion.apply({ ...peer, refutation: 0, state: 'suspect', ageMs: 0 });
  assert.equal(state(), 'alive');
  const record = list.get(ADDRESS);
  assert.ok(record !== undefined);
  suspicion.suspect(record);
  assert.equal(state(), 'suspect');
  wait(25);
  assert.equal(state(), 'dead');
  assert.equal(suspicion.seen({ ...peer, incarnation: 3 }), 'known');
  assert.equal(state(), 'dead');
  assert.equal(suspicion.seen(peer), 'revived');
});

it('a peer that was just seen becomes suspect, not gone, by an update', () => {
  const { suspicion, wait, state } = observer();
  const peer = { address: ADDRESS, incarnation: 4 };
  suspicion.seen(peer);
  suspicion.apply({ ...peer, refutation: 0, state: 'gone', ageMs: 0 });
  assert.equal(state(), 'suspect');
  wait(25);
  assert.equal(state(), 'gone');
});

it('outdated reports of a dead peer, and stops of unknown peers, are ignored', () => {
  const { suspicion, state } = observer();
  const ended: Update = {
    address: ADDRESS,
    incarnation: 1,
    refutation: 0,
    state: 'dead',
    ageMs: 1e9,
  };
  assert.ok(!suspicion.apply(ended));
  assert.ok(!suspicion.apply({ ...ended, state: 'gone', ageMs: 0 }));
  assert.ok(!suspicion.apply({ ...ended, state: 'left', ageMs: 0 }));
  assert.equal(state(), undefined);
  assert.ok(suspicion.apply({ ...ended, ageMs: 1e9 - 1 }));
  assert.equal(state(), 'dead');
});

it('the number of peers is limited', () => {
  const { list, suspicion } = observer();
  for (let i = 0; i < 17_000; i++) {
    suspicion.apply({
      address: `h${i}:1`,
      incarnation: 1,
      refutation: 0,
      state: 'alive',
      ageMs: 0,
    });
  }
  assert.equal(list.size, 16_384);
  assert.equal(suspicion.seen({ address: 'late:1', incarnation: 1 }), 'known');
  assert.equal(list.peers.length, 16_384);
});

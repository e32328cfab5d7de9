import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { PeerError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { Dissemination } from '../../../../src/extensions/peers/membership/dissemination.ts';
import { IsolationWarning } from '../../../../src/extensions/peers/membership/isolation-warning.ts';
import { Join } from '../../../../src/extensions/peers/membership/join.ts';
import {
  MAX_MEMBERS,
  MemberList,
} from '../../../../src/extensions/peers/membership/member-list.ts';
import { Suspicion } from '../../../../src/extensions/peers/membership/suspicion.ts';
import type { Channel } from '../../../../src/extensions/peers/peer.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';

const update = { incarnation: 1, refutation: 0, state: 'alive', ageMs: 0 } as const;
const address = (i: number): string => `10.${i >> 16}.${(i >> 8) & 255}.${i & 255}:7946`;

/** A list with room for ten more peers, on a network without responses. */
function almostFull() {
  const clock = new VirtualClock();
  const random = seededRandom(1);
  const self = { address: 'self:7946', incarnation: 1 };
  const ignore = (): void => {};
  let tick = 0;
  const ticks = (): number => tick;
  const list = new MemberList({ clock, random, forgetAfterMs: 1e9, onChange: ignore });
  const suspicion = new Suspicion({
    list,
    clock,
    ticks,
    ticksPerPeriod: 5,
    disseminate: ignore,
    isDiscovered: () => false,
  });
  const channel: Channel = {
    maxPayload: 1_300,
    maxRequest: 65_536,
    send: ignore,
    request: () => Promise.reject(new PeerError('no response', false)),
    receive: ignore,
  };
  const dissemination = new Dissemination({ self, channel, list, now: () => clock.monotonic() });
  const callbacks = { onResponse: ignore, sync: ignore, onMalformed: ignore };
  const join = new Join({
    errors: errorLogOf(silentLogger),
    isolation: new IsolationWarning({ list, logger: silentLogger, ticks, aliases: [] }),
    self,
    list,
    suspicion,
    dissemination,
    random,
    ticks,
    ...callbacks,
  });
  for (let i = 0; i < MAX_MEMBERS - 10; i++) suspicion.apply({ ...update, address: address(i) });
  assert.equal(list.size, MAX_MEMBERS - 10);
  const pass = async (count: number): Promise<void> => {
    for (const until = tick + count; tick < until; tick++) {
      join.tick();
      await setImmediate();
    }
  };
  return { list, suspicion, join, pass };
}

it('the number of known peers is limited, whether they come from updates or messages', () => {
  const { list, suspicion } = almostFull();
  for (let i = MAX_MEMBERS; i < MAX_MEMBERS + 20; i++)
    suspicion.apply({ ...update, address: address(i) });
  assert.equal(list.size, MAX_MEMBERS);
  for (let i = 100_000; i < 100_020; i++) suspicion.seen({ address: address(i), incarnation: 1 });
  assert.equal(list.size, MAX_MEMBERS);
  // Known peers still get updates.
  assert.equal(suspicion.apply({ ...update, address: address(0), state: 'suspect' }), true);
});

it('known peers are limited, although unreachable seeds count as missing peers', async () => {
  const { list, join, pass } = almostFull();
  join.discovered(Array.from({ length: 20 }, (_, i) => address(MAX_MEMBERS + i)));
  await pass(60);
  assert.equal(list.size, MAX_MEMBERS);
});

it('the number of seeds is limited', () => {
  const { join } = almostFull();
  join.discovered(Array.from({ length: MAX_MEMBERS + 1 }, (_, i) => address(i)));
  assert.equal(join.isDiscovered(address(MAX_MEMBERS - 1)), true);
  assert.equal(join.isDiscovered(address(MAX_MEMBERS)), false);
});

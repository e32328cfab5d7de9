/**
 * A ledger and the Lua scripts agree about a token bucket whose rate has changed. A bucket that has
 * expired is full under any rate, so both must keep the same state, and for the same time.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { Ledger } from '../../../../src/extensions/peers/leaders/ledger.ts';
import { redisKeys } from '../../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../../src/sharing/redis/redis-store.ts';
import { RedisData } from '../../../support/simulator/redis-data.ts';

const counter = 'a:t:k';
const OLD = { algorithm: 'token-bucket', limit: 5, windowMs: 1_000, burst: 10 } as const;
const NEW = { ...OLD, limit: 10, burst: 30 };

function ledgerOn(clock: VirtualClock): Ledger {
  const telemetry = silentTelemetry;
  return new Ledger({ clock, telemetry, sharing: 'leader', maxKeys: 1, memory: undefined });
}

function redisOn(clock: VirtualClock): RedisStore {
  const data = new RedisData(() => clock.now());
  return new RedisStore(
    {
      slotOf: () => 0,
      nodeOf: () => 'redis',
      onReconnect: () => {},
      together: (send) => send(),
      run: async (script, keys, args) => data.run(script, keys, args),
    },
    redisKeys('test'),
  );
}

for (const [name, storeOn] of Object.entries({ 'a ledger': ledgerOn, Lua: redisOn })) {
  describe(`a token bucket in ${name}, after its rate has changed`, () => {
    it('is refilled at the new rate since the time of its restored state', async () => {
      const clock = new VirtualClock();
      const store = storeOn(clock);
      const state = { level: 0, at: clock.now() };
      clock.advance(1_000);

      const times = { stateAt: state.at, unitsAt: 0 };
      const noUnits = { units: 0, log: undefined };
      await store.restore([{ counter, policy: OLD, state, maxRemaining: 5, ...noUnits, ...times }]);

      assert.equal((await store.peek({ counter, policy: NEW })).remaining, 10);
    });

    it('expires by its last charge, also if a refund follows in the same call', async () => {
      const clock = new VirtualClock();
      const store = storeOn(clock);
      const settlement = { counter, policy: OLD, chargedAt: clock.now() };
      await store.settle([
        { ...settlement, kind: 'charge', units: 10 },
        { ...settlement, kind: 'refund', units: 10 },
      ]);

      clock.advance(1_000);
      assert.equal((await store.peek({ counter, policy: NEW })).remaining, 20);
      clock.advance(1_001);
      assert.equal((await store.peek({ counter, policy: { ...NEW, limit: 5 } })).remaining, 30);
    });

    it('keeps the level of a check without a cost in the same millisecond', async () => {
      const store = storeOn(new VirtualClock());
      const checks = [{ counter, policy: OLD, cost: 0, shadow: false }];
      await store.check([{ checks, permits: undefined, leases: undefined }]);

      assert.equal((await store.peek({ counter, policy: NEW })).remaining, OLD.burst);
    });
  });
}

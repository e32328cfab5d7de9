import assert from 'node:assert/strict';
import { it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { systemRandom } from '../../../../src/base/random.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { check, strategyConformance } from '../../../support/conformance/strategy.ts';
import { CODEC, PeerNet } from '../../../support/stand-ins/peer-net.ts';
import { gossip, INTERVAL, mesh, ReplicatedFleet } from './virtual-cluster.ts';

for (const [name, make] of Object.entries({ mesh, gossip })) {
  strategyConformance(
    name,
    async () => {
      const host = new PeerNet().host('only:1');
      const strategy = make({
        clock: systemClock,
        random: systemRandom,
        channel: host.channel,
        membership: host.membership,
        telemetry: silentTelemetry,
        codec: CODEC,
        intervalMs: 10,
        maxKeys: 10_000,
      });
      return { strategy };
    },
    { concurrency: false },
  );

  it(`${name}: a check that only reads creates no counter`, async () => {
    const fleet = new ReplicatedFleet(make);
    await fleet.start(1);
    const policy = { algorithm: 'fixed-window', limit: 5, windowMs: 1_000 } as const;
    assert.equal(fleet.check(0, check(policy, { cost: 0, onlyReads: true })), true);
    assert.equal(fleet.at(0).strategy.size, 0);
    await fleet.close();
  });

  it(`${name}: a peer denies while an instance holds the rest, until its refund`, async () => {
    const fleet = new ReplicatedFleet(make);
    await fleet.start(2);
    const c = check({ algorithm: 'fixed-window', limit: 1_000, windowMs: 86_400_000 });
    const guess = { ...c, cost: 500, needs: 1 };
    assert.equal(fleet.check(1, { ...c, cost: 900 }), true);
    await fleet.net.advance(5 * INTERVAL);

    const { strategy } = fleet.at(0);
    const [taken] = strategy.reserve([guess]).decisions;
    assert.ok(taken?.allowed);
    await fleet.net.advance(5 * INTERVAL);
    assert.deepEqual([fleet.check(0, guess), fleet.check(1, guess)], [false, false]);

    strategy.settle(guess, taken, 10);
    await fleet.net.advance(5 * INTERVAL);
    assert.equal(await fleet.remaining(1, c), 90);
    assert.equal(fleet.check(1, guess), true);
    await fleet.close();
  });
}

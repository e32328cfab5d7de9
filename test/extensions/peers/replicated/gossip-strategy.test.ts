import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { gossip, INTERVAL, ReplicatedFleet } from './virtual-cluster.ts';

const POLICY: Policy = { algorithm: 'fixed-window', limit: 100, windowMs: 60_000 };
const INSTANCES = 40;

describe('gossip', () => {
  it('sends to at most `fanout` peers per interval, reaches all instances, and stops', async () => {
    const fleet = new ReplicatedFleet(gossip);
    await fleet.start(INSTANCES);
    const c = check(POLICY);
    fleet.check(0, c);
    fleet.check(7, c);
    let rounds = 0;
    for (; rounds < 12; rounds++) {
      const known = await Promise.all(fleet.instances.map((_, i) => fleet.remaining(i, c)));
      if (known.every((remaining) => remaining === 98)) break;
      await fleet.net.advance(INTERVAL);
      const sent = fleet.net.takeSent();
      assert.ok(sent.length <= 3 * INSTANCES, `${sent.length} messages`);
    }
    assert.ok(rounds <= 8, `${rounds} rounds`);
    await fleet.net.advance(20 * INTERVAL);
    fleet.net.takeSent();
    await fleet.net.advance(20 * INTERVAL);
    assert.equal(fleet.net.takeSent().length, 0);
    await fleet.close();
  });

  it('needs no more rounds on average than its propagation time states', async () => {
    let total = 0;
    for (let seed = 1; seed <= 5; seed++) {
      const fleet = new ReplicatedFleet(gossip, {}, seed);
      await fleet.start(INSTANCES);
      const c = check(POLICY);
      fleet.check(seed, c);
      for (let reached = false; !reached; total++) {
        await fleet.net.advance(INTERVAL);
        reached = (await Promise.all(fleet.instances.map((_, i) => fleet.remaining(i, c)))).every(
          (n) => n === 99,
        );
      }
      await fleet.close();
    }
    const expected = Math.log(INSTANCES) / Math.log(4) + Math.log(INSTANCES) / 3 + 1;
    assert.ok(total / 5 <= expected + 1, `${total / 5} rounds, expected ${expected}`);
  });

  it('reaches all instances even if a third of the messages are lost', async () => {
    const fleet = new ReplicatedFleet(gossip);
    await fleet.start(INSTANCES);
    fleet.net.loss = 0.33;
    const c = check(POLICY);
    fleet.check(3, c);
    await fleet.net.advance(9 * INTERVAL);
    for (let i = 0; i < INSTANCES; i++) assert.equal(await fleet.remaining(i, c), 99);
    await fleet.close();
  });

  it('selects all peers equally often', async () => {
    const fleet = new ReplicatedFleet(gossip);
    await fleet.start(20);
    const c = check(POLICY);
    const sentTo = new Map<string, number>();
    for (let i = 0; i < 190; i++) {
      fleet.check(0, c);
      await fleet.net.advance(INTERVAL, 50);
      for (const { from, to } of fleet.net.takeSent()) {
        if (from === 'h0:1') sentTo.set(to, (sentTo.get(to) ?? 0) + 1);
      }
    }
    assert.equal(sentTo.size, 19);
    for (const count of sentTo.values()) assert.ok(count >= 27 && count <= 33, `${count} of 30`);
    await fleet.close();
  });

  it('forwards a reset', async () => {
    const fleet = new ReplicatedFleet(gossip);
    await fleet.start(INSTANCES);
    const c = check(POLICY);
    for (let i = 0; i < 10; i++) fleet.check(i, c);
    await fleet.net.advance(12 * INTERVAL);
    await fleet.at(20).strategy.reset(c);
    await fleet.net.advance(12 * INTERVAL);
    for (let i = 0; i < INSTANCES; i++) assert.equal(await fleet.remaining(i, c), 100);
    await fleet.close();
  });

  it('includes the network latency in the age of counts', async () => {
    const ages: number[] = [];
    const fleet = new ReplicatedFleet(gossip, {
      staleness: (_sharing, seconds) => void ages.push(seconds),
    });
    await fleet.start(INSTANCES);
    fleet.check(0, check(POLICY));
    await fleet.net.advance(12 * INTERVAL);
    assert.equal(ages.length, INSTANCES - 1, 'once for each instance that received new counts');
    assert.ok(Math.max(...ages) > 0.2 && Math.max(...ages) < 0.9, `${Math.max(...ages)} s`);
    await fleet.close();
  });

  it('gives a new instance the counts of all others, although most only have totals', async () => {
    const fleet = new ReplicatedFleet(gossip);
    await fleet.start(64);
    const c = check(POLICY);
    for (let i = 0; i < 64; i++) fleet.check(i, c);
    await fleet.net.advance(20 * INTERVAL);
    const known = await Promise.all(fleet.instances.map((_, i) => fleet.remaining(i, c)));
    assert.deepEqual(new Set(known), new Set([36]));
    for (let i = 0; i < 5; i++) {
      const added = fleet.add(`new${i}:1`);
      fleet.meet();
      await fleet.startAll([added]);
      assert.equal((await added.strategy.peek(c)).remaining, 36);
    }
    await fleet.close();
  });

  it('keeps the counts of a crashed instance, separate from those after its restart', async () => {
    const fleet = new ReplicatedFleet(gossip);
    await fleet.start(6);
    const c = check(POLICY);
    for (let n = 0; n < 5; n++) fleet.check(0, c);
    await fleet.net.advance(8 * INTERVAL);
    fleet.kill(0);
    const again = fleet.add('h0:1', 2);
    fleet.net.meet(again.host, ...fleet.instances.slice(1, 6).map(({ host }) => host));
    await fleet.startAll([again]);
    await again.strategy.reserve([c]);
    await fleet.net.advance(8 * INTERVAL);
    for (let i = 1; i < 6; i++) assert.equal(await fleet.remaining(i, c), 94);
    await fleet.close();
  });
});

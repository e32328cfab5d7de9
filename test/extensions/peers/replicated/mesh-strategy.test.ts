import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { INTERVAL, mesh, ReplicatedFleet } from './virtual-cluster.ts';

const POLICY: Policy = { algorithm: 'fixed-window', limit: 100, windowMs: 60_000 };

describe('mesh', () => {
  it('broadcasts a change in two consecutive intervals, then stops', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(5);
    const c = check(POLICY);
    for (let i = 0; i < 5; i++) fleet.check(i, c);
    await fleet.net.advance(INTERVAL);
    assert.equal(fleet.net.takeSent().length, 5 * 4);
    await fleet.net.advance(INTERVAL);
    assert.equal(fleet.net.takeSent().length, 5 * 4);
    await fleet.net.advance(30 * INTERVAL);
    assert.equal(fleet.net.takeSent().length, 0);
    for (let i = 0; i < 5; i++) assert.equal(await fleet.remaining(i, c), 95);
    await fleet.close();
  });

  it('broadcasts only its own counts, and only those that changed', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(3);
    const [a, b] = [check(POLICY), check(POLICY)];
    fleet.check(0, a);
    fleet.check(1, b);
    await fleet.net.advance(5 * INTERVAL);
    fleet.net.takeSent();
    fleet.check(0, b);
    await fleet.net.advance(INTERVAL);
    const sent = fleet.net.takeSent();
    assert.deepEqual(new Set(sent.map(({ from }) => from)), new Set(['h0:1']));
    for (const { message } of sent) {
      assert.deepEqual(
        message.records.map(({ counter }) => counter),
        [b.counter],
      );
      assert.equal(message.origins.length, 1);
    }
    await fleet.close();
  });

  it('recovers from a lost message in the next interval', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(3);
    const c = check(POLICY);
    fleet.check(0, c);
    fleet.net.loss = 1;
    await fleet.net.advance(INTERVAL);
    fleet.net.loss = 0;
    await fleet.net.advance(INTERVAL);
    assert.equal(await fleet.remaining(1, c), 99);
    await fleet.close();
  });

  it('recovers from two lost messages through a full sync', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(2);
    const c = check(POLICY);
    fleet.check(0, c);
    fleet.net.loss = 1;
    await fleet.net.advance(3 * INTERVAL);
    assert.equal(await fleet.remaining(1, c), 100);
    await fleet.net.advance(11_000, 50);
    assert.equal(await fleet.remaining(1, c), 99);
    await fleet.close();
  });

  it('receives the current counts before the first decision after each start', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(3);
    const c = check(POLICY);
    for (let i = 0; i < 3; i++) fleet.check(i, c);
    await fleet.net.advance(3 * INTERVAL);
    fleet.kill(0);
    const again = fleet.add('h0:1', 2);
    fleet.net.meet(again.host, fleet.at(1).host, fleet.at(2).host);
    await fleet.startAll([again]);
    assert.equal((await again.strategy.peek(c)).remaining, 97);
    await again.strategy.reserve([c]);
    await fleet.net.advance(3 * INTERVAL);
    assert.equal(
      await fleet.remaining(1, c),
      96,
      'counts from before and after the restart are added',
    );
    await fleet.close();
  });

  it('waits at most a second for peers that do not respond', async () => {
    const fleet = new ReplicatedFleet(mesh);
    const [a, b] = [fleet.add('a:1'), fleet.add('b:1')];
    fleet.meet();
    b.host.stopReceiving();
    fleet.net.delayMs = 60_000;
    let started = false;
    const start = a.strategy.start().then(() => {
      started = true;
    });
    await fleet.net.advance(990);
    assert.equal(started, false);
    await fleet.net.advance(20);
    await start;
    await fleet.close();
  });

  it('merges all counts as soon as a network partition ends', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(4);
    const instances = fleet.instances.map(({ host }) => host);
    const [left, right] = [instances.slice(0, 2), instances.slice(2)];
    fleet.net.partition(left, right);
    for (const side of [left, right]) {
      for (const host of side) {
        host.membership.update(
          side.filter((each) => each !== host).map((each) => each.self),
          0.5,
        );
      }
    }
    assert.equal(fleet.at(0).strategy.visibleShare(), 0.5);
    await fleet.net.advance(5 * INTERVAL);
    const c = check(POLICY);
    for (let i = 0; i < 4; i++) for (let n = 0; n <= i; n++) fleet.check(i, c);
    await fleet.net.advance(10 * INTERVAL);
    assert.equal(await fleet.remaining(0, c), 97);
    assert.equal(await fleet.remaining(3, c), 93);
    fleet.net.heal();
    fleet.meet();
    await fleet.net.advance(4 * INTERVAL);
    for (let i = 0; i < 4; i++) assert.equal(await fleet.remaining(i, c), 90);
    await fleet.close();
  });

  it('reports the age of received counts', async () => {
    const ages: number[] = [];
    const fleet = new ReplicatedFleet(mesh, {
      staleness: (_sharing, seconds) => void ages.push(seconds),
    });
    await fleet.start(2);
    const c = check(POLICY);
    for (let i = 0; i < 50; i++) {
      fleet.check(0, c);
      await fleet.net.advance(37, 1);
    }
    assert.ok(ages.length >= 15, `${ages.length}`);
    assert.ok(ages.every((age) => age >= 0 && age <= (INTERVAL + 2) / 1_000));
    assert.ok(Math.max(...ages) > 0.03);
    await fleet.close();
  });

  it('broadcasts pending changes before it closes, and then applies failure policies', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(2);
    const c = check(POLICY);
    fleet.check(0, c);
    await fleet.at(0).strategy.close();
    await fleet.net.advance(10);
    assert.equal(await fleet.remaining(1, c), 99);
    assert.equal(fleet.check(0, { ...c, onFailure: 'deny' }), false);
    const late = check(POLICY, { onFailure: 'local' });
    const allowed = Array.from({ length: 100 }, () => fleet.check(0, late)).filter(Boolean);
    assert.equal(allowed.length, 50, 'the share of one of two instances');
    await fleet.close();
  });

  it('rejects malformed messages and requests', async () => {
    const fleet = new ReplicatedFleet(mesh);
    await fleet.start(2);
    const { receiver } = fleet.at(0).host;
    const { self } = fleet.at(1).host;
    const malformed = { code: 'SLUICE_WIRE_MALFORMED' };
    assert.throws(() => receiver?.message(self, Uint8Array.of(9)), malformed);
    assert.throws(() => receiver?.request(self, new Uint8Array(3)), malformed);
    await fleet.close();
  });

  it('splits a large full sync into pages', async () => {
    const fleet = new ReplicatedFleet(mesh);
    const [a, b] = [fleet.add('a:1'), fleet.add('b:1')];
    await fleet.startAll([a]);
    const checks = Array.from({ length: 5_000 }, () => check(POLICY));
    for (const c of checks) await a.strategy.reserve([c]);
    await fleet.net.advance(3 * INTERVAL);
    fleet.meet();
    await fleet.startAll([b]);
    for (const c of checks) assert.equal((await b.strategy.peek(c)).remaining, 99);
    assert.ok(fleet.net.requests > 2, `${fleet.net.requests} pages`);
    await fleet.close();
  });
});

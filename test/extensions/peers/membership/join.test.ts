/**
 * Seed addresses: which peers are found and which are missing, and the effects of a changed list.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Logger } from '../../../../src/base/logger.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { addressOf, VirtualFleet } from '../../../support/peers/virtual-fleet.ts';

function threeMachines(
  options: { forgetAfterMs?: number; logger?: (address: string) => Logger } = {},
) {
  const fleet = new VirtualFleet({ seed: 11, ...options });
  const [a, b, c] = fleet.machines(3);
  assert.ok(a !== undefined && b !== undefined && c !== undefined);
  return {
    fleet,
    a,
    b,
    c,
    agree: (within = 12_000) => fleet.until('all agree', () => fleet.agrees(), within),
  };
}

it('instances with different seeds find each other', async () => {
  const { fleet, a, b, c, agree } = threeMachines();
  a.start([]);
  b.start([a.address]);
  c.start([b.address, 'missing.example:7946']);
  await agree();
  await fleet.run(60_000);
  assert.ok(fleet.agrees());
});

it('a seed is silent until it responds or refuses, even after it is forgotten', async () => {
  const { fleet, a, b, c } = threeMachines({ forgetAfterMs: 10_000 });
  b.start([]);
  fleet.reaches = (from, to) => from !== b.address && to !== b.address;
  a.start([a.address, b.address, c.address]);
  await fleet.run(60_000);
  assert.deepEqual(a.swim?.silentSeeds(), [b.address]);

  fleet.reaches = () => true;
  await fleet.until('it responds', () => a.swim?.silentSeeds().length === 0, 15_000);
});

it('40 instances, each with its predecessor as the only seed, form one cluster', async () => {
  const fleet = new VirtualFleet({ seed: 12, loss: 0.05 });
  const instances = fleet.machines(40);
  for (const [i, instance] of instances.entries())
    instance.start(i === 0 ? [] : [addressOf(i - 1)]);
  await fleet.until('all agree', () => fleet.agrees(), 15_000);
});

it('instances that start one after the other find each other in any order', async () => {
  const { fleet, a, b, c, agree } = threeMachines();
  const list = [a.address, b.address, c.address];
  a.start(list);
  await fleet.run(40_000);
  assert.equal(a.swim?.visibleShare, 1);
  b.start(list);
  await fleet.run(40_000);
  assert.equal(a.swim?.visibleShare, 1);
  c.start(list);
  await agree(3_000);
});

it('an instance that only its peers list is found again after an outage', async () => {
  const { fleet, a, b, agree } = threeMachines();
  a.start([b.address]);
  b.start([]);
  await agree();
  b.crash();
  await fleet.run(120_000);
  b.start([]);
  await agree(14_000);
});

it('after a list changes, new instances are found and removed ones not missed', async () => {
  const { fleet, a, b, c, agree } = threeMachines();
  const swim = a.start([b.address]);
  b.start([]);
  c.start([]);
  await fleet.run(5_000);
  assert.equal(a.stateOf(c), undefined);
  swim.discovered([b.address, c.address]);
  await agree(3_000);

  c.powerOff();
  await fleet.until('c is missing', () => a.stateOf(c) === 'dead', 12_000);
  assert.equal(swim.visibleShare, 2 / 3);
  swim.discovered([b.address]);
  assert.equal(a.stateOf(c), 'gone');
  assert.equal(swim.visibleShare, 1);
  // b has its own list, and still counts c as missing. Its updates do not add c here.
  await fleet.run(60_000);
  assert.equal(b.stateOf(c), 'dead');
  assert.equal(swim.visibleShare, 1);

  swim.discovered([b.address, c.address]);
  assert.equal(swim.visibleShare, 2 / 3);
});

it('an instance that is removed from the list is a peer until it is unreachable', async () => {
  const { fleet, a, b, c, agree } = threeMachines();
  const list = [a.address, b.address, c.address];
  for (const instance of [a, b, c]) instance.start(list);
  await agree();
  for (const instance of [a, b]) instance.swim?.discovered([a.address, b.address]);
  await fleet.run(30_000);
  assert.ok(fleet.agrees());
  c.powerOff();
  await fleet.until('c no longer counts as missing', () => a.stateOf(c) === 'gone', 12_000);
  assert.ok(!a.seen.some((change) => change === `${c.address} dead`) || a.swim?.visibleShare === 1);
  assert.equal(b.swim?.visibleShare, 1);
});

it('a seed that never responds counts as missing, unless it refuses the connection', async () => {
  const { fleet, a, b, c } = threeMachines();
  b.powerOff();
  const swim = a.start([a.address, b.address, c.address]);
  await fleet.run(4_000);
  assert.equal(swim.visibleShare, 1);
  await fleet.run(8_000);
  assert.equal(swim.visibleShare, 1 / 2);
  assert.deepEqual(
    swim.all.map(({ address, incarnation, state }) => ({ address, incarnation, state })),
    [{ address: b.address, incarnation: 0, state: 'dead' }],
  );
  b.start([]);
  await fleet.until('b is found', () => a.sees([a, b]), 12_000);
  assert.equal(swim.visibleShare, 1);
});

it('a machine that comes back without the process no longer counts as missing', async () => {
  const { fleet, a, b } = threeMachines();
  b.powerOff();
  const swim = a.start([b.address]);
  await fleet.run(12_000);
  assert.equal(swim.visibleShare, 1 / 2);
  b.isOn = true;
  await fleet.until('no peer is missing', () => swim.visibleShare === 1, 12_000);
  assert.deepEqual(swim.all, []);
});

it('all instances eventually forget a dead peer, and do not miss it again', async () => {
  const { fleet, a, b, c, agree } = threeMachines({ forgetAfterMs: 60_000 });
  const list = [a.address, b.address, c.address];
  for (const instance of [a, b, c]) instance.start(list);
  await agree();
  c.powerOff();
  await fleet.until(
    'c is missing',
    () => a.stateOf(c) === 'dead' && b.stateOf(c) === 'dead',
    12_000,
  );
  await fleet.run(55_000);
  assert.equal(a.swim?.visibleShare, 2 / 3);
  await fleet.run(20_000);
  for (const instance of [a, b]) instance.seen.length = 0;
  for (let minute = 0; minute < 30; minute++) {
    assert.equal(a.swim?.visibleShare, 1, `minute ${minute}`);
    assert.equal(b.swim?.visibleShare, 1, `minute ${minute}`);
    await fleet.run(60_000);
  }
  assert.deepEqual(
    a.swim?.all.map(({ address }) => address),
    [b.address],
  );
  c.start([]);
  await agree(15_000);
});

it('a seed that never responds is forgotten, too', async () => {
  const { fleet, a, b } = threeMachines({ forgetAfterMs: 30_000 });
  b.powerOff();
  const swim = a.start([b.address]);
  await fleet.run(12_000);
  assert.equal(swim.visibleShare, 1 / 2);
  await fleet.run(30_000);
  for (let minute = 0; minute < 30; minute++) {
    assert.equal(swim.visibleShare, 1, `minute ${minute}`);
    await fleet.run(60_000);
  }
  b.start([]);
  await fleet.until('b is found', () => a.sees([a, b]), 14_000);
});

it('a goodbye is final, and delayed messages do not revoke it', async () => {
  const { fleet, a, b, agree } = threeMachines();
  for (const instance of [a, b]) instance.start([a.address, b.address]);
  await agree();
  const self = b.swim?.self ?? assert.fail();
  b.stop();
  await fleet.run(100);
  assert.equal(a.stateOf(b), 'gone');
  a.swim?.receivedFrom(self);
  assert.equal(a.stateOf(b), 'gone');
  a.swim?.receivedFrom({ ...self, incarnation: self.incarnation + 5 });
  assert.equal(a.stateOf(b), 'alive');
  a.swim?.receivedFrom(self);
  assert.equal(a.swim?.peers[0]?.incarnation, self.incarnation + 5);
});

it('a new instance does not miss a peer that has left, but that discovery still lists', async () => {
  const { fleet, a, b, c, agree } = threeMachines();
  for (const instance of [a, b]) instance.start([a.address, b.address]);
  await agree();
  // The address of a deleted pod is silent, and stays in DNS caches for about 30 seconds.
  b.stop();
  await fleet.run(1_000);
  b.powerOff();

  const swim = c.start([a.address, b.address]);
  for (let second = 0; second < 40; second++) {
    await fleet.run(1_000);
    assert.equal(swim.visibleShare, 1, `after ${second} s`);
  }

  b.start([a.address]);
  await agree();
});

it('a new instance keeps no record of a peer that has left, and is not listed', async () => {
  const { fleet, a, b, c, agree } = threeMachines();
  for (const instance of [a, b]) instance.start([a.address, b.address]);
  await agree();
  b.stop();
  await fleet.run(1_000);

  c.start([a.address]);
  await fleet.run(30_000);
  assert.equal(c.stateOf(b), undefined);
});

it('an address may be an alias of an instance', async () => {
  const { fleet, a, b, c, agree } = threeMachines();
  fleet.aliases.set('b.example:7946', b.address);
  fleet.aliases.set('also-b.example:7946', b.address);
  const swim = a.start(['b.example:7946', 'also-b.example:7946']);
  b.start([]);
  await agree();
  b.powerOff();
  await fleet.until('b is missing', () => a.stateOf(b) === 'dead', 12_000);
  assert.equal(swim.visibleShare, 1 / 2);
  swim.discovered(['also-b.example:7946']);
  assert.equal(a.stateOf(b), 'dead');
  swim.discovered([]);
  assert.equal(a.stateOf(b), 'gone');
  // From now on, the name resolves to another instance.
  fleet.aliases.set('b.example:7946', c.address);
  c.start([]);
  swim.discovered(['b.example:7946']);
  await fleet.until('c is found', () => a.sees([a, c]), 12_000);
});

it('an address of the instance itself is ignored, in any spelling', async () => {
  const { fleet, a, b, agree } = threeMachines();
  const own = ['localhost:7946', 'a.example:7946'];
  for (const name of own) fleet.aliases.set(name, a.address);
  const swim = a.start([...own, b.address]);
  b.start([]);
  await agree();
  await fleet.run(5_000);
  const before = fleet.requests;
  let requests = 0;
  const { exchange } = fleet;
  fleet.exchange = (from, self, name, payload) => {
    if (own.includes(name)) requests++;
    return exchange.call(fleet, from, self, name, payload);
  };
  await fleet.run(300_000);
  swim.discovered([b.address]);
  swim.discovered([...own, b.address]);
  await fleet.run(300_000);
  assert.equal(requests, 0);
  assert.ok(fleet.requests > before);
  assert.equal(swim.visibleShare, 1);
  assert.ok(fleet.agrees());
});

it('a shared address that leads to the instance itself is retried to find a peer', async () => {
  const { fleet, a, b } = threeMachines();
  fleet.aliases.set('all.example:7946', a.address);
  a.start(['all.example:7946']);
  b.start([]);
  await fleet.run(5_000);
  fleet.aliases.set('all.example:7946', b.address);
  await fleet.until('b is found', () => a.sees([a, b]), 100_000);
});

it('joined() waits for the first peer, or until all seeds have been tried', async () => {
  const { fleet, a, b, c } = threeMachines();
  const joined = async (list: readonly string[], withinMs: number): Promise<number> => {
    const start = fleet.agenda.now;
    let at: number | undefined;
    void a
      .start(list)
      .joined(withinMs)
      .then(() => {
        at = fleet.agenda.now;
      });
    for (let i = 0; i < 10_000 && at === undefined; i++) {
      await fleet.run(1);
      await new Promise((resolve) => setImmediate(resolve));
    }
    a.crash();
    return (at ?? Number.POSITIVE_INFINITY) - start;
  };
  b.start([]);
  assert.ok((await joined([], 1_000)) <= 1);
  assert.ok((await joined([a.address, b.address], 1_000)) < 20);
  assert.ok(
    (await joined([c.address], 1_000)) < 20,
    'the connection is refused, so there is no peer to wait for',
  );
  c.powerOff();
  assert.ok((await joined([c.address, b.address], 1_000)) < 20);
  // Otherwise, b would remember the earlier process of a and contact it.
  b.powerOff();
  const alone = await joined([c.address], 1_000);
  assert.ok(alone >= 1_000 && alone < 1_010, `${alone}`);
});

it('another process with the same address is logged once', async () => {
  const errors: string[] = [];
  const logger = (): Logger => ({
    ...silentLogger,
    error: (_fields, message) => errors.push(message),
  });
  const { fleet, a, b, agree } = threeMachines({ logger });
  a.start([b.address]);
  b.start([]);
  await agree();
  const later = { address: a.address, incarnation: (a.swim?.self.incarnation ?? 0) + 1_000 };
  for (let i = 0; i < 3; i++) a.swim?.receivedFrom(later);
  await fleet.run(1_000);
  assert.deepEqual(errors, ['peers: a newer process uses the address of this instance']);
});

it('the size of the fleet includes unreachable peers until they are forgotten', async () => {
  const { fleet, a, b, c, agree } = threeMachines({ forgetAfterMs: 60_000 });
  const list = [a.address, b.address, c.address];
  const swim = a.start(list);
  b.start(list);
  c.start(list);
  await agree();
  assert.equal(swim.fleetSize, 3);

  c.crash();
  await fleet.until('the stopped peer is not counted', () => swim.fleetSize === 2, 12_000);

  fleet.partition([a], [b, c]);
  await fleet.run(30_000);
  assert.equal(swim.peers.length, 0);
  assert.equal(swim.fleetSize, 2);

  await fleet.run(60_000);
  assert.equal(swim.fleetSize, 1);
});

it('the size of the fleet includes silent seeds from the start', async () => {
  const { fleet, a, b, c } = threeMachines();
  fleet.partition([a], [b, c]);
  const swim = a.start([a.address, b.address, c.address]);

  for (let second = 0; second < 20; second++) {
    assert.equal(swim.fleetSize, 3);
    await fleet.run(1_000);
  }
});

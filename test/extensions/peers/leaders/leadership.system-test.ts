/**
 * The histories that break simpler versions, in virtual time, with the shipped membership, messages
 * and ledger.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PeerError, UnsentRequestError } from '../../../../src/base/errors.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { isHigher } from '../../../../src/extensions/peers/leaders/candidates/ranking.ts';
import { partitionOf } from '../../../../src/extensions/peers/leaders/ledger.ts';
import { PARTITIONS } from '../../../../src/extensions/peers/leaders/wire/messages.ts';
import type { SavedCounter } from '../../../../src/sharing/counters-file.ts';
import type { Leader } from './leader-fleet.ts';
import { checkIn, LeaderFleet, LIMIT, POLICY } from './leader-fleet.ts';

/** One for each partition. */
const COUNTERS = Array.from({ length: PARTITIONS }, (_, partition) => {
  for (let i = 0; ; i++)
    if (partitionOf(`limit:s:client-${i}`) === partition) return `limit:s:client-${i}`;
});
/** Those of other limits, for the same keys. */
const LATER = COUNTERS.map((counter) => counter.replace('limit', 'later'));
const USED = COUNTERS.map(() => LIMIT);
const TWO = COUNTERS.map(() => 2);
const ONE = COUNTERS.map(() => 1);
const NONE = COUNTERS.map(() => 0);

/** Starts `count` instances one by one, and uses up all counters. */
async function started(
  count: number,
  seed = 1,
): Promise<{ fleet: LeaderFleet; instances: readonly Leader[] }> {
  const fleet = new LeaderFleet(count, seed);
  for (const instance of fleet.instances) await fleet.start(instance);
  assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2), USED);
  await fleet.run(200);
  return { fleet, instances: fleet.instances };
}

function assertOneLeader(fleet: LeaderFleet): void {
  const numbers = fleet.leaders().map((leaders) => leaders.length);
  assert.deepEqual(
    numbers,
    Array.from({ length: PARTITIONS }, () => 1),
  );
}

function ledBy(fleet: LeaderFleet, instance: Leader): number {
  return fleet.leaders().filter((leaders) => leaders.includes(instance)).length;
}

describe('counters move with the partitions', () => {
  it('when instances join and leave', async () => {
    const fleet = new LeaderFleet(3);
    const [a, b, c] = fleet.instances as [Leader, Leader, Leader];
    await fleet.start(a);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2), USED);
    await fleet.start(b, c);
    assertOneLeader(fleet);
    for (const instance of fleet.instances) assert.ok(ledBy(fleet, instance) >= 10);
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
    const start = fleet.network.agenda.now;
    await fleet.wait(a.stop());
    assert.ok(fleet.network.agenda.now - start < 300);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
    assert.deepEqual([b.takeovers, c.takeovers], [0, 0]);
  });

  it('when all instances are restarted one by one', async () => {
    const { fleet, instances } = await started(5);
    for (const instance of instances) {
      await fleet.wait(instance.stop());
      await fleet.start(instance);
    }
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
  });

  it('when an instance gets SIGTERM while it joins', async () => {
    for (let ms = 100; ms < 180; ms += 20) {
      const { fleet } = await started(2);
      const last = fleet.add();
      void last.start();
      await fleet.run(ms);
      await fleet.wait(last.stop());
      await fleet.run(300);
      assertOneLeader(fleet);
      assert.deepEqual(await fleet.check(COUNTERS, 2), NONE, `SIGTERM after ${ms} ms`);
    }
  });

  it('when both instances of a fleet are restarted one right after the other', async () => {
    for (let ms = 10; ms < 400; ms += 80) {
      const { fleet, instances } = await started(2);
      const [a, b] = instances as [Leader, Leader];
      await fleet.wait(b.stop());
      void b.start();
      await fleet.run(ms);
      await fleet.wait(a.stop());
      await fleet.run(500);
      assert.deepEqual(await fleet.check(COUNTERS, 2), NONE, `after ${ms} ms`);
    }
  });

  // Claims wait 500 ms for most peers; a leader stops leading after 1 s and leaves after 1.5 s.
  for (const pauseMs of [700, 1_200, 1_700]) {
    it(`when leaders leave together with their backups, and stall for ${pauseMs} ms`, async () => {
      const { fleet, instances } = await started(2);
      const staying = [...instances];
      const leaving = [fleet.add(), fleet.add()];
      await fleet.start(...leaving);
      assert.deepEqual(await fleet.check(LATER, LIMIT), USED);
      await fleet.run(200);

      const stopped = Promise.all(leaving.map((instance) => instance.stop()));
      for (const { machine } of leaving) machine.pause(pauseMs);
      await fleet.run(pauseMs - 50);
      assert.deepEqual(await fleet.check(LATER, 1, staying), NONE);

      await fleet.wait(stopped);
      await fleet.run(200);
      assertOneLeader(fleet);
      assert.deepEqual(await fleet.check(LATER, 1), NONE);
    });
  }

  it('when sending them takes longer than peers have to answer a claim', async () => {
    const fleet = new LeaderFleet(2, 1, 80);
    const [a, b] = fleet.instances as [Leader, Leader];
    await fleet.start(a);
    const many = Array.from({ length: 200_000 }, (_, i) => `limit:s:${i}`).filter(
      (name) => partitionOf(name) === 0,
    );
    for (const counter of many) checkIn(a.ledger, counter);
    await fleet.wait(b.start());
    const stopped = a.stop();
    while (!b.leadership?.leads(0)) await fleet.run(5);
    assert.equal([...(b.ledger?.read(0) ?? [])].length, many.length);
    await fleet.wait(stopped);
  });

  it('without a pause that depends on their number', async () => {
    const fleet = new LeaderFleet(2, 1, 40);
    const [a, b] = fleet.instances as [Leader, Leader];
    await fleet.start(a);
    const partition = COUNTERS.findIndex((_, number) => isHigher(b.address, a.address, number));
    const many = Array.from({ length: 300_000 }, (_, i) => `limit:s:${i}`).filter(
      (it) => partitionOf(it) === partition,
    );
    for (const counter of many) checkIn(a.ledger, counter);
    void b.start();
    let free = 0;
    for (; !b.leadership?.leads(partition); await fleet.run(5))
      if (!a.leadership?.leads(partition)) free += 5;
    assert.ok(free < 150, `no instance decided for ${free} ms`);
    assert.equal([...(b.ledger?.read(partition) ?? [])].length, many.length);
  });

  it('also units that were returned, if older copies exist', async () => {
    const { fleet, instances } = await started(2);
    for (let i = 0; i < 2; i++) await fleet.start(fleet.add());
    const chargedAt = instances[0]?.machine.clock?.now() ?? 0;
    for (const [partition, [leader]] of fleet.leaders().entries()) {
      const counter = COUNTERS[partition] ?? '';
      leader?.ledger?.settle([
        { kind: 'refund', counter, policy: POLICY, units: LIMIT, chargedAt },
      ]);
    }
    await fleet.run(200);
    instances[0]?.machine.crash();
    assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 4), USED);
  });

  it('when one instance after the other crashes, and returns on its address', async () => {
    const { fleet, instances } = await started(2);
    for (const instance of instances) {
      instance.machine.crash();
      await fleet.start(instance);
    }
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
  });

  it('when an instance that has just joined crashes', async () => {
    const { fleet } = await started(2);
    const last = fleet.add();
    await fleet.wait(last.start());
    await fleet.run(300);
    assert.ok(ledBy(fleet, last) > 10);
    last.machine.crash();
    await fleet.run(5_000);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
  });

  it('also if another instance crashes while it gets its first copies', async () => {
    for (let ms = 100; ms < 180; ms += 20) {
      const { fleet, instances } = await started(2);
      const last = fleet.add();
      void last.start();
      await fleet.run(ms);
      assert.deepEqual(await fleet.check(LATER, LIMIT, instances.slice(0, 2)), USED);
      assert.equal(ledBy(fleet, last), 0);
      last.machine.crash();
      await fleet.run(5_000);
      await fleet.wait(instances[0]?.stop() ?? Promise.resolve());
      assert.deepEqual(await fleet.check(LATER, 1), NONE, `crash after ${ms} ms`);
    }
  });
});

describe('a partition has one leader', () => {
  it('after all instances have started together', async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const fleet = new LeaderFleet(5, seed);
      await fleet.start(...fleet.instances);
      assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2), USED);
      assertOneLeader(fleet);
    }
  });

  it('as soon as all instances have started', async () => {
    const fleet = new LeaderFleet(5);
    const { instances } = fleet;
    await fleet.wait(Promise.all(instances.map((instance) => instance.start())));
    for (const { leadership } of instances) {
      for (const partition of COUNTERS.keys())
        assert.notEqual(leadership?.leaderOf(partition), undefined);
    }
    assert.deepEqual(await fleet.check(COUNTERS, LIMIT), USED);
  });

  it('only if it has asked its peers for their counters', async () => {
    const { fleet } = await started(1);
    const joining = fleet.add();
    void joining.start();
    for (let ms = 0; ms < 300; ms += 10) {
      await fleet.run(10);
      if (joining.leadership === undefined) continue;
      assert.deepEqual(await fleet.check(COUNTERS, 1, [joining]), NONE);
    }
  });

  it('that has limits with leaders', async () => {
    const { fleet, instances } = await started(1);
    const idle = fleet.add();
    const swim = idle.machine.start(fleet.addresses);
    await idle.lead(swim, false);
    await fleet.run(1_000);
    const joining = fleet.add();
    await fleet.start(joining);
    await fleet.wait(instances[0]?.stop() ?? Promise.resolve());
    await fleet.run(200);
    assert.equal(ledBy(fleet, joining), PARTITIONS);
    assert.deepEqual(await fleet.check(COUNTERS, 2, [joining]), NONE);
  });

  it('at any time, while instances join and leave', async () => {
    for (let seed = 1; seed <= 6; seed++) {
      const fleet = new LeaderFleet(4, seed, 15);
      const random = seededRandom(seed);
      await fleet.start(...fleet.instances);
      const changing = new Set<Leader>();
      for (let ms = 0; ms < 6_000; ms += 5) {
        const instance = fleet.instances[random.below(4)] as Leader;
        if (random.below(40) === 0 && !changing.has(instance)) {
          changing.add(instance);
          const change = instance.isRunning ? instance.stop() : instance.start();
          void change.then(() => changing.delete(instance));
        }
        await fleet.run(5);
        const shared = fleet.leaders().filter((leaders) => leaders.length > 1);
        assert.equal(shared.length, 0, `seed ${seed}, after ${ms} ms`);
      }
    }
  });

  it('if the second and the third instance see each other late', async () => {
    const fleet = new LeaderFleet(3);
    const [x, y, z] = fleet.instances as [Leader, Leader, Leader];
    const links = [`${x.address} ${z.address}`, `${z.address} ${x.address}`];
    fleet.network.reaches = (from, to) => !links.includes(`${from} ${to}`);
    await fleet.start(x, y, z);
    fleet.network.heal();
    await fleet.run(2_000);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2), USED);
  });

  it('after a network partition, and the higher count remains', async () => {
    const { fleet, instances } = await started(5);
    fleet.network.partition(
      instances.slice(0, 2).map(({ machine }) => machine),
      instances.slice(2).map(({ machine }) => machine),
    );
    await fleet.run(20_000);
    assert.deepEqual(await fleet.check(LATER, 2, instances.slice(0, 2)), TWO);
    assert.deepEqual(await fleet.check(LATER, 1, instances.slice(2)), ONE);
    fleet.network.heal();
    await fleet.run(10_000);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(LATER, LIMIT), ONE);
  });
});

describe('a leader', () => {
  it('that crashes is replaced within half a second, with a copy of its counters', async () => {
    const { fleet, instances } = await started(5);
    const [victim, ...others] = instances as [Leader, ...Leader[]];
    const lost = fleet
      .leaders()
      .flatMap(([leader], partition) => (leader === victim ? [partition] : []));
    victim.machine.crash();
    const start = fleet.network.agenda.now;
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
    await fleet.run(500 - (fleet.network.agenda.now - start));
    const leaders = fleet.leaders();
    for (const partition of lost) assert.equal(leaders[partition]?.length, 1);
    for (const { takeovers } of others) assert.ok(takeovers > 0);
  });

  it('that pauses for 10 s continues with the counters of its successor', async () => {
    const { fleet, instances } = await started(3);
    const [victim, ...others] = instances as [Leader, ...Leader[]];
    victim.machine.pause(12_000);
    await fleet.run(10_000);
    assert.deepEqual(await fleet.check(LATER, LIMIT, others), USED);
    await fleet.run(5_000);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check([...LATER, ...COUNTERS], 2), [...NONE, ...NONE]);
  });

  it('that no peer can connect to leads nothing', async () => {
    const { fleet } = await started(2);
    const last = fleet.add();
    fleet.network.closed.add(last.address);
    await fleet.start(last);
    await fleet.run(2_000);
    assert.equal(ledBy(fleet, last), 0);
    assert.deepEqual(await fleet.check(COUNTERS, 2, fleet.instances.slice(0, 2)), NONE);
    fleet.network.closed.clear();
    await fleet.run(2_000);
    assert.ok(ledBy(fleet, last) > 10);
  });
});

it('without etcd, instances do not claim partitions that they may not hold', async () => {
  const fleet = new LeaderFleet(3);
  const etcd = {
    addresses: fleet.addresses,
    mayLead: true,
    mustAnswer: true,
    isWithdrawn: false,
    isRegistered: (peer: string): boolean => etcd.addresses.includes(peer),
    renew: async () => true,
  };
  fleet.candidates = etcd;
  await fleet.start(...fleet.instances);
  assert.deepEqual(await fleet.check(COUNTERS, LIMIT), USED);
  etcd.mayLead = false;
  let claims = 0;
  for (const instance of fleet.instances) {
    instance.beforeRequest = (_to, kind) => {
      if (kind === 'claim') claims++;
    };
  }
  await fleet.run(1_000);
  assert.deepEqual(await fleet.check(LATER, 1), NONE);
  assert.equal(claims, 0);
  etcd.mayLead = true;
  await fleet.run(500);
  assertOneLeader(fleet);
  assert.deepEqual(await fleet.check(COUNTERS, 1), NONE);
});

it('other partitions are decided on while one instance joins and one hangs', async () => {
  const { fleet, instances } = await started(4);
  const hanging = instances[1];
  hanging?.machine.pause(4_000);
  const others = fleet
    .leaders()
    .flatMap(([leader], partition) => (leader === hanging ? [] : [partition]));
  const joining = fleet.add();
  void joining.start();
  let free: readonly number[] = [];
  for (let ms = 0; ms < 2_000; ms += 5) {
    await fleet.run(5);
    const leaders = fleet.leaders();
    const stillFree = others.filter((partition) => leaders[partition]?.length === 0);
    assert.deepEqual(
      stillFree.filter((partition) => free.includes(partition)),
      [],
      `after ${ms} ms`,
    );
    free = stillFree;
  }
  await fleet.run(4_000);
  assertOneLeader(fleet);
  assert.ok(ledBy(fleet, joining) >= 10);
  assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
});

describe('a claim', () => {
  /** Lets time pass, and asserts that no partition has two leaders meanwhile. */
  async function runWithoutDispute(fleet: LeaderFleet, ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 10) {
      await fleet.run(10);
      const disputed = fleet.leaders().filter((leaders) => leaders.length > 1);
      assert.equal(disputed.length, 0, `after ${passed} ms`);
    }
  }

  function rejectLocally(to: string): never {
    throw new UnsentRequestError(to, 'too many requests are pending');
  }

  it('never takes a request that was not sent for a silent peer', async () => {
    const { fleet } = await started(2);
    const joining = fleet.add();
    joining.beforeRequest = rejectLocally;
    void joining.start();
    await runWithoutDispute(fleet, 12_000);
    assert.equal(ledBy(fleet, joining), 0);

    joining.beforeRequest = undefined;
    await runWithoutDispute(fleet, 2_000);
    assert.ok(ledBy(fleet, joining) >= 10);
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
  });

  it('does not begin without the copies whose requests were not sent', async () => {
    const { fleet, instances } = await started(2);
    const [crashed, survivor] = instances as [Leader, Leader];
    const joining = fleet.add();
    joining.beforeRequest = (to, kind) => {
      if (kind === 'copies') rejectLocally(to);
    };
    // The survivor has the only copies, and must not claim the partitions itself.
    survivor.beforeRequest = rejectLocally;
    crashed.machine.crash();
    void joining.start();
    await fleet.run(3_000);
    assert.deepEqual(await fleet.check(COUNTERS, 1, [joining]), NONE);

    joining.beforeRequest = survivor.beforeRequest = undefined;
    await fleet.run(2_000);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
  });

  it('waits for a slow peer that has the only counters', async () => {
    const { fleet, instances } = await started(1);
    const joining = fleet.add();
    const swim = joining.machine.start(fleet.addresses);
    await fleet.run(500);
    instances[0]?.machine.pause(2_500);
    void joining.lead(swim);
    await fleet.run(2_400);
    assert.equal(ledBy(fleet, joining), 0);

    await fleet.run(2_000);
    assertOneLeader(fleet);
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
  });

  it('is sent again to a leader whose connection has failed', async () => {
    const { fleet } = await started(1);
    const joining = fleet.add();
    let hasFailed = false;
    joining.beforeRequest = (_to, kind) => {
      if (kind !== 'claim' || hasFailed) return;
      hasFailed = true;
      throw new PeerError('the connection was closed', false);
    };
    void joining.start();
    await runWithoutDispute(fleet, 1_000);
    assert.ok(hasFailed);
    assertOneLeader(fleet);
  });

  it('does not wait forever for a live peer that it cannot reach', async () => {
    const fleet = new LeaderFleet(3);
    const [x, y, unreachable] = fleet.instances as [Leader, Leader, Leader];
    fleet.network.closed.add(unreachable.address);
    await fleet.start(x, y, unreachable);
    await fleet.run(12_000);
    assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2, [x, y]), USED);
  });

  it('begins at once for a call, also while the instance leaves partitions to peers', async () => {
    const fleet = new LeaderFleet(2);
    const [idle, starting] = fleet.instances as [Leader, Leader];
    await idle.lead(idle.machine.start(fleet.addresses), false);
    void starting.start();
    await fleet.run(300);
    assert.ok(ledBy(fleet, starting) < PARTITIONS);
    assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2, [starting]), USED);
  });
});

describe('counters of a file', () => {
  /** What `instance` would save now. */
  function save({
    machine,
    ledger,
  }: Leader): readonly [savedAt: number, counters: readonly SavedCounter[]] {
    const partitions = Array.from({ length: PARTITIONS }, (_, partition) => [
      ...(ledger?.read(partition) ?? []),
    ]);
    return [machine.clock?.now() ?? 0, partitions.flat()];
  }

  it('are used after all instances were restarted, also if they come later', async () => {
    const { fleet, instances } = await started(2);
    const [x, y] = instances as [Leader, Leader];
    const saved = save(y);
    await fleet.run(1_000);
    for (const { machine } of instances) machine.crash();
    await fleet.start(x);
    await fleet.run(3_000);
    await fleet.start(y);
    await fleet.wait(y.leadership?.offers.offerFile(...saved) ?? Promise.resolve());
    assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
  });

  for (const survivor of [0, 1, 2]) {
    it(`are used after all instances except number ${survivor} have crashed`, async () => {
      const { fleet, instances } = await started(3);
      const crashed = instances.filter((_, number) => number !== survivor);
      const files = crashed.map((instance) => ({ instance, saved: save(instance) }));
      await fleet.run(1_000);
      for (const { machine } of crashed) machine.crash();
      await fleet.run(12_000);

      for (const { instance, saved } of files) {
        await fleet.start(instance);
        await fleet.wait(instance.leadership?.offers.offerFile(...saved) ?? Promise.resolve());
      }
      assert.deepEqual(await fleet.check(COUNTERS, 2), NONE);
    });
  }

  for (const downMs of [0, 12_000]) {
    it(`do not undo a reset if one instance crashes for ${downMs} ms`, async () => {
      const { fleet, instances } = await started(3);
      const [crashed] = instances as [Leader];
      const saved = save(crashed);
      for (const [partition, [leader]] of fleet.leaders().entries()) {
        leader?.ledger?.reset({ counter: COUNTERS[partition] as string, policy: POLICY });
      }
      await fleet.run(1_000);
      crashed.machine.crash();
      await fleet.run(downMs);

      await fleet.start(crashed);
      await fleet.wait(crashed.leadership?.offers.offerFile(...saved) ?? Promise.resolve());
      assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2), USED);
    });
  }

  it('are ignored if other instances have newer ones', async () => {
    const { fleet, instances } = await started(2);
    const [x, y] = instances as [Leader, Leader];
    const saved = save(y);
    await fleet.run(1_000);
    for (const { ledger } of instances)
      for (const counter of COUNTERS) ledger?.reset({ counter, policy: POLICY });
    await fleet.wait(y.stop());
    await fleet.start(y);
    await fleet.wait(y.leadership?.offers.offerFile(...saved) ?? Promise.resolve());
    assert.deepEqual(await fleet.check(COUNTERS, LIMIT + 2), USED);
    assert.ok(x);
  });
});

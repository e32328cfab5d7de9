/** What becomes of the counters of instances that stop, with and without data files. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Candidates } from '../../../../src/extensions/peers/leaders/candidates/candidates.ts';
import { partitionOf } from '../../../../src/extensions/peers/leaders/ledger.ts';
import type { SavedCounter } from '../../../../src/sharing/counters-file.ts';
import type { Leader } from './leader-fleet.ts';
import { LeaderFleet, POLICY } from './leader-fleet.ts';

const COUNTER = 'limit:s:client';
const TOKENS = { ...POLICY, limit: 10_000 };

interface SavedFile {
  readonly savedAt: number;
  readonly counters: readonly SavedCounter[];
}

class Fleet extends LeaderFleet {
  get leader(): Leader {
    const [leader] = this.leaders()[partitionOf(COUNTER)] ?? [];
    assert.ok(leader);
    return leader;
  }

  get used(): number {
    const view = this.leader.ledger?.peek({ counter: COUNTER, policy: TOKENS });
    assert.ok(view);
    return TOKENS.limit - view.remaining;
  }

  /** Charges or refunds units, and waits until the backup has them. */
  async settle(kind: 'charge' | 'refund', units: number): Promise<void> {
    const chargedAt = nowOf(this.leader);
    this.leader.ledger?.settle([{ kind, counter: COUNTER, policy: TOKENS, units, chargedAt }]);
    await this.run(300);
  }

  /** Stops all instances, and starts them in order. Each loads one of the files. */
  async restart(files: readonly SavedFile[]): Promise<void> {
    for (const { machine } of this.running) machine.crash();
    await this.run(100);
    for (const [index, { savedAt, counters }] of files.entries()) {
      const instance = this.instances[index];
      assert.ok(instance);
      await this.start(instance);
      assert.ok(instance.leadership);
      await this.wait(instance.leadership.offers.offerFile(savedAt, counters));
    }
  }
}

async function startFleet(count: number): Promise<Fleet> {
  const fleet = new Fleet(count);
  await fleet.start(...fleet.instances);
  return fleet;
}

function nowOf({ machine }: Leader): number {
  assert.ok(machine.clock);
  return Math.floor(machine.clock.now());
}

function save(instance: Leader): SavedFile {
  assert.ok(instance.leadership);
  return { savedAt: nowOf(instance), counters: [...instance.leadership.countersToSave()] };
}

function lastCopiesOf({ leadership }: Leader): readonly string[] {
  assert.ok(leadership);
  return Array.from(leadership.lastCopies(), ([counter]) => counter);
}

describe('a restart of all instances with files', () => {
  it('does not bring back a reservation that was refunded, in any order', async () => {
    const fleet = await startFleet(3);
    await fleet.settle('charge', 8_000);
    const first = fleet.leader;
    const old = save(first);
    await fleet.wait(first.stop());
    await fleet.run(500);
    await fleet.settle('refund', 7_995);
    const [second, third] = fleet.running.map(save);
    assert.ok(second && third);
    // An instance that keeps running saves its old copy again and again.
    const savedLater = { ...old, savedAt: second.savedAt + 1 };

    for (const files of [
      [old, third, second],
      [second, third, savedLater],
    ]) {
      await fleet.restart(files);
      assert.equal(fleet.used, 5);
    }
  });

  it('restores the highest count if the refund belongs to a count that began again', async () => {
    const fleet = await startFleet(2);
    await fleet.settle('charge', 500);
    const beforeCrash = save(fleet.leader);
    await fleet.restart([{ ...beforeCrash, counters: [] }]);
    await fleet.settle('charge', 8_000);
    await fleet.settle('refund', 7_995);

    await fleet.restart([save(fleet.leader), beforeCrash]);

    assert.equal(fleet.used, 500);
  });

  it('keeps the charges that follow a refund', async () => {
    const fleet = await startFleet(2);
    await fleet.settle('charge', 8_000);
    await fleet.settle('refund', 7_995);
    const first = fleet.leader;
    const refunded = save(first);
    await fleet.wait(first.stop());
    await fleet.settle('charge', 100);

    await fleet.restart([save(fleet.leader), refunded]);

    assert.equal(fleet.used, 105);
  });
});

describe('an instance that starts long before etcd', () => {
  /** Restarts the only instance with a file. It may not lead until `etcd.mayLead` is set. */
  async function restartWithoutEtcd(fleet: Fleet, { savedAt, counters }: SavedFile) {
    const [instance] = fleet.instances;
    assert.ok(instance);
    instance.machine.crash();
    await fleet.run(100);
    const etcd: Candidates = {
      addresses: [],
      mayLead: false,
      mustAnswer: true,
      isWithdrawn: false,
      isRegistered: () => false,
      renew: async () => etcd.mayLead,
    };
    fleet.candidates = etcd;
    await fleet.start(instance);

    const loaded = instance.leadership?.offers.offerFile(savedAt, counters);
    await fleet.run(15_000);
    await loaded;
    const startEtcd = (): Promise<void> => {
      Object.assign(etcd, { addresses: [instance.address], mayLead: true });
      return fleet.run(3_000);
    };
    return { instance, startEtcd };
  }

  it('uses its saved counters when it may lead', async () => {
    const fleet = await startFleet(1);
    await fleet.settle('charge', 500);

    const { instance, startEtcd } = await restartWithoutEtcd(fleet, save(fleet.leader));
    await startEtcd();

    assert.equal(fleet.used, 500);
    assert.equal(save(instance).counters.length, 1);
  });

  it('keeps them in its next file', async () => {
    const fleet = await startFleet(1);
    await fleet.settle('charge', 500);

    const first = await restartWithoutEtcd(fleet, save(fleet.leader));
    const second = await restartWithoutEtcd(fleet, save(first.instance));
    await second.startEtcd();

    assert.equal(fleet.used, 500);
  });
});

describe('an instance that stops', () => {
  it('has no last copies during a healthy rollout', async () => {
    const fleet = await startFleet(3);
    await fleet.check(
      Array.from({ length: 100 }, (_, i) => `${COUNTER}-${i}`),
      1,
    );
    for (const instance of fleet.instances) {
      await fleet.wait(instance.stop());
      assert.deepEqual(lastCopiesOf(instance), []);
      await fleet.start(instance);
    }
  });

  it('has the last copy if its peer has crashed', async () => {
    const fleet = await startFleet(2);
    await fleet.settle('charge', 1);
    fleet.leader.machine.crash();
    await fleet.run(3_000);
    const survivor = fleet.leader;

    await fleet.wait(survivor.stop());

    assert.deepEqual(lastCopiesOf(survivor), [COUNTER]);
  });
});

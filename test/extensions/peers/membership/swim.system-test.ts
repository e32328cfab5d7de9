/**
 * State changes, and the time until all instances have them. Each instance probes one peer per
 * period of a second.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { randomRuns } from '../../../support/inputs/random-runs.ts';
import { VirtualFleet } from '../../../support/peers/virtual-fleet.ts';

const PERIOD = 1_000;
const SIZES = [2, 3, 5, 30];

/**
 * A cluster with 5% packet loss whose instances know each other. The last one is the subject of the
 * test.
 */
async function settled(size: number, seed = size) {
  const fleet = new VirtualFleet({ seed, loss: 0.05, duplication: 0.02 });
  const instances = await fleet.start(size);
  const list = instances.map(({ address }) => address);
  await fleet.until('all know each other', () => fleet.agrees(), 20 * PERIOD);
  await fleet.run(3 * PERIOD);
  const [victim] = instances.slice(-1);
  const [witness] = instances;
  assert.ok(victim !== undefined && witness !== undefined);
  const agree = (what: string, periods: number) =>
    fleet.until(what, () => fleet.agrees(), periods * PERIOD);
  return { fleet, instances, list, victim, witness, agree };
}

/** Periods until a failure is detected and all instances know it. */
const noticed = (size: number): number => 4 + Math.ceil(Math.log2(size));
/** Periods for which an unreachable instance is suspect. */
const suspected = (size: number): number => Math.max(5, Math.ceil(4 * Math.log10(size)));

for (const size of SIZES) {
  describe(`${size} instances, 5% packet loss`, () => {
    it('find each other within ten periods of starting together', async () => {
      const fleet = new VirtualFleet({ seed: size, loss: 0.05 });
      await fleet.start(size);
      await fleet.until('all know each other', () => fleet.agrees(), 10 * PERIOD);
    });

    it('a process that has ended is gone, not missing', async () => {
      const { victim, witness, agree } = await settled(size);
      victim.crash();
      await agree('all know', noticed(size));
      assert.equal(witness.stateOf(victim), 'gone');
      assert.equal(witness.swim?.visibleShare, 1);
    });

    it('a goodbye reaches all instances within a few periods, and is final', async () => {
      const { fleet, victim, witness, agree } = await settled(size);
      victim.stop();
      await agree('all know', 3);
      assert.equal(witness.stateOf(victim), 'gone');
      await fleet.run(20 * PERIOD);
      assert.ok(fleet.agrees());
    });

    it('an unreachable machine becomes suspect, then dead and missing', async () => {
      const { fleet, instances, victim, witness, agree } = await settled(size);
      victim.powerOff();
      await fleet.until(
        'suspicion',
        () => witness.stateOf(victim) === 'suspect',
        noticed(size) * PERIOD,
      );
      assert.ok(witness.swim?.peers.some(({ address }) => address === victim.address));
      assert.equal(witness.swim?.visibleShare, 1);
      await agree('all know', noticed(size) + suspected(size));
      for (const instance of instances) {
        if (instance === victim) continue;
        assert.equal(instance.stateOf(victim), 'dead');
        assert.equal(instance.swim?.visibleShare, (size - 1) / size);
      }
    });

    it('a restarted instance replaces the old one', async () => {
      const { fleet, list, victim, witness, agree } = await settled(size);
      const before = victim.swim?.self.incarnation ?? 0;
      victim.crash();
      await fleet.run(50);
      victim.start(list);
      await agree('all know the new incarnation', 6);
      const entries = witness.swim?.all.filter(({ address }) => address === victim.address);
      assert.equal(entries?.length, 1);
      assert.ok((entries?.[0]?.incarnation ?? 0) > before);
    });

    it('a pause of 5 s does not make an instance dead', async () => {
      const { fleet, instances, victim, agree } = await settled(size);
      for (const instance of instances) instance.seen.length = 0;
      victim.pause(5_000);
      await fleet.run(5_000);
      await agree('all agree again', 6);
      await fleet.run(20 * PERIOD);
      assert.deepEqual(lost(instances), []);
      assert.ok(fleet.agrees());
    });

    it('an instance that resumes after 75 s is soon alive, and declares no death', async () => {
      const { fleet, instances, victim, witness, agree } = await settled(size);
      victim.pause(75_000);
      await fleet.run(74_900);
      assert.equal(witness.stateOf(victim), 'dead');
      for (const instance of instances) instance.seen.length = 0;
      await fleet.run(100);
      await agree('all agree again', 5);
      await fleet.run(30 * PERIOD);
      assert.deepEqual(lost(instances), []);
    });

    it('the sides of a partition miss each other, and merge without new deaths', async () => {
      const { fleet, instances, agree } = await settled(size);
      const half = size >> 1;
      const sides = [instances.slice(0, half), instances.slice(half)];
      fleet.partition(...sides);
      const isNoticed = (): boolean =>
        sides.every((side) =>
          side.every((instance) => instance.swim?.visibleShare === side.length / size),
        );
      // Each side loses many instances at once, and detects each separately.
      await fleet.until(
        'both sides know',
        isNoticed,
        (2 * noticed(size) + suspected(size)) * PERIOD,
      );
      await fleet.run(10 * PERIOD);
      assert.ok(isNoticed());
      for (const instance of instances) instance.seen.length = 0;
      fleet.heal();
      await agree('one fleet again', 8);
      await fleet.run(20 * PERIOD);
      assert.deepEqual(lost(instances), []);
    });
  });
}

/** Instances that were declared dead or gone, and by which others. */
function lost(
  instances: readonly { readonly address: string; readonly seen: readonly string[] }[],
): string[] {
  return instances.flatMap(({ address, seen }) =>
    seen.filter((change) => /dead|gone/.test(change)).map((change) => `${address} saw ${change}`),
  );
}

it('100 instances: one stops, one is cut off, one pauses for 75 s, one joins', async () => {
  const { fleet, instances, list, victim, witness, agree } = await settled(100);
  const [, ended, silent] = instances;
  assert.ok(ended !== undefined && silent !== undefined);
  ended.crash();
  await agree('all know that one has stopped', noticed(100));
  assert.equal(witness.stateOf(ended), 'gone');
  ended.start(list);
  await agree('all know that it is back', 6);

  silent.powerOff();
  await agree('all know that one is unreachable', noticed(100) + suspected(100));
  assert.equal(witness.stateOf(silent), 'dead');
  silent.start(list);
  await agree('all know that it is back', 6);

  for (const instance of instances) instance.seen.length = 0;
  victim.pause(75_000);
  await fleet.run(74_900);
  assert.equal(witness.stateOf(victim), 'dead');
  await fleet.run(100);
  await agree('all agree again', 5);
  assert.deepEqual(lost([victim]), []);
});

it('a process that has ended is gone for all instances as soon as one has checked it', async () => {
  const { victim, witness, agree } = await settled(5);
  victim.crash();
  void witness.swim?.verify(victim.address);
  await agree('all know', 1);
  assert.equal(witness.stateOf(victim), 'gone');
});

it('an instance that only sends but does not receive recovers', async () => {
  const { fleet, instances, victim } = await settled(5);
  // It receives nothing, but its messages arrive.
  fleet.reaches = (_from, to) => to !== victim.address;
  await fleet.run(30 * PERIOD);
  assert.equal(victim.swim?.visibleShare, 1 / 5);
  fleet.heal();
  await fleet.until('all agree again', () => fleet.agrees(), 8 * PERIOD);
  assert.equal(instances.length, 5);
});

it('runs with the same seed are identical', async () => {
  const run = async (seed: number): Promise<string> => {
    const { fleet, instances, victim } = await settled(8, seed);
    victim.pause(9_000);
    await fleet.run(20_000);
    return JSON.stringify([
      fleet.messages,
      fleet.bytes,
      fleet.requests,
      instances.map(({ seen }) => seen),
    ]);
  };
  assert.equal(await run(3), await run(3));
  assert.notEqual(await run(3), await run(4));
});

it('after a pause, pending messages are read before a suspect is declared dead', async () => {
  let pauses = 0;
  for (let seed = 1; seed <= randomRuns(30); seed++) {
    const { fleet, victim, witness } = await settled(5, seed);
    fleet.reaches = (from, to) => from !== victim.address && to !== victim.address;
    await fleet.until('suspicion', () => witness.stateOf(victim) === 'suspect', 8 * PERIOD);
    await fleet.run(4_750);
    // Another member may have suspected the victim, and declared it dead, a little earlier.
    if (witness.stateOf(victim) !== 'suspect') continue;
    pauses++;
    witness.seen.length = 0;
    witness.pause(20_000);
    // The victim recovers while the witness is paused and the witness’s socket buffer overflows.
    fleet.reaches = (from, to) => from !== witness.address && to !== witness.address;
    await fleet.run(19_999);
    fleet.heal();
    await fleet.until('all agree again', () => fleet.agrees(), 3 * PERIOD);
    await fleet.run(10 * PERIOD);
    assert.deepEqual(lost([witness]), [], `seed ${seed}`);
  }
  assert.ok(pauses > 0);
});

it('after a pause, an instance announces itself to all others immediately', async () => {
  for (let seed = 1; seed <= randomRuns(10); seed++) {
    const { fleet, victim } = await settled(30, seed);
    victim.pause(30_000);
    // Its socket buffer contains no message that would report its death.
    fleet.reaches = (from, to) => from !== victim.address && to !== victim.address;
    await fleet.run(29_999);
    fleet.heal();
    const took = await fleet.until('all agree again', () => fleet.agrees(), 10 * PERIOD);
    assert.ok(took <= 1_000, `${took} ms, seed ${seed}`);
  }
});

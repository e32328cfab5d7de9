/** Packet loss alone does not cause a running instance to be declared dead. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { randomRuns } from '../../../support/inputs/random-runs.ts';
import { VirtualFleet } from '../../../support/peers/virtual-fleet.ts';

interface Run {
  readonly instances: number;
  readonly loss: number;
  /** Loss of requests over the reliable transport, which retransmits lost packets. */
  readonly requestLoss: number;
  readonly hours: number;
  readonly seed: number;
}

/**
 * Counts how often an instance declared another one dead or suspected it. `hours` is the total over
 * all instances.
 */
async function countLosses({ instances: count, loss, requestLoss, hours, seed }: Run) {
  const fleet = new VirtualFleet({ seed, loss });
  const instances = await fleet.start(count);
  await fleet.until('all know each other', () => fleet.agrees(), 30_000);
  fleet.requestLoss = requestLoss;
  for (const instance of instances) instance.seen.length = 0;
  await fleet.run((hours * 3_600_000) / count);
  const changes = instances.flatMap(({ seen }) => seen);
  return {
    lost: changes.filter((change) => /dead|gone/.test(change)).length,
    suspected: changes.filter((change) => change.endsWith('suspect')).length,
  };
}

for (const [loss, requestLoss] of [
  [0.05, 0],
  [0.05, 0.1],
  [0.3, 0],
] as const) {
  it(`no death at ${100 * loss}% message and ${100 * requestLoss}% request loss`, async () => {
    for (const instances of [2, 5, 40]) {
      for (let seed = 1; seed <= randomRuns(10); seed++) {
        const { lost } = await countLosses({ instances, loss, requestLoss, hours: 2, seed });
        assert.equal(lost, 0, `${instances} instances, seed ${seed}`);
      }
    }
  });
}

it('with 5% packet loss and only UDP, suspicions are rare and are refuted', async () => {
  for (let seed = 1; seed <= randomRuns(10); seed++) {
    const { lost, suspected } = await countLosses({
      instances: 10,
      loss: 0.05,
      requestLoss: 1,
      hours: 4,
      seed,
    });
    assert.equal(lost, 0, `seed ${seed}`);
    // A ping fails with a probability of 1 − 0.95² = 0.1, each of three indirect ones with 1 −
    // 0.95⁴ = 0.19. So one probe in 1,600 fails, and 9 instances receive the suspicion.
    assert.ok(suspected < 2 * 9 * ((4 * 3_600) / 1_600), `${suspected} suspicions, seed ${seed}`);
  }
});

it('with 30% packet loss and only UDP, few instances are declared dead, and recover', async () => {
  const fleet = new VirtualFleet({ seed: 5, loss: 0.3 });
  const instances = await fleet.start(10);
  await fleet.until('all know each other', () => fleet.agrees(), 30_000);
  fleet.requestLoss = 1;
  await fleet.run(600_000);
  const lost = instances
    .flatMap(({ seen }) => seen)
    .filter((change) => /dead|gone/.test(change)).length;
  // A fifth of 6,000 probes fail. An error in the refutation would cause hundreds of deaths.
  assert.ok(lost <= 20, `${lost} declared dead`);
  fleet.requestLoss = 0;
  fleet.loss = 0;
  await fleet.until('all agree', () => fleet.agrees(), 20_000);
});

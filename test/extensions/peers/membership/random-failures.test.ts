/** After any sequence of failures, the running instances eventually agree on who is running. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { reasonOf } from '../../../../src/base/errors.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { randomSeeds } from '../../../support/inputs/random-runs.ts';
import type { VirtualInstance } from '../../../support/peers/virtual-fleet.ts';
import { VirtualFleet } from '../../../support/peers/virtual-fleet.ts';

const SEEDS = randomSeeds(120);

async function run(seed: number): Promise<void> {
  const random = seededRandom(seed);
  const fleet = new VirtualFleet({
    seed,
    loss: [0, 0.05, 0.3][random.below(3)] ?? 0,
    duplication: 0.05,
    latencyMs: [1, 20, 80][random.below(3)] ?? 1,
    maxPayload: [120, 1_300][random.below(2)] ?? 1_300,
    maxExchange: [600, 65_536][random.below(2)] ?? 65_536,
    forgetAfterMs: [15_000, 600_000][random.below(2)] ?? 600_000,
  });
  fleet.requestLoss = [0, 0.05][random.below(2)] ?? 0;
  const instances = fleet.machines(2 + random.below(14));
  // All lists contain the first instance, so all instances can find each other.
  const lists = instances.map(() =>
    [instances[0], ...instances.filter(() => random.next() < 0.3)].map(
      (instance) => instance?.address ?? '',
    ),
  );
  const start = (instance: VirtualInstance): void =>
    void instance.start(lists[instances.indexOf(instance)] ?? []);
  for (const instance of instances) if (random.next() < 0.7) start(instance);

  const disturb = (event: string, instance: VirtualInstance): void => {
    if (event === 'stop') instance.stop();
    if (event === 'crash') instance.crash();
    if (event === 'off') instance.powerOff();
    if (event === 'pause') instance.pause(500 + random.below(80_000));
    if (event === 'heal') fleet.heal();
    if (event === 'cut') {
      fleet.partition(
        instances.filter((_, at) => at % 2 === 0),
        instances.filter((_, at) => at % 2 === 1),
      );
    }
  };
  const log: string[] = [];
  for (let i = 0; i < 12; i++) {
    await fleet.run(random.below(15_000));
    const instance = instances[random.below(instances.length)];
    if (instance === undefined) continue;
    const event = pick(instance, random.below(7));
    log.push(`${fleet.agenda.now} ${event} ${instance.address}`);
    if (event === 'start') start(instance);
    else disturb(event, instance);
  }
  fleet.heal();
  // The first instance, a seed of all others, must run. Otherwise, some might not find each other.
  const [first] = instances;
  if (first !== undefined && first.swim === undefined) start(first);
  fleet.loss = Math.min(fleet.loss, 0.05);
  // Until the longest pause is over, and all unreachable instances are dead.
  await fleet.run(80_000);
  try {
    await fleet.until('all running instances agree', () => fleet.agrees(), 40_000);
    for (const instance of instances) assert.equal(instance.malformed, 0);
  } catch (error) {
    const reason = reasonOf(error);
    assert.fail(`SLUICE_SEED=${seed}: ${reason}\n${log.join('\n')}`);
  }
}

function pick(instance: VirtualInstance, chance: number): string {
  if (chance === 5) return 'cut';
  if (chance === 6) return 'heal';
  if (instance.swim === undefined) return 'start';
  return ['stop', 'crash', 'off', 'pause', 'pause'][chance] ?? 'pause';
}

it(`${SEEDS.length} random runs with stops, crashes, pauses, partitions and loss`, async () => {
  for (const seed of SEEDS) await run(seed);
});

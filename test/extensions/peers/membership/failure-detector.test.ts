/** An instance warns if a firewall blocks UDP, but not if the network is only lossy or slow. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { FleetOptions } from '../../../support/peers/virtual-fleet.ts';
import { addressOf, VirtualFleet } from '../../../support/peers/virtual-fleet.ts';

/** Starts a fleet. `warned` gets the address of an instance for each of its warnings about UDP. */
async function startFleet(count: number, network: Omit<FleetOptions, 'seed'> = {}) {
  const warned: string[] = [];
  const fleet = new VirtualFleet({
    ...network,
    seed: 1,
    logger: (address) => ({
      ...silentLogger,
      warn: (...line: unknown[]) => {
        if (JSON.stringify(line).includes('UDP')) warned.push(address);
      },
    }),
  });
  return { fleet, warned, instances: await fleet.start(count) };
}

it('warns once of blocked UDP, also while requests arrive over TCP', async () => {
  const { fleet, warned, instances } = await startFleet(3, { loss: 1 });
  for (let ms = 0; ms < 40_000; ms += 200) {
    for (const { swim } of instances) {
      for (const { address } of instances) void swim?.verify(address);
    }
    await fleet.run(200);
  }
  assert.deepEqual(warned.sort(), [0, 1, 2].map(addressOf));
});

it('warns on an instance that can receive datagrams, but not send them', async () => {
  const { fleet, warned } = await startFleet(3);
  fleet.drops = (from) => from === addressOf(0);
  await fleet.run(20_000);
  assert.deepEqual(warned, [addressOf(0)]);
});

for (const [name, network] of [
  ['30% of the packets are lost', { loss: 0.3 }],
  ['all acks are late', { latencyMs: 1_100 }],
] as const) {
  it(`does not blame UDP if ${name}`, async () => {
    const { fleet, warned } = await startFleet(2, network);
    await fleet.run(600_000);
    assert.deepEqual(warned, []);
  });
}

it('does not blame UDP for a network partition', async () => {
  const { fleet, warned, instances } = await startFleet(3);
  fleet.partition(instances.slice(0, 1), instances.slice(1));
  await fleet.run(60_000);
  fleet.heal();
  await fleet.run(60_000);
  assert.deepEqual(warned, []);
});

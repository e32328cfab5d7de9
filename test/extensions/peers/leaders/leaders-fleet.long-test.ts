/**
 * Fleets of 16 real instances with leaders. Each fleet uses both strategies, because starting the
 * processes takes most of the time.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PARTITIONS } from '../../../../src/extensions/peers/leaders/wire/messages.ts';
import { request } from '../../../support/clients/http.ts';
import { metric } from '../../../support/instances/metrics.ts';
import type { PeerFleet, PeerInstance } from '../../../support/instances/peer-fleet.ts';
import { peersOf, startPeerFleet } from '../../../support/instances/peer-fleet.ts';
import { startEtcd } from '../../../support/servers/etcd.ts';
import { eventually } from '../../../support/time/eventually.ts';

const SHARINGS = ['random-leaders', 'leader'] as const;
const SMALL = 4;
const LARGE = 16;
const QUOTA = 2;
/** All instances share the cores of one machine, and need much of them while they start. */
const PATIENCE_MS = 120_000;

/** A key under the limit with this strategy. */
interface Client {
  readonly sharing: string;
  readonly key: string;
}

function clientsNamed(name: string, count: number): readonly Client[] {
  return SHARINGS.flatMap((sharing) =>
    Array.from({ length: count }, (_, i) => ({ sharing, key: `${name}-${i}` })),
  );
}

/** Starts all instances at once. Each strategy has a route and a limit with its name. */
function startFleet(instances: number, etcdEndpoint: string): Promise<PeerFleet> {
  const limit = { key: 'header:x-api-key', rate: `${QUOTA}/1d`, onFailure: 'deny' };
  return startPeerFleet({
    sharing: 'leader',
    limit,
    upstream: 'http://unused.test',
    instances,
    readyWithin: PATIENCE_MS,
    peers: { timeout: '5s' },
    more: {
      etcd: { endpoints: [etcdEndpoint], keyPrefix: 'shop' },
      upstreams: undefined,
      routes: SHARINGS.map((name) => ({
        match: { path: `/${name}` },
        respond: { status: 200 },
        limits: [name],
      })),
      limits: Object.fromEntries(SHARINGS.map((sharing) => [sharing, { ...limit, sharing }])),
    },
  });
}

async function statusOf({ gateway }: PeerInstance, { sharing, key }: Client): Promise<number> {
  const headers = { 'x-api-key': key };
  return (await request({ port: gateway.port, path: `/${sharing}`, headers })).status;
}

function statusesOf(instance: PeerInstance, clients: readonly Client[]): Promise<number[]> {
  return Promise.all(clients.map((client) => statusOf(instance, client)));
}

/** Returns how many partitions each instance leads by its own metric, if it leads any. */
async function partitionsByAddress({ instances }: PeerFleet, sharing: string) {
  const pattern = new RegExp(`^sluice_leader_partitions\\{sharing="${sharing}"\\}`);
  const led = new Map<string, number>();
  for (const { gateway, peerAddress } of instances) {
    const partitions = await metric(gateway.adminUrl, pattern);
    if (partitions > 0) led.set(peerAddress, partitions);
  }
  return led;
}

/** Waits until the metrics add up to 64, and every instance names exactly these leaders. */
async function untilEachPartitionHasOneLeader(fleet: PeerFleet): Promise<void> {
  await fleet.together();
  for (const sharing of SHARINGS) {
    const check = async (): Promise<true> => {
      const led = await partitionsByAddress(fleet, sharing);
      assert.equal(
        led.values().reduce((sum, partitions) => sum + partitions, 0),
        PARTITIONS,
      );
      assert.ok(led.size > SMALL, `only ${led.size} instances lead`);

      for (const { leaders } of await Promise.all(fleet.instances.map(peersOf))) {
        const named = leaders.filter((leader) => leader.sharing === sharing);
        assert.deepEqual(new Map(named.map((each) => [each.address, each.partitions])), led);
      }
      return true;
    };
    await eventually(`one leader with ${sharing}`, check, { within: PATIENCE_MS, every: 500 });
  }
}

/** Waits until the instance has denied each client. Fails if it allows a request. */
async function assertThrottled(instance: PeerInstance, clients: readonly Client[]): Promise<void> {
  const allowed: Client[] = [];
  const areAllDecided = async (): Promise<boolean> => {
    const statuses = await statusesOf(instance, clients);
    allowed.push(...clients.filter((_, i) => statuses[i] === 200));
    // While a partition moves, `onFailure: deny` answers with 503.
    return statuses.every((status) => status === 429);
  };
  await eventually('all keys are throttled', areAllDecided, { within: PATIENCE_MS, every: 200 });
  assert.deepEqual(allowed, []);
}

describe('16 instances with leaders', { concurrency: false }, () => {
  it('that start together have one leader for each partition, and keep the limit', async () => {
    await using etcd = await startEtcd();
    await using fleet = await startFleet(LARGE, etcd.endpoint);
    await untilEachPartitionHasOneLeader(fleet);

    for (const client of clientsNamed('client', 32)) {
      const statuses = await Promise.all(fleet.instances.map((each) => statusOf(each, client)));
      const allowed = statuses.filter((status) => status === 200);
      assert.equal(allowed.length, QUOTA, `${client.sharing}: ${statuses}`);
    }
  });

  it('never allow keys without quota while they grow from 4', async () => {
    await using etcd = await startEtcd();
    await using fleet = await startFleet(SMALL, etcd.endpoint);
    await fleet.together();

    // Instances cache denials, so only clients that they have not seen reach the leaders.
    const during = clientsNamed('during', 32);
    const after = clientsNamed('after', 32);
    const [first] = fleet.instances;
    assert.ok(first);
    for (const client of [...during, ...after]) {
      await eventually('the quota is used up', async () => (await statusOf(first, client)) === 429);
    }

    const joining = Array.from({ length: LARGE - SMALL }, async () => {
      await assertThrottled(await fleet.add(), during);
    });
    // All processes must belong to the fleet before a failure disposes of it.
    await Promise.allSettled(joining);
    await Promise.all(joining);

    await untilEachPartitionHasOneLeader(fleet);
    for (const instance of fleet.instances) await assertThrottled(instance, after);
  });
});

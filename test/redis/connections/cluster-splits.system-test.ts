/** A connection finds the working side of a split cluster, and stays there. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { describe, it } from 'node:test';
import type { Redis } from '../../support/servers/redis.ts';
import { addSlots } from '../../support/servers/redis.ts';
import { startClusterNode, startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRelay } from '../../support/stand-ins/relay.ts';
import { eventually } from '../../support/time/eventually.ts';
import {
  addressOfNode,
  connectTo,
  idOf,
  KEY,
  nameOf,
  SLOT,
  slotMapsSentBy,
} from './cluster-client.ts';

/** Each of three primaries has the slot of one of these keys, in this order. */
const KEYS = [KEY, 'c', 'a'] as const;

type Client = Awaited<ReturnType<typeof connectTo>>;

/** Resolves once all primaries are connected, so that no refresh needs the configured node. */
async function connectToAll(seed: { port: number }): Promise<Client> {
  const client = await connectTo(addressOfNode(seed));
  await client.serves(...KEYS);
  return client;
}

/** Starts three primaries. The relay stands for a DNS name, which leads to the third one. */
async function startBehindName(replicas = 0) {
  const cluster = await startRedisCluster({ replicas, nodeTimeoutMs: 2_000 });
  const [first, second, third] = cluster.nodes;
  assert.ok(first && second && third);
  const name = await startRelay(third.port);
  const stop = async () => {
    await name[Symbol.asyncDispose]();
    await cluster.stop();
  };
  return { ...cluster, first, second, third, name, [Symbol.asyncDispose]: stop };
}

/** Kills two primaries, and promotes replicas that the third primary no longer hears. */
async function takeOver(nodes: readonly Redis[], shards: number): Promise<void> {
  const [first, second, third, ...replicas] = nodes;
  assert.ok(first && second && third);
  await Promise.all([first.kill9(), second.kill9()]);
  for (const replica of replicas) await third.cli('CLUSTER', 'FORGET', await idOf(replica));
  for (const replica of replicas.slice(0, shards)) {
    await replica.cli('CLUSTER', 'FAILOVER', 'TAKEOVER');
  }
  await untilState('fail', third);
  for (const replica of replicas.slice(0, shards)) await untilState('ok', replica);
}

function untilState(state: 'ok' | 'fail', node: Redis): Promise<unknown> {
  return eventually(`the state is ${state}`, async () =>
    (await node.cli('CLUSTER', 'INFO')).includes(`cluster_state:${state}`),
  );
}

/** Asserts that the first shard keeps its node while `sources` send several more slot maps. */
async function assertStays(client: Client, node: Redis, ...sources: Redis[]): Promise<void> {
  const seen = new Set<string | undefined>();
  const before = await slotMapsSentBy(...sources);
  await client.refreshUntil('it has asked again', async () => {
    await client.serves(...KEYS);
    seen.add(client.connection.nodeOf(SLOT));
    return (await slotMapsSentBy(...sources)) >= before + 4;
  });
  assert.deepEqual([...seen], [nameOf(node)]);
}

/** Returns the positions of these ports in a node's slot map. An omitted port has -1. */
async function positionsInMap(node: Redis, ...listed: { port: number }[]): Promise<number[]> {
  const lines = (await node.cli('CLUSTER', 'SLOTS')).split('\n');
  return listed.map(({ port }) => lines.indexOf(`${port}`));
}

/** Waits until a primary lists these replicas, which it does only after they have received data. */
async function untilListed(primary: Redis, ...replicas: { port: number }[]): Promise<void> {
  await primary.cli('SET', KEY, '0');
  await eventually(
    'the replicas are listed',
    async () => !(await positionsInMap(primary, ...replicas)).includes(-1),
  );
}

describe('a split cluster', { concurrency: 3 }, () => {
  it('finds a replica that takes over after the slot map has omitted it', async () => {
    await using cluster = await startRedisCluster({
      primaries: 1,
      replicas: 2,
      nodeTimeoutMs: 60_000,
    });
    const [primary, one, other] = cluster.nodes;
    assert.ok(primary && one && other);
    await untilListed(primary, one, other);
    // The last replica of the map survives, so it is not enough to remember only the first one.
    const [ofOne = 0, ofOther = 0] = await positionsInMap(primary, one, other);
    const [lost, successor] = ofOne < ofOther ? [one, other] : [other, one];
    using client = await connectToAll(primary);

    await lost.kill9();
    for (const id of (await primary.cli('CLUSTER', 'NODES')).match(/^\w+(?= \S+ slave)/gm) ?? []) {
      await primary.cli('CLUSTER', 'FORGET', id);
    }
    assert.deepEqual(await positionsInMap(primary, one, other), [-1, -1]);
    const mapsBefore = await slotMapsSentBy(primary);
    await client.refreshUntil('it has read the map without replicas', async () => {
      // A working cluster is asked for its map only after many calls.
      await client.serves(...Array(60).fill(KEY));
      return (await slotMapsSentBy(primary)) >= mapsBefore + 2;
    });
    await primary.kill9();
    await successor.cli('CLUSTER', 'FAILOVER', 'TAKEOVER');

    await client.refreshUntil('all keys are served', () => client.serves(...KEYS));
    assert.equal(client.connection.nodeOf(SLOT), nameOf(successor));
  });

  it('finds the replicas that have taken over, although an old primary survives', async () => {
    await using cluster = await startBehindName(1);
    // A slot map lists only replicas that have received data.
    await Promise.all(KEYS.map((key) => cluster.first.cli('-c', 'SET', key, '0')));
    await eventually('a replica is listed', async () => {
      const lines = (await cluster.third.cli('CLUSTER', 'SLOTS')).split('\n');
      return cluster.nodes.slice(3).every(({ port }) => lines.includes(`${port}`));
    });
    using client = await connectToAll(cluster.name);
    const replica = cluster.nodes[3];
    assert.ok(replica);

    await takeOver(cluster.nodes, 3);
    cluster.name.switchTo(replica.port);

    await client.refreshUntil('all shards serve', () => client.serves(...KEYS));
  });

  it('ignores the old map of a surviving primary that keeps its slots', async () => {
    await using cluster = await startBehindName(1);
    using client = await connectToAll(cluster.name);
    const replicas = cluster.nodes.slice(3);
    const [replica] = replicas;
    assert.ok(replica);

    await takeOver(cluster.nodes, 2);
    cluster.name.switchTo(replica.port);
    await client.refreshUntil('two shards serve', async () => {
      await client.serves(KEYS[2]);
      return client.serves(KEYS[0], KEYS[1]);
    });

    cluster.name.switchTo(cluster.third.port);
    await assertStays(client, replica, cluster.third);
  });

  for (const dead of [1, 2, 3]) {
    it(`finds a rebuilt cluster behind the name after ${dead} of 3 nodes died`, async () => {
      await using old = await startBehindName();
      await using rebuilt = await startClusterNode();
      using client = await connectToAll(old.name);

      await Promise.all(old.nodes.slice(0, dead).map((node) => node.kill9()));
      old.name.switchTo(rebuilt.port);

      await client.refreshUntil('all keys are served', () => client.serves(...KEYS));
      assert.deepEqual([...client.connection.nodes().keys()], [nameOf(rebuilt)]);
    });
  }

  it('finds a cluster that was rebuilt at the configured address of a lost primary', async () => {
    await using old = await startBehindName();
    const { first } = old;
    using client = await connectToAll(first);
    await first.kill9();
    rmSync(`${first.dir}/nodes.conf`);
    await first.restart();
    await client.refreshUntil('the old primary has no address', async () => {
      await client.serves(...KEYS);
      return /no address/.test(client.connection.nodes().get(nameOf(first))?.text ?? '');
    });

    await addSlots(first, 0, 16_383);

    await client.refreshUntil('all keys are served', () => client.serves(...KEYS));
  });

  it('stays if the name leads to a cluster in which no more slots work', async () => {
    await using ours = await startRedisCluster({ replicas: 0, nodeTimeoutMs: 60_000 });
    await using other = await startRedisCluster({ replicas: 0, nodeTimeoutMs: 60_000 });
    const [first, second] = ours.nodes;
    const [, otherSecond, otherThird] = other.nodes;
    assert.ok(first && second && otherSecond && otherThird);
    await using name = await startRelay(first.port);
    using client = await connectToAll(name);

    await Promise.all([second.kill9(), otherThird.kill9()]);
    name.switchTo(otherSecond.port);

    await assertStays(client, first, otherSecond);
  });

  it('does not join another cluster that has taken the address of a replica', async () => {
    await using cluster = await startRedisCluster({ primaries: 2, nodeTimeoutMs: 60_000 });
    await using stranger = await startClusterNode();
    const [first, second, replica] = cluster.nodes;
    assert.ok(first && second && replica);
    await using address = await startRelay(stranger.port);
    await replica.cli('CONFIG', 'SET', 'cluster-announce-port', `${address.port}`);
    await untilListed(first, address);
    using client = await connectToAll(first);

    await second.kill9();

    await assertStays(client, first, stranger);
  });

  it('waits for its own cluster if only another one replies, and logs that once', async () => {
    await using cluster = await startRedisCluster({ primaries: 1, nodeTimeoutMs: 60_000 });
    await using stranger = await startClusterNode();
    const [primary, replica] = cluster.nodes;
    assert.ok(primary && replica);
    await using address = await startRelay(stranger.port);
    await replica.cli('CONFIG', 'SET', 'cluster-announce-port', `${address.port}`);
    await untilListed(primary, address);
    using client = await connectToAll(primary);

    await primary.kill9();
    await assertStays(client, primary, stranger);

    assert.equal(await stranger.cli('DBSIZE'), '0');
    const warnings = client.warnings.filter((warning) => warning.includes('rebuilt'));
    assert.deepEqual(
      warnings.map((warning) => JSON.parse(warning).node),
      [nameOf(address)],
    );

    await primary.restart();
    await client.refreshUntil('all keys are served', () => client.serves(...KEYS));
    assert.equal(client.connection.nodeOf(SLOT), nameOf(primary));
  });

  it('finds a rebuilt cluster that announces the same name as a surviving node', async () => {
    await using old = await startBehindName();
    await using rebuilt = await startClusterNode();
    for (const node of [old.third, rebuilt]) {
      await node.cli('CONFIG', 'SET', 'cluster-announce-port', `${old.name.port}`);
    }
    using client = await connectToAll(old.name);

    await Promise.all([old.first.kill9(), old.second.kill9()]);
    await untilState('fail', old.third);
    old.name.switchTo(rebuilt.port);

    await client.refreshUntil('all keys are served', () => client.serves(...KEYS));
  });
});

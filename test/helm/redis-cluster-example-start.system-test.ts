/**
 * Tests when `start.sh` of the Redis Cluster example gives a replica the new IP address of its
 * primary, and when it leaves the replica alone.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { freePort } from '../support/machine/free-port.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';
import { RedisPod } from './redis-pod.ts';

const OLD_IP = '127.0.0.22';
/** A prefix of the old address, so that only a comparison of whole addresses finds a difference. */
const NEW_IP = '127.0.0.2';
const UNUSED_IP = '127.0.0.3';
/** A key in slot 0, which the primary serves. */
const KEY = '{06S}';

const SETTINGS = [
  // A node notices failures only after `detectFailures`.
  `cluster-node-timeout ${10 * PATIENCE_MS}`,
  // However slow the test is, a replica may be elected, unless it counts as never synchronized.
  'cluster-replica-validity-factor 1000',
  'repl-diskless-sync-delay 0',
];

interface Cluster {
  readonly primary: RedisPod;
  readonly primaryId: string;
  readonly replica: RedisPod;
  /** The primaries of the other shards, which spread addresses and vote in elections. */
  readonly others: readonly RedisPod[];
}

/** Starts three primaries, and an empty node that `startReplication` turns into a replica. */
async function startCluster(t: TestContext, settings: readonly string[] = []): Promise<Cluster> {
  const startPod = async (): Promise<RedisPod> => {
    const pod = new RedisPod(await freePort(), [...SETTINGS, ...settings]);
    t.after(() => pod[Symbol.asyncDispose]());
    await pod.start(OLD_IP);
    return pod;
  };
  const primary = await startPod();
  const others = [await startPod(), await startPod()];
  const replica = await startPod();

  const pods = [primary, ...others, replica];
  for (const [slot, pod] of [primary, ...others].entries()) {
    await pod.cli('CLUSTER', 'SET-CONFIG-EPOCH', String(slot + 1));
    await pod.cli('CLUSTER', 'ADDSLOTS', String(slot));
  }
  for (const [index, pod] of pods.entries()) {
    for (const other of pods.slice(index + 1)) {
      await pod.cli('CLUSTER', 'MEET', OLD_IP, String(other.port));
    }
  }
  for (const pod of pods) {
    await eventually('the node knows all shards', async () =>
      /cluster_state:ok.*cluster_known_nodes:4\s+cluster_size:3/s.test(
        await pod.cli('CLUSTER', 'INFO'),
      ),
    );
  }
  return { primary, primaryId: await primary.cli('CLUSTER', 'MYID'), replica, others };
}

async function detectFailures(pod: RedisPod): Promise<void> {
  await pod.cli('CONFIG', 'SET', 'cluster-node-timeout', '2000');
}

async function startReplication({ primaryId, replica }: Cluster): Promise<void> {
  await replica.cli('CLUSTER', 'REPLICATE', primaryId);
}

async function waitForSync({ replica }: Cluster): Promise<void> {
  await eventually(
    'the replica is in sync',
    async () => (await replica.replication('master_link_status')) === 'up',
  );
}

/** Waits until the line of the primary in the replica's CLUSTER NODES matches `pattern`. */
async function waitForPrimary({ primaryId, replica }: Cluster, pattern: RegExp): Promise<void> {
  await eventually('the replica has the expected view of its primary', async () => {
    const lines = (await replica.cli('CLUSTER', 'NODES')).split('\n');
    assert.match(lines.find((line) => line.startsWith(primaryId)) ?? '', pattern);
    return true;
  });
}

/** Replicates one key, and moves the primary so that the replica keeps the old IP address. */
async function strandReplica(cluster: Cluster, newIp: string): Promise<void> {
  const { primary, replica } = cluster;
  await primary.cli('SET', KEY, '7');
  await startReplication(cluster);
  await waitForSync(cluster);
  await primary.kill();

  // As after the replacement of all pods, the primary has a wrong address for its replica. The
  // replica can therefore learn the primary's new address only from a third node.
  const file = join(primary.volume, 'nodes.conf');
  const nodes = readFileSync(file, 'utf8');
  writeFileSync(file, nodes.replace(`${OLD_IP}:${replica.port}`, `${UNUSED_IP}:${replica.port}`));
  await primary.start(newIp);
  await detectFailures(replica);

  await waitForPrimary(cluster, new RegExp(` ${newIp}:\\S+ master `));
  assert.equal(await replica.replication('master_host'), OLD_IP);
}

/** Runs the loop once. Returns whether it has sent CLUSTER REPLICATE, even if Redis refused. */
async function loopSendsReplicate(pod: RedisPod): Promise<boolean> {
  await pod.cli('CONFIG', 'RESETSTAT');
  await pod.runLoopOnce();
  return (await pod.cli('INFO', 'commandstats')).includes('cluster|replicate');
}

/** Runs the loop until the replica uses `ip`. On a busy machine, the primary may seem to fail. */
async function repair({ replica }: Cluster, ip: string): Promise<void> {
  await eventually('the replica uses the new address', async () => {
    await replica.runLoopOnce();
    return (await replica.replication('master_host')) === ip;
  });
}

const options = { concurrency: true, skip: withoutSecondLoopback };

describe('start.sh of the Redis Cluster example', options, () => {
  const moves = [
    { name: 'IPv4 address', ip: NEW_IP, settings: [] },
    {
      name: 'IPv6 address despite host names',
      ip: '::1',
      settings: ['cluster-announce-hostname db'],
    },
  ];
  for (const { name, ip, settings } of moves) {
    it(`gives a replica its primary's new ${name}, and then leaves it alone`, async (t) => {
      const cluster = await startCluster(t, settings);
      await strandReplica(cluster, ip);

      await repair(cluster, ip);
      await waitForSync(cluster);
      assert.equal(await loopSendsReplicate(cluster.replica), false);
    });
  }

  it('leaves alone an empty node, a primary, and a replica in its first sync', async (t) => {
    const cluster = await startCluster(t);
    const { primary, replica } = cluster;
    assert.equal(await loopSendsReplicate(replica), false);

    await primary.cli('CONFIG', 'SET', 'repl-diskless-sync-delay', '3600');
    await startReplication(cluster);
    await eventually('the replica waits for the data', async () =>
      (await primary.replication('slave0'))?.includes('state=wait_bgsave'),
    );
    assert.equal(await loopSendsReplicate(replica), false);
    assert.equal(await loopSendsReplicate(primary), false);
  });

  it('leaves a replica alone while its primary is down or has no address', async (t) => {
    const cluster = await startCluster(t);
    const { primary, replica } = cluster;
    await strandReplica(cluster, NEW_IP);

    await primary.kill();
    await waitForPrimary(cluster, / master,fail/);
    assert.equal(await loopSendsReplicate(replica), false);

    // Redis forgets the address of a node if another node responds there.
    await using stranger = new RedisPod(primary.port, []);
    await stranger.start(NEW_IP);
    await waitForPrimary(cluster, / :0@0\S* \S*noaddr/);
    assert.equal(await loopSendsReplicate(replica), false);
  });

  it('lets a replica take over with its data if the primary dies after the repair', async (t) => {
    const cluster = await startCluster(t);
    const { primary, primaryId, replica, others } = cluster;
    await strandReplica(cluster, NEW_IP);

    // With a wrong password, the replica cannot synchronize again before the primary dies.
    await replica.cli('CONFIG', 'SET', 'masterauth', 'wrong');
    const offset = await replica.replication('slave_repl_offset');
    await repair(cluster, NEW_IP);
    assert.equal(await replica.replication('slave_repl_offset'), offset);

    await primary.kill();
    for (const other of others) await detectFailures(other);
    await eventually(
      'the replica is elected',
      async () => (await replica.replication('role')) === 'master',
    );
    assert.equal(await eventually('it serves the key', () => replica.cli('GET', KEY)), '7');

    // A failover can also end after the loop has read the addresses, and before it acts.
    await assert.rejects(replica.cli('CLUSTER', 'REPLICATE', primaryId), /must be empty/);
  });
});

/** Does what an operator would do to form a Redis Cluster, or to repair it after faults. */
import assert from 'node:assert/strict';
import { SLOTS } from '../../../src/redis/connections/hash-slot.ts';
import type { NodeRole } from './schedule.ts';
import { CLUSTER_NODES, PRIMARIES } from './schedule.ts';
import type { Server } from './server.ts';
import { REDIS_PORT } from './server.ts';
import { areInSync } from './store.ts';
import { addressOfHost } from './world.ts';

/** A line of CLUSTER NODES. */
interface NodeLine {
  readonly id: string;
  readonly address: string;
  readonly isMyself: boolean;
  /** The ID of the node that this node replicates, or `-`. */
  readonly primaryId: string;
  /** Ranges such as `0-5460`, and slots in migration such as `[77->-ID]` and `[77-<-ID]`. */
  readonly slots: readonly string[];
}

/** What a server reports about itself, together with its view of all nodes. */
interface Node extends NodeLine {
  readonly server: Server;
  readonly view: readonly NodeLine[];
}

/**
 * Takes the next step of a repair. Returns the roles of the servers if the cluster is healthy, and
 * otherwise rejects with the reason.
 */
export async function repairCluster(servers: readonly Server[]): Promise<Map<NodeRole, Server>> {
  const nodes = await Promise.all(servers.map(readNode));
  const knowEachOther = await Promise.all(nodes.map((node) => repairMembership(node, nodes)));
  assert.ok(!knowEachOther.includes(false), 'the nodes do not know each other');

  const primaries = nodes.filter(({ slots }) => slots.length > 0);
  assert.ok(primaries.length === PRIMARIES.length, `${primaries.length} nodes claim slots`);
  primaries.sort((a, b) => startOfLargestRange(a) - startOfLargestRange(b));
  const replicas = await assignReplicas(primaries, nodes);
  assert.ok(replicas.length === primaries.length, 'a primary has no replica');
  assert.ok(await areInSync(replicas), 'a replica is not in sync');

  await finishMigrations(primaries, nodes);
  assert.ok(await agreeOnAllSlots(nodes), 'the nodes disagree about the slots');

  const ordered = [...primaries.map(({ server }) => server), ...replicas];
  return new Map(
    CLUSTER_NODES.map((role, index) => {
      const server = ordered[index];
      assert.ok(server);
      return [role, server];
    }),
  );
}

/** Moves a slot with its keys. A failure leaves the slot in migration. */
export async function moveSlot(slot: number, from: Server, to: Server): Promise<void> {
  const fromId = await from.text('CLUSTER', 'MYID');
  const toId = await to.text('CLUSTER', 'MYID');

  // This fails if an earlier attempt has already assigned the slot to its new owner.
  await to.attempt('CLUSTER', 'SETSLOT', slot, 'IMPORTING', fromId);
  await from.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', toId);
  for (const key of await from.list('CLUSTER', 'GETKEYSINSLOT', slot, 1_000)) {
    await from.call('MIGRATE', addressOfHost(to.host), REDIS_PORT, key, 0, 1_000, 'REPLACE');
  }
  await to.call('CLUSTER', 'SETSLOT', slot, 'NODE', toId);
  await from.call('CLUSTER', 'SETSLOT', slot, 'NODE', toId);
}

async function readNode(server: Server): Promise<Node> {
  const lines = (await server.text('CLUSTER', 'NODES')).trim().split('\n');
  const view = lines.map((line): NodeLine => {
    const [id = '', endpoint = '', flags = '', primaryId = '', , , , , ...slots] = line.split(' ');
    const address = endpoint.replace(/:.*/, '');
    return { id, address, isMyself: flags.includes('myself'), primaryId, slots };
  });

  const myself = view.find(({ isMyself }) => isMyself);
  assert.ok(myself);
  return { ...myself, server, view };
}

/**
 * Introduces a node to the others, and removes the identities of servers that have lost their disk.
 * Returns true if nothing was left to do.
 */
async function repairMembership(node: Node, nodes: readonly Node[]): Promise<boolean> {
  const { server, view } = node;
  const isKnown = (other: Node): boolean =>
    view.some(({ id, address }) => id === other.id && address === other.server.host.address);
  const strangers = nodes.filter((other) => other !== node && !isKnown(other));
  for (const stranger of strangers) {
    await server.call('CLUSTER', 'MEET', addressOfHost(stranger.server.host), REDIS_PORT);
  }

  const lostNodes = view.filter((line) => !nodes.some(({ id }) => id === line.id));
  for (const lost of lostNodes) {
    if (lost.slots.length === 0) await server.attempt('CLUSTER', 'FORGET', lost.id);
    else if (lost.id === node.primaryId) await server.call('CLUSTER', 'FAILOVER', 'TAKEOVER');
  }
  return strangers.length === 0 && lostNodes.length === 0;
}

/** Returns the existing replicas in the order of their primaries, and assigns the missing ones. */
async function assignReplicas(
  primaries: readonly Node[],
  nodes: readonly Node[],
): Promise<Server[]> {
  const replicaOf = (primary: Node) => nodes.find(({ primaryId }) => primaryId === primary.id);
  const replicas = primaries.flatMap((primary) => replicaOf(primary) ?? []);
  const spares = nodes.filter((node) => !primaries.includes(node) && !replicas.includes(node));

  for (const primary of primaries) {
    const replica = replicaOf(primary) ?? spares.pop();
    assert.ok(replica);

    // After a move, a replica may still be connecting to the old address of its primary.
    const [, source] = await replica.server.list('ROLE');
    if (source !== primary.server.host.address) {
      await replica.server.call('CLUSTER', 'REPLICATE', primary.id);
    }
  }
  return replicas.map(({ server }) => server);
}

/** Completes the migrations that a fault has interrupted, or cancels those that have not begun. */
async function finishMigrations(primaries: readonly Node[], nodes: readonly Node[]): Promise<void> {
  for (const { server, slots } of primaries) {
    for (const [, slot, targetId] of slots.join(' ').matchAll(/\[(\d+)->-(\w+)\]/g)) {
      // The target may have become a replica in the meantime.
      const target = nodes.find(({ id }) => id === targetId);
      const owner = primaries.find(({ id }) => id === targetId || id === target?.primaryId);
      assert.ok(owner, `the target of slot ${slot} no longer exists`);
      await moveSlot(Number(slot), server, owner.server);
    }
  }
  for (const { server, slots } of primaries) {
    for (const [, slot] of slots.join(' ').matchAll(/\[(\d+)-<-/g)) {
      await server.call('CLUSTER', 'SETSLOT', Number(slot), 'STABLE');
    }
  }
}

async function agreeOnAllSlots(nodes: readonly Node[]): Promise<boolean> {
  const summaries = nodes.map(({ view }) => {
    const lines = view.map(({ id, primaryId, slots }) => `${id} ${primaryId} ${slots.join(' ')}`);
    return lines.sort().join('\n');
  });
  const infos = await Promise.all(nodes.map(({ server }) => server.text('CLUSTER', 'INFO')));
  const isHealthy = (info: string): boolean =>
    info.includes('cluster_state:ok') && info.includes(`cluster_slots_ok:${SLOTS}`);

  return new Set(summaries).size === 1 && infos.every(isHealthy);
}

/** Orders the shards in a way that a failover or the move of a few slots does not change. */
function startOfLargestRange({ slots }: Node): number {
  const ranges = slots
    .filter((range) => !range.startsWith('['))
    .map((range) => {
      const [first = 0, last = first] = range.split('-').map(Number);
      return { first, size: last - first };
    });
  return ranges.sort((a, b) => b.size - a.size)[0]?.first ?? SLOTS;
}

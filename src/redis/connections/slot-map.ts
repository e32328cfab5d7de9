/**
 * A cheap way to follow a Redis Cluster whose slots have not moved. A refresh by ioredis opens a
 * new connection and rebuilds its tables of all slots, which a large fleet would do more than a
 * thousand times per second while a node is down.
 */
import type { Cluster, Redis } from 'ioredis';
import type { ServerAccess } from './ioredis-client.ts';

/** A node as the connection pool of ioredis describes it. */
interface PoolNode {
  readonly host: string;
  readonly port: number;
  readonly readOnly: boolean;
}

/**
 * Reads the slot map over an open connection. Resolves with the nodes of the cluster if the map
 * equals that of the client, and otherwise with undefined.
 * @throws the error of the connection
 */
export async function nodesIfUnchanged(
  cluster: Cluster,
  connection: Redis,
): Promise<PoolNode[] | undefined> {
  const ranges = await connection.cluster('SLOTS');
  const nodes: PoolNode[] = [];

  for (const [first, last, ...servers] of ranges) {
    // The primary comes first, and ioredis uses one list for all slots of a range.
    const known = cluster.slots[first];
    if (known?.join() !== servers.map(([host, port]) => `${host}:${port}`).join()) return undefined;
    for (let slot = first; slot <= last; slot++) {
      if (cluster.slots[slot] !== known) return undefined;
    }
    nodes.push(...servers.map(([host, port], index) => ({ host, port, readOnly: index > 0 })));
  }
  return nodes.length > 0 ? nodes : undefined;
}

/** Replaces the credentials that the client gives to the nodes that it adds from now on. */
export function setAccessOfNewNodes(cluster: Cluster, access: ServerAccess): void {
  // The private pool has its own copy of the options.
  Object.assign(Reflect.get(cluster, 'connectionPool').redisOptions, access);
}

/** Adds lost nodes to the client again. This is the last step of a refresh by ioredis. */
export function resetNodes(cluster: Cluster, nodes: readonly PoolNode[]): void {
  // The pool is private, and no public method reconnects to a node without a refresh.
  Reflect.get(cluster, 'connectionPool').reset(nodes);
}

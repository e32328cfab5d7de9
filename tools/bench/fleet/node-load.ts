/** Measures the load of a node of Redis, by its own statistics. */
import type { Redis } from '../../../test/support/servers/redis.ts';

/** The load of one node during one phase. */
export interface NodeLoad {
  /** User and system CPU time, in percent of one core. */
  readonly cpuPercent: number;
  /** Calls of scripts, and requests for the slot map. Commands inside scripts do not count. */
  readonly callsPerSecond: number;
  readonly newConnectionsPerSecond: number;
  /** The open connections at the end of the phase. */
  readonly connections: number;
  /** The connections that `maxclients` has turned away. */
  readonly rejectedConnections: number;
  /** `used_memory` at the end of the phase, which includes the buffers of connections. */
  readonly memoryBytes: number;
}

/** Redis 6.2 does not count subcommands separately. */
const CLIENT_CALLS = /^cmdstat_(?:eval|evalsha|cluster|cluster\|slots):calls=(\d+)/gm;
/** Reading the statistics takes a connection, which is not part of the load. */
const OWN_CONNECTIONS = 1;

/** Starts to measure. Returns a function that reads the load since, unless the node restarts. */
export async function watchLoad(node: Redis): Promise<() => Promise<NodeLoad>> {
  const before = await node.cli('INFO', 'everything');
  const startedAt = performance.now();

  return async () => {
    const after = await node.cli('INFO', 'everything');
    const seconds = (performance.now() - startedAt) / 1_000;
    const growthOf = (name: string): number => numberIn(after, name) - numberIn(before, name);

    return {
      cpuPercent: (100 * (growthOf('used_cpu_sys') + growthOf('used_cpu_user'))) / seconds,
      callsPerSecond: (callsIn(after) - callsIn(before)) / seconds,
      newConnectionsPerSecond: (growthOf('total_connections_received') - OWN_CONNECTIONS) / seconds,
      connections: numberIn(after, 'connected_clients') - OWN_CONNECTIONS,
      rejectedConnections: growthOf('rejected_connections'),
      memoryBytes: numberIn(after, 'used_memory'),
    };
  };
}

function numberIn(info: string, name: string): number {
  const match = new RegExp(`^${name}:([\\d.]+)`, 'm').exec(info);
  if (match === null) throw new Error(`the INFO of Redis has no ${name}`);
  return Number(match[1]);
}

function callsIn(info: string): number {
  return info.matchAll(CLIENT_CALLS).reduce((calls, match) => calls + Number(match[1]), 0);
}

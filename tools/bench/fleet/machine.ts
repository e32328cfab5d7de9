/** Describes the machine, and finds out whether it can carry a fleet. Needs Linux. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { availableParallelism, cpus, totalmem } from 'node:os';
import { REDIS_SERVER } from '../../../test/support/servers/redis.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';

/** Leaves room for connections that are being replaced, and for short ones to read the slot map. */
const CONNECTION_HEADROOM = 1.5;
/** The files and connections that a process needs for itself. */
const OWN_FILES = 200;

/** Returns the processor, the memory and the versions, for the caption of the results. */
export function describeMachine(): string {
  const processor = `${availableParallelism()} × ${cpus()[0]?.model ?? 'unknown CPU'}`;
  const memory = `${Math.round(totalmem() / 1024 ** 3)} GiB`;
  const banner = execFileSync(requireServer(REDIS_SERVER), ['--version'], { encoding: 'utf8' });
  const redis = banner.replace(/ server v=(\S+).*/s, ' $1');
  return `${processor}, ${memory}, ${redis}, Node.js ${process.versions.node}`;
}

/** Returns the `maxclients` that each node needs for a fleet. */
export function maxClientsFor(instances: number): number {
  return Math.ceil(instances * CONNECTION_HEADROOM) + OWN_FILES;
}

/**
 * Returns which limit of the operating system a fleet exceeds and how to raise it, or `undefined`.
 * Each node has its own port, so each can get a connection from every ephemeral port.
 */
export function findObstacle(
  instances: number,
  drivers: number,
  nodes: number,
): string | undefined {
  const clients = maxClientsFor(instances);
  const filesOfDriver = maxClientsFor(Math.ceil(instances / drivers) * nodes);
  const files = Math.max(clients + OWN_FILES, filesOfDriver);
  // Node.js raises its soft limit to the hard limit, and its children inherit that.
  const limits = readFileSync('/proc/self/limits', 'utf8');
  const maxFiles = Number(/^Max open files +(\d+)/m.exec(limits)?.[1]);
  if (files > maxFiles) return `a process needs ${files} open files (raise ulimit -n)`;

  const range = readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8');
  const [firstPort, lastPort] = range.split('\t');
  if (clients > Number(lastPort) - Number(firstPort)) {
    return `a node needs ${clients} ephemeral ports (widen net.ipv4.ip_local_port_range)`;
  }
  return undefined;
}

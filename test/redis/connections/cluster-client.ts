/** A connection to a real cluster, whose clock stands still unless a test advances it. */
import { createHash } from 'node:crypto';
import { silentLogger } from '../../../src/base/logger.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { Address } from '../../../src/config/config.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { NO_CREDENTIALS } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const source = "return redis.call('INCR', KEYS[1])";
export const COUNT = {
  name: 'count',
  source,
  sha: createHash('sha1').update(source).digest('hex'),
};
/** The first of up to three primaries has the slot of this key. */
export const KEY = 'b';
export const SLOT = hashSlot(KEY);
export const REFRESH_MS = 1_000;

export const nameOf = ({ port }: { port: number }, host = '127.0.0.1') => `${host}:${port}`;
export const addressOfNode = ({ port }: { port: number }, host = '127.0.0.1') => ({ host, port });
export const idOf = (node: Redis) => node.cli('CLUSTER', 'MYID');

/** Starts a connection whose only configured node is `seed`. */
export async function connectTo(seed: Address, tls?: { ca: string; servername?: string }) {
  const clock = new VirtualClock();
  const warnings: string[] = [];
  const warn = (fields: object): void => void warnings.push(JSON.stringify(fields));
  const connection = new RedisClusterConnection({
    nodes: [seed],
    access: { ...NO_CREDENTIALS, tls },
    timeoutMs: PATIENCE_MS,
    clientName: 'slot-map',
    clock,
    logger: { ...silentLogger, warn, error: warn },
  });
  await connection.start();

  /** Increments the key, and returns its count and the nodes to which the call was sent. */
  const count = async (key = KEY) => {
    const route: string[] = [];
    return { count: await connection.run(COUNT, [key], [], (node) => route.push(node)), route };
  };
  const refreshUntil = (what: string, condition: () => boolean | Promise<boolean>) =>
    eventually(
      what,
      () => {
        clock.advance(REFRESH_MS / 4);
        return condition();
      },
      { every: 20 },
    );
  /** Returns whether the calls for all of these keys succeed. */
  const serves = async (...keys: string[]) =>
    (await Promise.allSettled(keys.map(count))).every(({ status }) => status === 'fulfilled');
  const close = () => connection.close();
  return { connection, clock, warnings, count, serves, refreshUntil, [Symbol.dispose]: close };
}

/** Returns how often nodes have sent their slot map. Redis 6.2 counts no subcommands. */
export async function slotMapsSentBy(...nodes: readonly Redis[]): Promise<number> {
  const infos = await Promise.all(nodes.map((node) => node.cli('INFO', 'commandstats')));
  const matches = infos.join('\n').matchAll(/^cmdstat_cluster(?:\|slots)?:calls=(\d+)/gm);
  return matches.reduce((calls, match) => calls + Number(match[1]), 0);
}

/** The Redis Cluster of the demo: three primaries with one replica each, on free ports. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { hashText } from '../../src/request/keys/key-hash.ts';
import type { Redis } from '../../test/support/servers/redis.ts';
import type { RedisCluster } from '../../test/support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../test/support/servers/redis-cluster.ts';
import { installHint, missingServers, requireServer } from '../../test/support/servers/servers.ts';
import { PATIENCE_MS } from '../../test/support/time/patience.ts';
import { messageOf } from './failures.ts';
import { ROUND_SECONDS } from './pace.ts';

/** No replica takes over before this time, so the crash of a primary lasts for a full round. */
export const NODE_TIMEOUT_SECONDS = ROUND_SECONDS;

/** Sluice accepts older versions, but they cannot put the cluster bus on a port that is free. */
const OLDEST_MAJOR_VERSION = 7;
/** A Cluster usually forms in three seconds. */
const START_WITHIN_MS = 30_000;

/** The running Cluster, or why there is none. `detail` is the error, or what the user can do. */
export type DemoRedis =
  | { readonly kind: 'cluster'; readonly cluster: RedisCluster }
  | { readonly kind: 'none'; readonly summary: string; readonly detail: string };

/** Starts the Cluster if this machine can run one. Rejects only when `stop` is aborted. */
export async function startDemoRedis(stop: AbortSignal): Promise<DemoRedis> {
  const missing = missingServers(['redis-server', 'redis-cli']);
  if (missing.length > 0) {
    const summary = `not installed (${missing.join(', ')})`;
    return { kind: 'none', summary, detail: installHint(missing) };
  }

  try {
    const version = await installedVersion();
    if (Number.parseInt(version, 10) < OLDEST_MAJOR_VERSION) {
      const detail = `The Cluster of the demo needs Redis ${OLDEST_MAJOR_VERSION} or newer.`;
      return { kind: 'none', summary: `too old (${version})`, detail };
    }

    const signal = AbortSignal.any([stop, AbortSignal.timeout(START_WITHIN_MS)]);
    const nodeTimeoutMs = NODE_TIMEOUT_SECONDS * 1_000;
    return { kind: 'cluster', cluster: await startRedisCluster({ nodeTimeoutMs, signal }) };
  } catch (error) {
    stop.throwIfAborted();
    return { kind: 'none', summary: 'no Cluster has formed', detail: `Redis: ${messageOf(error)}` };
  }
}

/**
 * Returns the primary that has the counters of an API key, whose hash is their hash tag. Rejects
 * when `stop` is aborted, because Ctrl-C also ends the nodes, and no primary would ever respond.
 */
export async function primaryOfClient(
  cluster: RedisCluster,
  apiKey: string,
  stop: AbortSignal,
): Promise<Redis> {
  stop.throwIfAborted();
  const stopped = once(stop, 'abort').then(() => Promise.reject(stop.reason));
  return Promise.race([cluster.primaryOf(hashText(apiKey)), stopped]);
}

async function installedVersion(): Promise<string> {
  const program = requireServer('redis-server');
  const { stdout } = await promisify(execFile)(program, ['--version'], { timeout: PATIENCE_MS });
  const version = /\bv=(\S+)/.exec(stdout)?.[1];
  if (version === undefined) throw new Error(`${program} --version prints no version`);
  return version;
}

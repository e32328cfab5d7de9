/**
 * A reload applies the credentials in the `redis` and `etcd` blocks, although the rest of these
 * blocks requires a restart. If the address has changed too, the credentials wait with it, so that
 * a server never receives the password of another server.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Config, RedisConfig } from '../config.ts';

type EtcdConfig = NonNullable<Config['etcd']>;

/** Returns the running `redis` and `etcd` blocks, with the loaded credentials that apply now. */
export function withLoadedCredentials(
  { redis, etcd }: Config,
  loaded: Config,
): Pick<Config, 'redis' | 'etcd'> {
  return {
    redis: redis && reloadRedis(redis, loaded.redis),
    etcd: etcd && reloadEtcd(etcd, loaded.etcd),
  };
}

function reloadRedis(running: RedisConfig, loaded: RedisConfig | undefined): RedisConfig {
  if (loaded === undefined) return running;
  if (!isDeepStrictEqual(addressOfRedis(running), addressOfRedis(loaded))) {
    return { ...running, isAddressPending: true };
  }

  const { keyPrefix, timeoutMs, instances } = running;
  return { ...loaded, keyPrefix, timeoutMs, instances };
}

function reloadEtcd(running: EtcdConfig, loaded: EtcdConfig | undefined): EtcdConfig {
  if (loaded === undefined) return running;
  if (!isDeepStrictEqual(addressOfEtcd(running), addressOfEtcd(loaded))) return running;

  return { ...loaded, keyPrefix: running.keyPrefix };
}

/** Returns everything that decides which server receives the credentials. */
export function addressOfRedis({ url, cluster = [], sentinel, tls }: RedisConfig): object {
  const urls = url === undefined ? cluster : [url];
  return {
    isCluster: cluster.length > 0,
    servers: urls.map(({ address, database = 0 }) => ({ address, database })),
    sentinel: sentinel && { name: sentinel.name, nodes: sentinel.nodes },
    tls: tls && { servername: tls.servername, verify: tls.verify },
  };
}

function addressOfEtcd({ endpoints, tls }: EtcdConfig): object {
  return { endpoints, servername: tls?.servername };
}

/** Runs a contestant of the proxy benchmark on a Redis Cluster. */
import { startRedisCluster } from '../../../test/support/servers/redis-cluster.ts';
import type { StartProxy } from '../contestant.ts';

/** Gives a proxy its own Cluster of three primaries without replicas, which stops with it. */
export function onCluster(start: StartProxy): StartProxy {
  return async (setting) => {
    const cluster = await startRedisCluster({ primaries: 3, replicas: 0 });
    try {
      const proxy = await start({
        ...setting,
        clusterPorts: cluster.nodes.map(({ port }) => port),
      });
      return {
        ...proxy,
        redisPids: cluster.nodes.map(({ pid }) => pid),
        async stop() {
          await proxy.stop();
          await cluster.stop();
        },
      };
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  };
}

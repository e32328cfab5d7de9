/** The setup of the README, for the tests that count what a request costs with it. */
import type { RedisCluster } from '../support/servers/redis-cluster.ts';

/** The two limits of the README, with rates that no test reaches. */
const README_LIMITS = {
  'per-key': { key: 'header:x-api-key|ip', rate: '600000/1m' },
  'per-address': { key: 'ip', rate: '3000000/1m' },
};

/** Returns the configuration of the README, which has the default access log. */
export function readmeConfig(upstreamUrl: string, cluster: RedisCluster): object {
  return {
    redis: {
      cluster: cluster.nodes.map(({ url }) => url),
      keyPrefix: 'shop',
      // A late reply on a busy machine must not lead to a decision without Redis.
      timeout: '5s',
    },
    customers: 'header:x-api-key',
    upstreams: { shop: { servers: [upstreamUrl] } },
    routes: [{ name: 'api', upstream: 'shop', limits: Object.keys(README_LIMITS) }],
    limits: README_LIMITS,
  };
}

/** Starts Traefik as a contestant of the proxy benchmark. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { eventually } from '../../../test/support/time/eventually.ts';
import type { Running, Setting } from '../contestant.ts';
import { WINDOW_SECONDS } from '../contestant.ts';
import { startServer, statusOf } from '../process.ts';

/** The size of the pools of connections to Redis and to the upstream, as in nginx. */
const POOL_SIZE = 1_024;

/** Starts Traefik on a free port. Its middleware `rateLimit` keeps token buckets in Redis. */
export async function startTraefik(setting: Setting): Promise<Running> {
  const { dir, upstream, redisPort, clusterPorts, limit } = setting;
  // With several endpoints, Traefik uses the protocol of Redis Cluster.
  const endpoints = (clusterPorts ?? [redisPort]).map((each) => `127.0.0.1:${each}`);
  const port = await freePort();
  const rateLimit = {
    average: limit,
    burst: limit,
    period: `${WINDOW_SECONDS}s`,
    sourceCriterion: { requestHeaderName: 'x-api-key' },
    redis: { endpoints, poolSize: POOL_SIZE },
  };
  const http = {
    routers: { all: { rule: 'PathPrefix(`/`)', middlewares: ['per-key'], service: 'backend' } },
    middlewares: { 'per-key': { rateLimit } },
    services: {
      backend: { loadBalancer: { servers: [{ url: `http://127.0.0.1:${upstream.port}` }] } },
    },
  };
  const config = join(dir, 'traefik-routes.yaml');
  writeFileSync(config, JSON.stringify({ http }));

  const args = [
    `--entrypoints.web.address=127.0.0.1:${port}`,
    `--providers.file.filename=${config}`,
    '--providers.file.watch=false',
    `--serverstransport.maxidleconnsperhost=${POOL_SIZE}`,
    '--global.checknewversion=false',
  ];
  const traefik = await startServer(requireServer('traefik'), args, port, { GOMAXPROCS: '1' });
  try {
    // Traefik listens before it has read its routes, and responds with 404 until then.
    await eventually(
      'Traefik has its routes',
      async () => (await statusOf(port, 'ready-probe')) !== 404,
    );
  } catch (error) {
    await traefik.stop();
    throw error;
  }
  return traefik;
}

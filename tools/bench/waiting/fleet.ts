/** Three gateways and a Redis in front of one upstream, with a route for each limit. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { eventually } from '../../../test/support/eventually.ts';
import { startGateway } from '../../../test/support/gateway-process.ts';
import { startUpstream } from '../../../test/support/http.ts';
import { metric } from '../../../test/support/metrics.ts';
import type { Redis } from '../../../test/support/redis.ts';
import { startRedis } from '../../../test/support/redis.ts';
import { call } from './call.ts';

export const GATEWAYS = 3;

/** Requests to each gateway that open connections and compile code before a measurement. */
const WARM_UP_CALLS = 50;

type Handler = (response: ServerResponse) => void;

export interface Fleet extends AsyncDisposable {
  readonly redis: Redis;
  /**
   * Lets `handler` answer the requests that a limit allows. Returns a function that gives the URL
   * for the nth request, so that requests go to the gateways in turn.
   */
  serve(limit: string, handler: Handler): (nth: number) => string;
}

/** Starts the servers, and resolves when all gateways know each other through Redis. */
export async function startFleet(
  limits: Readonly<Record<string, object>>,
  redisTimeoutMs: number,
): Promise<Fleet> {
  await using stack = new AsyncDisposableStack();
  const handlers = new Map<string | undefined, Handler>();
  handlers.set('/warm-up', (response) => response.end());
  const redis = stack.use(await startRedis());
  const upstream = stack.use(
    await startUpstream(({ url }, response) => {
      const handler = handlers.get(url);
      assert(handler !== undefined, `no scenario serves ${url}`);
      handler(response);
    }),
  );

  const allLimits = { ...limits, 'warm-up': { key: 'global', rate: '100000/1s' } };
  const config = {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    trustedProxies: ['127.0.0.0/8'],
    redis: { url: redis.url, timeout: `${redisTimeoutMs}ms`, instances: GATEWAYS },
    upstreams: { app: { servers: [upstream.url] } },
    limits: allLimits,
    routes: Object.keys(allLimits).map((name) => ({
      match: { path: `/${name}` },
      upstream: 'app',
      limits: [name],
    })),
  };
  const gateways = await Promise.all(
    Array.from({ length: GATEWAYS }, async () => stack.use(await startGateway({ config }))),
  );

  for (const { url, adminUrl } of gateways) {
    await eventually('the gateway knows the size of the fleet', async () => {
      return (await metric(adminUrl, /^sluice_live_instances/)) === GATEWAYS;
    });
    await Promise.all(Array.from({ length: WARM_UP_CALLS }, () => call(`${url}/warm-up`)));
  }

  const servers = stack.move();
  return {
    redis,
    serve(limit, handler) {
      handlers.set(`/${limit}`, handler);
      return (nth) => `${gateways[nth % GATEWAYS]?.url}/${limit}`;
    },
    [Symbol.asyncDispose]: () => servers.disposeAsync(),
  };
}

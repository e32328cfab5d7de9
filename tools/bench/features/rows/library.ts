/** The library, which runs in the process of the benchmark. */
import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import type { FastifyInstance } from 'fastify';
import { fastify } from 'fastify';
import { Redis } from 'ioredis';
import type {
  createLimiter,
  Limiter,
  LimiterOptions,
} from '../../../../src/library/types/index.d.ts';
import { startRedis } from '../../../../test/support/servers/redis.ts';
import { eventually } from '../../../../test/support/time/eventually.ts';
import { sampleFunction, sampleServers } from '../cpu-time.ts';
import { CONNECTIONS, roundRobin, sampleRequests } from '../gateway.ts';
import { AMPLE_RATE, drawKey, times } from '../inputs.ts';
import type { Context, Row, Sampler } from '../row.ts';

async function startLimiter(context: Context, options: LimiterOptions = {}): Promise<Limiter> {
  const file = join(dirname(context.main), 'index.mjs');
  const library: { createLimiter: typeof createLimiter } = await import(file);
  const limiter = library.createLimiter({ name: 'limit', rate: AMPLE_RATE, ...options });
  context.cleanup.defer(() => limiter.close());
  return limiter;
}

function drawKeys({ random, size }: Context): string[] {
  return times(size, () => drawKey(random));
}

export const LIBRARY_ROWS: readonly Row[] = [
  {
    name: 'library/take',
    baseline: 'a count in a `Map`',
    size: 1_000,
    unit: 'keys',
    async prepare(context) {
      const limiter = await startLimiter(context);
      const nextKey = roundRobin(drawKeys(context));
      const counts = new Map<string, number>();
      const count = async (key: string) => counts.set(key, (counts.get(key) ?? 0) + 1);
      return {
        feature: sampleFunction(async () => assert((await limiter.take(nextKey())).allowed)),
        baseline: sampleFunction(async () => assert(await count(nextKey()))),
      };
    },
  },
  {
    name: 'library/redis',
    baseline: '`INCR` with ioredis',
    size: 1_000,
    unit: 'keys',
    async prepare(context) {
      const { url } = context.cleanup.use(await startRedis());
      const redis = { url, timeout: '10s' };
      const limiter = await startLimiter(context, { redis, onFailure: 'deny' });
      await eventually('Redis decides', async () => (await limiter.take('first')).allowed);
      const client = new Redis(url);
      context.cleanup.defer(() => client.disconnect());

      // Redis is a child of this process, so its time counts too.
      const nextKey = roundRobin(drawKeys(context));
      const sample = (call: () => Promise<unknown>): Sampler =>
        sampleServers([process.pid], Array(CONNECTIONS).fill(call));
      return {
        feature: sample(async () => assert((await limiter.take(nextKey())).allowed)),
        baseline: sample(() => client.incr(nextKey())),
      };
    },
  },
  {
    name: 'library/fastify',
    baseline: 'Fastify alone, both with their client',
    size: 1_000,
    unit: 'keys',
    warmUpMs: 2_000,
    async prepare(context) {
      const limiter = await startLimiter(context, { key: 'header:x-api-key' });
      const requests = drawKeys(context).map((key) => ({ headers: { 'X-Api-Key': key } }));
      const sample = async (app: FastifyInstance, isLimited: boolean): Promise<Sampler> => {
        app.get('/', async () => 'ok');
        const url = await app.listen({ host: '127.0.0.1', port: 0 });
        context.cleanup.defer(() => app.close());
        const port = Number(new URL(url).port);
        return sampleRequests({ pid: process.pid, port }, { requests, isLimited });
      };
      return {
        feature: await sample(fastify().addHook('onRequest', limiter.fastify()), true),
        baseline: await sample(fastify(), false),
      };
    },
  },
  {
    name: 'library/fetch',
    baseline: 'the handler alone',
    size: 1_000,
    unit: 'keys',
    async prepare(context) {
      const limiter = await startLimiter(context, { key: 'header:x-api-key' });
      const nextKey = roundRobin(drawKeys(context));
      const handler = (): Response => new Response('ok');
      const sample = (handle: (request: Request) => Response | Promise<Response>): Sampler =>
        sampleFunction(async () => {
          const headers = { 'X-Api-Key': nextKey() };
          const response = await handle(new Request('http://localhost/', { headers }));
          assert.equal(await response.text(), 'ok');
          assert.equal(response.headers.has('ratelimit'), handle !== handler);
        });
      const limited = limiter.fetch(handler, { clientIp: () => '192.0.2.1' });
      return { feature: sample(limited), baseline: sample(handler) };
    },
  },
];

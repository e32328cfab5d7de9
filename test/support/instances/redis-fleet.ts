/** Several real instances on one real Redis, and load on all of them. */
import { Agent, request } from 'undici';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { PATIENCE } from '../time/patience.ts';
import { systemClockWith } from '../time/system-clock-with.ts';
import type { RunningApp } from './app.ts';
import { startInProcess } from './app.ts';

export interface TimedAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: string;
  readonly ms: number;
}

export interface RedisFleetOptions {
  readonly redisUrl: string;
  readonly upstream: string;
  readonly limit: object;
  readonly gateways?: number;
  /** The clock of all instances, instead of real clocks with `clockOffsets`. */
  readonly clock?: Clock;
  /** Milliseconds by which the wall clock of each instance is ahead. */
  readonly clockOffsets?: readonly number[];
  readonly redisTimeout?: string;
  /** `redis.instances`. */
  readonly assumed?: number;
}

export interface RedisFleet extends AsyncDisposable {
  readonly gateways: readonly RunningApp[];
  /** Sends `perGateway` requests with this key to each instance at once. */
  offer(perGateway: number, key: string): Promise<TimedAnswer[]>;
}

export function fleetConfig(options: RedisFleetOptions): object {
  return {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    log: { level: 'warn', access: 'off' },
    redis: {
      url: options.redisUrl,
      keyPrefix: 'fleet',
      timeout: options.redisTimeout ?? PATIENCE,
      instances: options.assumed ?? 1,
    },
    upstreams: { app: { servers: [options.upstream] } },
    routes: [{ match: { path: '/*' }, upstream: 'app', limits: ['fleet'] }],
    limits: { fleet: { key: 'header:x-api-key', sharing: 'redis', ...options.limit } },
  };
}

export async function startRedisFleet(options: RedisFleetOptions): Promise<RedisFleet> {
  const count = options.gateways ?? 3;
  const config = fleetConfig(options);
  const gateways = await Promise.all(
    Array.from({ length: count }, (_, i) => {
      const offset = options.clockOffsets?.[i] ?? 0;
      return startInProcess(
        config,
        options.clock ?? systemClockWith({ now: () => systemClock.now() + offset }),
      );
    }),
  );
  const agent = new Agent({ connections: 64, pipelining: 1 });
  return {
    gateways,
    offer: async (perGateway, key) =>
      Promise.all(
        Array.from({ length: perGateway * count }, async (_, i) => {
          const gateway = gateways[i % count];
          if (gateway === undefined) throw new Error('no gateway');
          return ask(agent, gateway.url, key);
        }),
      ),
    [Symbol.asyncDispose]: async () => {
      await agent.close();
      await Promise.all(gateways.map((gateway) => gateway[Symbol.asyncDispose]()));
    },
  };
}

export async function ask(
  agent: Agent,
  url: string,
  key: string,
  path = '/',
): Promise<TimedAnswer> {
  const started = performance.now();
  const response = await request(url + path, { dispatcher: agent, headers: { 'x-api-key': key } });
  const body = await response.body.text();
  return {
    status: response.statusCode,
    headers: response.headers,
    body,
    ms: performance.now() - started,
  };
}

export function count(answers: readonly TimedAnswer[], status: number): number {
  return answers.filter((a) => a.status === status).length;
}

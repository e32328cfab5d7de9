/**
 * What users rely on if the cost of a request is known only after its response: three instances on
 * one Redis.
 */
import assert from 'node:assert/strict';
import { after, before, beforeEach, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent, request } from 'undici';
import { seededRandom } from '../../../src/base/random.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { TokenServer } from '../../support/stand-ins/token-server.ts';
import { realLengths, startTokenServer } from '../../support/stand-ins/token-server.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

type Instance = Pick<Gateway, 'url' | 'adminUrl'>;

/** Requests of clients that ask again as soon as they may. */
const CLIENTS = 50;

describe('costs that are known after the response', () => {
  let redis: Redis;
  let agent: Agent;
  before(async () => {
    redis = await startRedis();
  });
  beforeEach(() => {
    agent = new Agent({ connections: 1_000, pipelining: 1 });
  });
  after(async () => {
    await redis.stop();
  });

  function config(
    upstream: string,
    prefix: string,
    limits: Readonly<Record<string, object>>,
  ): object {
    return {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      log: { level: 'warn', access: 'off' },
      redis: { url: redis.url, keyPrefix: prefix, timeout: '2s' },
      upstreams: { app: { servers: [upstream] } },
      routes: [{ upstream: 'app', limits: Object.keys(limits) }],
      limits,
    };
  }

  const post = async (to: Instance, path: string, body: object): Promise<number> => {
    const response = await request(to.url + path, {
      dispatcher: agent,
      method: 'POST',
      headers: { authorization: 'Bearer sk-test', 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
    await response.body.arrayBuffer();
    return response.statusCode;
  };
  const chat = (to: Instance, maxTokens?: number): Promise<number> =>
    post(to, '/v1/chat/completions', {
      model: 'test',
      messages: [],
      stream: true,
      max_tokens: maxTokens,
    });

  /** Units that are left of a limit with the key `global`. */
  const left = async ({ adminUrl }: Instance, limit: string): Promise<number> => {
    const response = await fetch(`${adminUrl}/v1/limits/${limit}/keys/global`);
    const { counters } = (await response.json()) as { counters: { remaining: number }[] };
    return counters[0]?.remaining ?? Number.NaN;
  };

  /**
   * Sends requests from all clients until the server has spent `least` tokens, and then until all
   * are denied.
   */
  async function spend(
    instances: readonly Instance[],
    server: TokenServer,
    least: number,
    maxTokens?: number,
  ): Promise<void> {
    const client = async (_: unknown, i: number): Promise<void> => {
      const instance = instances[i % instances.length] as Instance;
      while (
        (await chat(instance, maxTokens)) === 200 ||
        server.tokens < least ||
        server.streams > 0
      )
        await sleep(100);
    };
    await Promise.all(Array.from({ length: CLIENTS }, client));
  }

  /** Starts instances that end with the test, after the connections to them. */
  async function start(
    count: number,
    settings: object,
    stack: AsyncDisposableStack,
  ): Promise<RunningApp[]> {
    const instances = await Promise.all(
      Array.from({ length: count }, () => startInProcess(settings)),
    );
    for (const instance of instances) stack.use(instance);
    stack.defer(() => agent.destroy());
    return instances;
  }

  it('reserve: max never exceeds 10,000 tokens, and uses at least 90%', async () => {
    await using stack = new AsyncDisposableStack();
    const server = stack.use(await startTokenServer({ length: realLengths(seededRandom(1)) }));
    const tokens = { key: 'global', rate: '10000/1h', cost: 'llm-tokens', reserve: 'max' };
    const instances = await start(3, config(server.url, 'max', { tokens }), stack);
    await spend(instances, server, 9_000, 500);
    assert.ok(server.tokens <= 10_000, `${server.tokens} tokens`);
    // Each instance reports what was really used.
    for (const instance of instances) {
      await eventually(
        'all reservations are settled',
        async () => (await left(instance, 'tokens')) === 10_000 - server.tokens,
      );
    }
  });

  // The simulator checks 300 windows.
  it('reserve: auto uses 93% to 107%', async () => {
    await using stack = new AsyncDisposableStack();
    const server = stack.use(await startTokenServer({ length: realLengths(seededRandom(1), 30) }));
    const tokens = { key: 'global', rate: '20000/1h', cost: 'llm-tokens' };
    const instances = await start(3, config(server.url, 'auto', { tokens }), stack);
    await spend(instances, server, 18_600);
    assert.ok(server.tokens <= 21_400, `${server.tokens} tokens`);
  });

  // Windows of an hour or more have holds, which end by themselves: see `holds.test.ts`.
  it('a killed instance: its streams stay charged until a short window ends', async () => {
    await using stack = new AsyncDisposableStack();
    const killed = Promise.withResolvers<void>();
    const server = stack.use(
      await startTokenServer({
        length: () => 100,
        pause: (sent) => (sent < 50 ? sleep(1) : killed.promise),
      }),
    );
    const limit = { key: 'global', cost: 'llm-tokens', reserve: 'max' };
    const settings = config(server.url, 'killed', {
      minutes: { ...limit, rate: '10000/30m' },
      short: { ...limit, rate: '10000/2s' },
    });
    const victim = stack.use(await startAsChildProcess({ config: settings }));
    const others = await start(2, settings, stack);
    const responses = Promise.allSettled(Array.from({ length: CLIENTS }, () => chat(victim, 100)));
    await eventually('all streams are in progress', () => server.tokens === CLIENTS * (20 + 50));
    await victim.kill9();
    killed.resolve();
    assert.ok((await responses).every(({ status }) => status === 'rejected'));

    await spend(others, server, 0, 100);
    // The server may have generated the rest of the streams, too.
    const tokens = server.tokens + CLIENTS * 50;
    assert.ok(tokens <= 10_000, `${tokens} tokens`);
    await eventually(
      'the full quota is back',
      async () => (await left(others[0] as Instance, 'short')) === 10_000,
    );
  });

  it('of 1,000 parallel guesses with a limit of 5 failures, 5 reach the application', async () => {
    await using stack = new AsyncDisposableStack();
    const application = stack.use(
      await startUpstream(async (message, response) => {
        await sleep(20);
        response.statusCode = message.url === '/login' ? 401 : 200;
        response.end();
      }),
    );
    const failures = { key: 'ip', rate: '5/15m', charge: { status: [401, 403] } };
    const instances = await start(3, config(application.url, 'logins', { failures }), stack);
    const login = (i: number, path: string): Promise<number> =>
      post(instances[i % 3] as Instance, path, { username: 'ada', password: String(i) });

    // Successful ones cost nothing.
    for (let i = 0; i < 12; i++) assert.equal(await login(i, '/welcome'), 200);
    const statuses = await Promise.all(Array.from({ length: 1_000 }, (_, i) => login(i, '/login')));
    assert.equal(application.requests, 12 + 5);
    assert.deepEqual(
      [401, 429].map((status) => statuses.filter((each) => each === status).length),
      [5, 995],
    );
  });
});

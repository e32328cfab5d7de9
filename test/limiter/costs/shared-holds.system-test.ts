/**
 * Instances that share a budget see each other's holds, with real servers and processes. The
 * provider answers only when a test lets it, so it is certain which calls run at the same time.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startPeerFleet } from '../../support/instances/peer-fleet.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Instance = Pick<Gateway, 'port' | 'adminUrl'>;
type Provider = Awaited<ReturnType<typeof startProvider>>;

/** Starts instances with these settings, and adds all that it starts to the stack. */
type Deploy = (stack: AsyncDisposableStack, settings: Settings) => Promise<readonly Instance[]>;
type Settings = ReturnType<typeof settingsOf>;

/** An answer of this length costs $12, so the budget pays for four and a part of the fifth. */
const LONG_ANSWER = 100_000;
const BUDGET = {
  key: 'header:authorization',
  rate: '$50/1d',
  cost: { 'llm-price': { prices: [{ model: 'large', input: '$15', output: '$120' }] } },
  wait: PATIENCE,
};
/** The route on which a client without budget gets the answer of a cheaper model. */
const WITH_OTHERWISE = '/otherwise/v1/chat/completions';
const CHEAPER = 'the cheaper model';

async function startProvider() {
  const running: ((outputTokens: number) => void)[] = [];
  const upstream = await startUpstream((incoming, response) => {
    incoming.resume();
    running.push((outputTokens) => {
      const usage = { prompt_tokens: 0, completion_tokens: outputTokens };
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify({ model: 'large', choices: [], usage }));
    });
  });
  return {
    upstream,
    running,
    /** Ends all running calls. */
    answer(outputTokens: number): void {
      for (const end of running.splice(0)) end(outputTokens);
    },
  };
}

function settingsOf({ upstream }: Provider) {
  const otherwise = { respond: { status: 200, body: CHEAPER } };
  return {
    upstreams: { llm: { servers: [upstream.url] } },
    routes: [
      {
        match: { path: WITH_OTHERWISE },
        upstream: 'llm',
        limits: [{ limit: 'budget', otherwise }],
      },
      { upstream: 'llm', limits: ['budget'] },
    ],
    limits: { budget: BUDGET },
  };
}

async function redisOf(stack: AsyncDisposableStack): Promise<object> {
  const { url } = stack.use(await startRedis());
  return { url, keyPrefix: 'holds', timeout: PATIENCE };
}

async function startThree(stack: AsyncDisposableStack, config: object): Promise<Instance[]> {
  return [
    stack.use(await startInProcess(config)),
    stack.use(await startInProcess(config)),
    stack.use(await startInProcess(config)),
  ];
}

const onOneRedis: Deploy = async (stack, settings) =>
  startThree(stack, { ...settings, redis: await redisOf(stack) });

const onCluster: Deploy = async (stack, settings) => {
  const { nodes } = stack.use(await startRedisCluster({ replicas: 0 }));
  const redis = { cluster: nodes.map(({ url }) => url), keyPrefix: 'holds', timeout: PATIENCE };
  return startThree(stack, { ...settings, redis });
};

const withWorkers: Deploy = async (stack, settings) => [
  stack.use(await startAsChildProcess({ config: { ...settings, workers: 2 } })),
];

const alone: Deploy = async (stack, settings) => [stack.use(await startInProcess(settings))];

const withLeaders: Deploy = async (stack, settings) => {
  const sharing = 'random-leaders';
  const fleet = await startPeerFleet({
    sharing,
    instances: 2,
    limit: {},
    upstream: '',
    peers: { timeout: '5s' },
    more: { ...settings, limits: { budget: { ...BUDGET, sharing } } },
  });
  await stack.use(fleet).together();
  return fleet.instances.map(({ gateway }) => gateway);
};

/** Starts calls that name a long answer as their maximum, on all instances in turn. */
function startCalls(
  instances: readonly Instance[],
  count: number,
  key: string,
  path = '/v1/chat/completions',
): Promise<Reply[]> {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' };
  const messages = [{ role: 'user', content: 'Hi' }];
  const body = JSON.stringify({ model: 'large', messages, max_completion_tokens: LONG_ANSWER });
  return Promise.all(
    Array.from({ length: count }, (_, i) => {
      const instance = instances[i % instances.length];
      assert(instance !== undefined);
      return request({ port: instance.port, method: 'POST', path, headers, body });
    }),
  );
}

/** Waits until this many calls are at the provider, and this many wait in the instances. */
async function untilCalls(
  provider: Provider,
  instances: readonly Instance[],
  expected: { readonly running: number; readonly waiting: number },
): Promise<void> {
  await eventually(
    () => `${JSON.stringify(expected)}, with ${provider.running.length} running`,
    async () => {
      if (provider.running.length !== expected.running) return false;

      const queued = instances.map(({ adminUrl }) => metric(adminUrl, /^sluice_queue_length/));
      const waiting = (await Promise.all(queued)).reduce((sum, count) => sum + count);
      return provider.running.length === expected.running && waiting === expected.waiting;
    },
  );
}

function countOf(replies: readonly Reply[], status: number): number {
  return replies.filter((reply) => reply.status === status).length;
}

describe('a shared budget', { concurrency: 2 }, () => {
  // Holds expire by the clock of Redis, so this test takes 30 seconds, beside the others.
  it('is free again after an instance has crashed with all of its holds', async () => {
    await using stack = new AsyncDisposableStack();
    const provider = await startProvider();
    const config = { ...settingsOf(provider), redis: await redisOf(stack) };
    const victim = stack.use(await startAsChildProcess({ config }));
    const survivor = stack.use(await startInProcess(config));
    stack.use(provider.upstream);

    const lost = assert.rejects(startCalls([victim], 5, 'sk-ada'));
    await untilCalls(provider, [victim], { running: 5, waiting: 0 });
    await victim.kill9();
    await lost;
    provider.answer(0);

    const replies = startCalls([survivor], 5, 'sk-ada');
    await untilCalls(provider, [survivor], { running: 0, waiting: 5 });
    await untilCalls(provider, [survivor], { running: 5, waiting: 0 });
    provider.answer(300);
    assert.equal(countOf(await replies, 200), 5);
  });

  it('shows an operator how much of it is reserved', async () => {
    await using stack = new AsyncDisposableStack();
    const provider = await startProvider();
    const app = stack.use(await startInProcess(settingsOf(provider)));
    stack.use(provider.upstream);
    const quota = async (): Promise<string> =>
      (await runInProcess(['quota', 'sk-ada', '--admin', `127.0.0.1:${app.adminPort}`])).stdout;

    const first = startCalls([app], 1, 'sk-ada');
    await untilCalls(provider, [app], { running: 1, waiting: 0 });
    provider.answer(LONG_ANSWER);
    await first;
    const withoutCalls = await quota();

    const second = startCalls([app], 1, 'sk-ada');
    await untilCalls(provider, [app], { running: 1, waiting: 0 });
    const withCall = await quota();
    provider.answer(0);
    await second;

    assert.match(withoutCalls, /\$38 of \$50 left/);
    assert.doesNotMatch(withoutCalls, /reserved/);
    assert.match(withCall, /\$38 of \$50 left \(.*\), \$12[.\d]* of it reserved/);
  });

  for (const [name, deploy] of [
    ['on one Redis', onOneRedis],
    ['on a Redis Cluster', onCluster],
    ['with workers', withWorkers],
    ['in one process', alone],
    ['with random-leaders', withLeaders],
  ] as const) {
    describe(name, { concurrency: 1 }, () => {
      const stack = new AsyncDisposableStack();
      let provider: Provider;
      let instances: readonly Instance[];
      before(async () => {
        provider = await startProvider();
        instances = await deploy(stack, settingsOf(provider));
        stack.use(provider.upstream);
      });
      after(() => stack.disposeAsync());

      it('pays for at most one more call of a batch', async () => {
        const batch = startCalls(instances, 30, 'sk-batch');
        await untilCalls(provider, instances, { running: 5, waiting: 25 });
        provider.answer(LONG_ANSWER);

        const replies = await batch;
        assert.deepEqual([countOf(replies, 200), countOf(replies, 429)], [5, 25]);
        for (const { body } of replies.filter(({ status }) => status === 429)) {
          assert.equal(JSON.parse(String(body)).error.code, 'insufficient_quota');
        }
      });

      it('lets an agent wait for its short answers, and does not take otherwise', async () => {
        const first = startCalls(instances.slice(0, 1), 5, 'sk-agent', WITH_OTHERWISE);
        await untilCalls(provider, instances, { running: 5, waiting: 0 });
        const second = startCalls(instances, 3, 'sk-agent', WITH_OTHERWISE);
        await untilCalls(provider, instances, { running: 5, waiting: 3 });

        provider.answer(300);
        await untilCalls(provider, instances, { running: 3, waiting: 0 });
        provider.answer(300);
        for (const { body } of [...(await first), ...(await second)]) {
          assert.equal(JSON.parse(String(body)).usage.completion_tokens, 300);
        }
      });

      it('takes otherwise once the running calls have spent the budget', async () => {
        const batch = startCalls(instances, 8, 'sk-cheaper', WITH_OTHERWISE);
        await untilCalls(provider, instances, { running: 5, waiting: 3 });
        provider.answer(LONG_ANSWER);

        const replies = await batch;
        assert.equal(replies.filter(({ body }) => String(body) === CHEAPER).length, 3);
      });
    });
  }
});

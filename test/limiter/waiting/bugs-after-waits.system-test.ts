/** A bug after a wait ends one request and releases its permit. The instance goes on. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { after, before, describe, it } from 'node:test';
import { STEP_BYTES } from '../../../src/base/steps.ts';
import { Http1Response } from '../../../src/http/http1/http1-response.ts';
import { Evaluation } from '../../../src/limiter/evaluation.ts';
import { RouteLimits } from '../../../src/limiter/route-limits.ts';
import { FlowScheduler } from '../../../src/limiter/waiting/flow-scheduler.ts';
import { LimitQueues } from '../../../src/limiter/waiting/limit-queues.ts';
import { QueueWait } from '../../../src/proxy/queue-wait.ts';
import { Attempts } from '../../../src/proxy/upstreams/attempts.ts';
import type { RequestOptions } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { logLines, startInProcessWithForwardAuth } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const PERMIT = { key: 'global', algorithm: 'concurrency', max: 1 };
const USER = { key: 'body:username', rate: '100/1h', sharing: 'local' };
const JSON_TYPE = { 'Content-Type': 'application/json' };
const ONCE = { times: 1 };

let redis: Redis;
before(async () => {
  redis = await startRedis();
});
after(() => redis[Symbol.asyncDispose]());

function plantedBug(): never {
  throw new TypeError('a planted bug');
}

/** Starts an instance whose upstream answers a request for `/hold` only after `release`. */
async function start(t: TestContext, limits: Record<string, object>) {
  await redis.cli('FLUSHALL');
  const stack = new AsyncDisposableStack();
  t.after(() => stack.disposeAsync());

  const held = Promise.withResolvers<void>();
  const released = Promise.withResolvers<void>();
  const upstream = await startUpstream(async (message, response) => {
    await message.toArray();
    if (message.url === '/hold') {
      held.resolve();
      await released.promise;
    }
    response.end();
  });
  stack.use(upstream);

  const app = await startInProcessWithForwardAuth({
    redis: { url: redis.url, timeout: '5s' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: Object.keys(limits) }],
    limits,
  });
  stack.use(app);

  async function status(options: Partial<RequestOptions> = {}): Promise<number> {
    return (await request({ port: app.port, ...options })).status;
  }

  /** Asserts that each bug is in the log, and that the request has released its permit. */
  async function assertRecovered({ plantedBugs = 1 } = {}): Promise<void> {
    await eventually('the next request passes', async () => (await status()) === 200);
    const bugs = logLines(app).filter(({ msg }) => msg === 'unexpected error');
    assert.equal(bugs.length, plantedBugs, JSON.stringify(bugs));
    for (const bug of bugs) assert.match(String(bug['stack']), /plantedBug/);
  }

  return { app, status, assertRecovered, held: held.promise, release: released.resolve };
}

for (const sharing of ['local', 'redis']) {
  describe(`with a permit of a ${sharing} limit, a bug`, () => {
    const permit = { ...PERMIT, sharing };

    it('in forwarding is a 500', async (t) => {
      const { status, assertRecovered } = await start(t, { permit });
      t.mock.method(Attempts.prototype, 'next', plantedBug, ONCE);

      assert.equal(await status(), 500);
      await assertRecovered();
    });

    it('after a large body has been read in steps is a 500', async (t) => {
      const { status, assertRecovered } = await start(t, { permit, user: USER });
      t.mock.method(Attempts.prototype, 'next', plantedBug, ONCE);

      const body = JSON.stringify({ username: 'ann', text: 'x'.repeat(2 * STEP_BYTES) });
      assert.equal(await status({ method: 'POST', headers: JSON_TYPE, body }), 500);
      await assertRecovered();
    });

    const stepsOfWaiting = {
      'before the head of a queue is evaluated': (t: TestContext) =>
        t.mock.method(FlowScheduler.prototype, 'dispatch', plantedBug, ONCE),
      'after the head of a queue is allowed': (t: TestContext) =>
        t.mock.method(LimitQueues.prototype, 'admit', plantedBug, ONCE),
      'when the proxy ends a wait': (t: TestContext) =>
        t.mock.method(QueueWait.prototype, 'end', plantedBug, ONCE),
    };
    for (const [step, plant] of Object.entries(stepsOfWaiting)) {
      it(`${step} is a 500, and the queue goes on`, async (t) => {
        const instance = await start(t, { permit: { ...permit, wait: '1m', fair: 'none' } });
        const { app, status } = instance;
        const queueLength = () => metric(app.adminUrl, /^sluice_queue_length\{/);
        const holder = status({ path: '/hold' });
        await instance.held;
        const waiting = [status(), status()];
        await eventually('two requests wait', async () => (await queueLength()) === 2);

        plant(t);
        instance.release();

        assert.equal(await holder, 200);
        assert.deepEqual((await Promise.all(waiting)).toSorted(), [200, 500]);
        assert.equal(await queueLength(), 0);
        await instance.assertRecovered();
      });
    }
  });
}

describe('a bug', () => {
  const permit = { ...PERMIT, sharing: 'redis' };

  it('when a slow body begins to stream is a 500', async (t) => {
    const { app, assertRecovered } = await start(t, { permit });
    t.mock.method(Attempts.prototype, 'next', plantedBug, ONCE);

    const client = await RawClient.open(t, app.port);
    client.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
    await client.until((text) => text.startsWith('HTTP/1.1 500'));
    client.socket.destroy();
    await assertRecovered();
  });

  it('after the check without the body is a 500', async (t) => {
    const { app, assertRecovered } = await start(t, { permit, user: USER });
    t.mock.method(Http1Response.prototype, 'writeContinue', plantedBug, ONCE);

    const client = await RawClient.open(t, app.port);
    client.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\n');
    client.send('Content-Length: 2\r\nExpect: 100-continue\r\n\r\n');
    await client.until((text) => text.startsWith('HTTP/1.1 500'));
    client.socket.destroy();
    await assertRecovered();
  });

  it('in the refusal of an unreadable body is a 500', async (t) => {
    const { status, assertRecovered } = await start(t, { permit, user: USER });
    t.mock.method(RouteLimits.prototype, 'chargeAddress', async () => plantedBug(), ONCE);

    assert.equal(await status({ method: 'POST', headers: JSON_TYPE, body: '{' }), 500);
    await assertRecovered();
  });

  it('that also prevents the 500 closes the connection', async (t) => {
    const { status, assertRecovered } = await start(t, { permit });
    t.mock.method(Attempts.prototype, 'next', plantedBug, ONCE);
    t.mock.method(Http1Response.prototype, 'send', plantedBug, ONCE);

    await assert.rejects(status(), /the connection ended/);
    await assertRecovered({ plantedBugs: 2 });
  });

  it('in forward auth gets deniedStatus, and is not settled again', async (t) => {
    const address = { key: 'ip', rate: '100/1h', sharing: 'redis' };
    const { app, status, assertRecovered } = await start(t, { address });
    const headers = {
      'X-Forwarded-Method': 'GET',
      'X-Forwarded-Host': 'a',
      'X-Forwarded-Uri': '/',
      'X-Forwarded-For': '192.0.2.1',
    };
    const settle = t.mock.method(Evaluation.prototype, 'settle');
    t.mock.method(Http1Response.prototype, 'send', plantedBug, ONCE);

    const check = { port: app.forwardAuthPort, path: '/?deniedStatus=403', headers };
    assert.equal(await status(check), 403);
    assert.equal(settle.mock.callCount(), 1);
    await assertRecovered();
  });
});

/** Tests calls and requests of applications that wait for their limits. */
import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { systemClock } from '../../src/base/clock.ts';
import { createLimiter } from '../../src/library/index.ts';
import type { CallOptions, Limiter } from '../../src/library/types/index.d.ts';
import { MIDDLEWARE_FRAMEWORKS } from '../support/instances/middleware.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';
import { runWallClock } from '../support/time/run-wall-clock.ts';

const ONE_AT_ONCE = { algorithm: 'concurrency', max: 1 } as const;
const LONG = { wait: '10m' };

/** Queues a call for each entry behind a permit, and returns the order of their admission. */
async function orderOf(limiter: Limiter, calls: Record<string, CallOptions>): Promise<string[]> {
  const first = await limiter.reserve('a');
  const order: string[] = [];
  const all = Object.entries(calls).map(async ([name, options]) => {
    const call = await limiter.reserve('a', options);
    if (call.allowed) order.push(name);
    call.settle();
  });

  await nextIteration();
  first.settle();
  await Promise.all(all);
  return order;
}

describe('a call with wait', () => {
  it('is admitted when units return', async () => {
    using _wallClock = runWallClock();
    const { take } = createLimiter({ rate: '5/100ms' });

    const decisions = await Promise.all(Array.from({ length: 15 }, () => take('a', LONG)));
    assert.ok(decisions.every(({ allowed }) => allowed));
  });

  it('can be one of a batch that is larger than the queue for requests', async () => {
    const { reserve } = createLimiter({ ...ONE_AT_ONCE, ...LONG });
    const runJob = async (): Promise<boolean> => {
      const { allowed, settle } = await reserve('a');
      settle();
      return allowed;
    };

    const allowed = await Promise.all(Array.from({ length: 3_000 }, runJob));
    assert.equal(allowed.filter(Boolean).length, 3_000);
  });

  it('begins a large batch over several iterations, so that it does not overload a store', async () => {
    const { take } = createLimiter({ rate: '5000/1h', ...LONG });
    await take('a');

    const order: number[] = [];
    const calls = Array.from({ length: 1_500 }, (_, i) => take('a').then(() => order.push(i)));
    await nextIteration();
    assert.ok(order.length < calls.length);
    await Promise.all(calls);
    assert.deepEqual(order, [...calls.keys()]);
  });

  it('rejects options that it would ignore', async () => {
    const { take, reserve, express } = createLimiter({ rate: '2/1m' });
    const withRate = { cost: 1, rate: '5/1m' };
    const misspelled = { cost: 1, wiat: '1s' };
    const withMax = { limits: ['default'], max: 5 };

    await assert.rejects(take('a', withRate), /^TypeError: rate: unknown option/);
    await assert.rejects(reserve('a', misspelled), /did you mean "wait"/);
    await assert.rejects(take('a', 5 as never), /options: must be an object/);
    assert.throws(() => express(withMax), /^TypeError: max: unknown option/);
    assert.equal((await take('a')).remaining, 1);
  });

  it('is admitted by priority, and then in order', async () => {
    const limiter = createLimiter({ ...ONE_AT_ONCE, ...LONG });

    const calls = { low: { priority: 'low' }, a: {}, b: {}, high: { priority: 'high' } } as const;
    assert.deepEqual(await orderOf(limiter, calls), ['high', 'a', 'b', 'low']);
  });

  it('is denied after its own wait, which replaces the wait of the limit', async () => {
    const { reserve } = createLimiter({ ...ONE_AT_ONCE, ...LONG });
    await reserve('a');

    for (const wait of [0, 20, '20ms']) {
      const { allowed, denied } = await reserve('a', { wait });
      assert.deepEqual([allowed, denied], [false, ['default']]);
    }
  });

  it('is denied at once if it cannot succeed in time', async () => {
    const { take } = createLimiter({ rate: '1/1h', ...LONG });
    await take('a');

    assert.ok((await take('a')).retryAfterMs > 600_000);
    assert.equal((await take('b', { cost: 2 })).retryAfterMs, Number.POSITIVE_INFINITY);
  });

  it('rejects invalid options before it waits', async () => {
    const { take, reserve } = createLimiter({ ...ONE_AT_ONCE, ...LONG });
    await reserve('a');

    await assert.rejects(take('a'), /^TypeError: take: a concurrency limit/);
    for (const wait of ['30', '2h', -1, Number.NaN, Number.POSITIVE_INFINITY]) {
      await assert.rejects(reserve('a', { wait }), /^TypeError: wait: /);
    }
  });

  it('ends as denied when its limiter closes, while other limiters go on', async () => {
    await using server = await startRedis();
    const options = { name: 'api', ...ONE_AT_ONCE, redis: { url: server.url, timeout: PATIENCE } };
    const [closing, staying] = [createLimiter(options), createLimiter(options)];
    const first = await staying.reserve('a');
    const [ended, admitted] = [closing.reserve('a', LONG), staying.reserve('a', LONG)];

    await nextIteration();
    await closing.close();
    assert.equal((await ended).allowed, false);

    first.settle();
    assert.equal((await admitted).allowed, true);
    await staying.close();
  });
});

describe('a signal', () => {
  it('rejects all its calls as Node.js does, with one listener', async () => {
    const { reserve } = createLimiter({ ...ONE_AT_ONCE, ...LONG });
    const first = await reserve('a');
    const controller = new AbortController();
    const { signal } = controller;
    const calls = Array.from({ length: 20 }, () => reserve('a', { signal }));

    await nextIteration();
    assert.equal(getEventListeners(signal, 'abort').length, 1);
    controller.abort('enough');
    const expected = { name: 'AbortError', code: 'ABORT_ERR', cause: 'enough' };
    await Promise.all(calls.map((call) => assert.rejects(call, expected)));

    first.settle();
    assert.equal((await reserve('a')).allowed, true);
    assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  it('leaves nothing charged if it is aborted before or during the check', async () => {
    const { take } = createLimiter({ rate: '5/1h' });
    const controller = new AbortController();

    const during = take('a', { signal: controller.signal });
    controller.abort();
    await assert.rejects(during, { name: 'AbortError' });
    await assert.rejects(take('a', { signal: controller.signal }), { name: 'AbortError' });

    await nextIteration();
    assert.equal((await take('a')).remaining, 4);
  });
});

describe('a pause', () => {
  it('denies calls of its key for the whole time, from the start of the limiter on', async () => {
    const { take, pause } = createLimiter({ rate: '100/1s' });
    pause('a', 600_000);
    pause('a', '1s');

    const { allowed, retryAfterMs } = await take('a');
    assert.equal(allowed, false);
    assert.ok(retryAfterMs > 500_000 && retryAfterMs <= 600_000, `${retryAfterMs}`);
    assert.equal((await take('b')).allowed, true);
    assert.throws(() => pause('a', Number.NaN), /^TypeError: pause: /);
  });

  it('delays calls that wait', async () => {
    const { take, pause } = createLimiter({ rate: '100/1s' });
    const start = systemClock.monotonic();
    pause('a', 100);

    assert.equal((await take('a', LONG)).allowed, true);
    assert.ok(systemClock.monotonic() - start >= 99);
  });

  it('applies to adapters', async () => {
    const limiter = createLimiter({ rate: '100/1s' });
    await using app = await MIDDLEWARE_FRAMEWORKS.Express(limiter, { key: () => 'a' });
    limiter.pause('a', '10m');

    assert.equal((await fetch(app.url)).status, 429);
  });
});

for (const [name, serve] of Object.entries(MIDDLEWARE_FRAMEWORKS)) {
  describe(`a request that waits in the adapter for ${name}`, () => {
    /** Starts an application whose only permit is taken, and sends a request to it. */
    async function startWaiting(signal: AbortSignal | null = null) {
      const limiter = createLimiter({ ...ONE_AT_ONCE, ...LONG });
      const permit = await limiter.reserve('a');
      const seen = { requests: 0, denials: 0 };
      const app = await serve(limiter, {
        key() {
          seen.requests += 1;
          return 'a';
        },
        textOf: () => `denial ${++seen.denials}`,
      });

      const response = fetch(app.url, { signal });
      await eventually('the request has arrived', () => seen.requests === 1);
      return { limiter, permit, app, response, seen };
    }

    it('reaches the handler when it is admitted', async () => {
      const { permit, app, response } = await startWaiting();
      await using _ = app;

      assert.equal(app.handled, 0);
      permit.settle();
      assert.equal(await (await response).text(), 'hello');
    });

    it('leaves the queue when its client disconnects', async () => {
      const controller = new AbortController();
      const { limiter, permit, app, response, seen } = await startWaiting(controller.signal);
      await using _ = app;

      controller.abort();
      await assert.rejects(response);
      await eventually('the server has seen the disconnect', () => app.ended === 1);
      permit.settle();

      assert.equal((await limiter.reserve('a')).allowed, true);
      assert.deepEqual([app.handled, seen.denials], [0, 0]);
    });

    it('is denied when the limiter closes', async () => {
      const { limiter, app, response } = await startWaiting();
      await using _ = app;

      await limiter.close();
      assert.equal((await response).status, 429);
    });
  });
}

/** Tests the functions by which an application chooses plans and answers denied requests. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { createLimiter } from '../../src/library/index.ts';
import type { Denial } from '../../src/library/types/index.d.ts';
import { Evaluation } from '../../src/limiter/evaluation.ts';
import { MIDDLEWARE_FRAMEWORKS } from '../support/instances/middleware.ts';
import { eventually } from '../support/time/eventually.ts';

const WITH_PLANS = { name: 'api', rate: '1/1m', plans: { pro: { rate: '3/1m' } } } as const;
const quiet = { debug() {}, info() {}, warn() {}, error() {} };

for (const [name, serve] of Object.entries(MIDDLEWARE_FRAMEWORKS)) {
  describe(`the options of the adapter for ${name}`, () => {
    it('let a handler answer a denial, with the rate limit headers', async () => {
      const denials: Denial[] = [];
      const textOf = (denial: Denial): string => `denial ${denials.push(denial)}`;
      await using app = await serve(createLimiter({ name: 'api', rate: '1/1m' }), { textOf });

      assert.equal(await (await fetch(app.url)).text(), 'hello');
      const denied = await fetch(app.url);

      assert.deepEqual([denied.status, await denied.text()], [429, 'denial 1']);
      assert.match(denied.headers.get('RateLimit') ?? '', /^"api";a=0/);
      assert.deepEqual(denials[0]?.denied, ['api']);
      assert.equal(denials[0]?.retryAfterMs, Number(denied.headers.get('Retry-After')) * 1_000);
    });

    it('send a Unix time with the headers legacy-unix', async () => {
      await using app = await serve(createLimiter({ rate: '1/1m', headers: 'legacy-unix' }), {});
      const before = systemClock.now();
      const { headers } = await fetch(app.url);

      const resetAt = Number(headers.get('X-RateLimit-Reset')) * 1_000;
      assert.ok(
        resetAt >= before + 60_000 && resetAt < systemClock.now() + 61_000,
        String(resetAt),
      );
    });

    it('let no request pass if the handler for denials throws', async () => {
      const textOf = (): string => assert.fail('a bug of the application');
      await using app = await serve(createLimiter({ rate: '1/1m' }), { textOf });

      await fetch(app.url);
      assert.equal((await fetch(app.url)).ok, false);
      assert.equal(app.handled, 1);
    });

    it('choose the plan with a function', async () => {
      for (const [plan, quota] of [
        ['pro', 3],
        ['unknown', 1],
        [undefined, 1],
      ] as const) {
        const limiter = createLimiter({ ...WITH_PLANS, logger: quiet });
        await using app = await serve(limiter, { plan: async () => plan });

        for (let i = 0; i < 4; i++) await fetch(app.url);
        assert.equal(app.handled, quota, plan);
      }
    });
  });

  describe(`a bug in the adapter for ${name}`, () => {
    it('is logged if it comes after the response', async (t) => {
      const error = t.mock.fn();
      const limiter = createLimiter({ rate: '9/1m', logger: { ...quiet, error } });
      await using app = await serve(limiter);
      t.mock.method(Evaluation.prototype, 'settle', () => assert.fail('a planted bug'));

      assert.equal((await fetch(app.url)).status, 200);
      await eventually('the bug is logged', () => error.mock.callCount() === 1);
    });
  });
}

describe('a call', () => {
  it('has the numbers of its plan', async () => {
    const { take, reserve } = createLimiter(WITH_PLANS);

    assert.equal((await take('a', { plan: 'pro' })).remaining, 2);
    assert.equal((await reserve('a', { plan: 'pro' })).remaining, 1);
    assert.equal((await take('b')).remaining, 0);
  });

  it('reports when the rate with the fewest units is reset', async () => {
    const { take } = createLimiter({ algorithm: 'token-bucket', rate: ['2/1h', '10/1d'] });

    const { resetMs } = await take('a');
    assert.ok(Math.abs(resetMs - 1_800_000) <= 1, `${resetMs}`);
  });
});

/** The option `ban` of the library. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';

it('bans a key after its denials, until it is reset', async (t) => {
  const limiter = createLimiter({ rate: '1/1m', ban: { for: '1h', after: 2 } });
  t.after(limiter.close);

  assert.equal((await limiter.take('a')).allowed, true);
  assert.ok((await limiter.take('a')).retryAfterMs < 120_000);
  await limiter.take('a');

  const { allowed, retryAfterMs, remaining, denied } = await limiter.take('a');
  assert.deepEqual([allowed, remaining, denied], [false, 0, ['default']]);
  assert.ok(retryAfterMs > 3_000_000 && retryAfterMs <= 3_960_000, `${retryAfterMs} ms`);
  assert.equal((await limiter.take('b')).allowed, true);

  await limiter.reset('a');
  assert.equal((await limiter.take('a')).allowed, true);
});

it('does not report the ban as what is left of the limit', async (t) => {
  const limiter = createLimiter({ rate: '10/1m', ban: '1h' });
  t.after(limiter.close);

  const { remaining, resetMs } = await limiter.take('a', { cost: 3 });
  assert.equal(remaining, 7);
  assert.ok(resetMs < 120_000);
});

it('rejects the calls that could ban a key within its limit', async (t) => {
  const limiter = createLimiter({ rate: '10/1m', ban: '1h' });
  t.after(limiter.close);

  await assert.rejects(limiter.reserve('a', { cost: 10 }), /^TypeError: reserve: .* ban/);
  await assert.rejects(limiter.take('a', { wait: '1s' }), /^TypeError: wait: .* ban/);

  const call = await limiter.reserve('a', { cost: 0, wait: 0 });
  call.settle(3);
  assert.equal((await limiter.take('a')).remaining, 6);
});

/** A token bucket holds `burst` units, which can be more or fewer than its rate allows per window. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SearchResult } from '../../../src/accounts/search/search-schema.ts';
import type { LimitSummary } from '../../../src/admin/schemas.ts';
import { quotaLines } from '../../../src/cli/quota/quota-text.ts';
import { request } from '../../support/clients/http.ts';
import { startShop } from '../../support/instances/shop.ts';

const HOUR_MS = 3_600_000;
const BUCKET = { key: 'header:x-api-key', algorithm: 'token-bucket', rate: '5/1h', burst: 20 };

async function start(settings: object = {}) {
  const shop = await startShop({
    customers: 'header:x-api-key',
    headers: 'both',
    routes: [{ respond: {}, limits: ['bucket'] }],
    limits: { bucket: { ...BUCKET, ...settings } },
  });
  const send = () => request({ port: shop.app.port, headers: { 'x-api-key': 'k' } });
  const quota = async () => {
    const reply = await shop.admin('POST', '/v1/search', { text: 'header:x-api-key=k' });
    return (reply.json() as SearchResult).selected?.quotas?.[0] ?? assert.fail(reply.text());
  };
  const override = async (body: object) => {
    const reply = await shop.admin('PUT', '/v1/limits/bucket/overrides/k', body);
    assert.equal(reply.status, 200, reply.text());
    const [counter] = (await quota()).counters;
    return { ...(reply.json() as { burst?: number; warning?: string }), counter };
  };
  return { ...shop, send, quota, override };
}

describe('the numbers of a token bucket', () => {
  it('are its size, and the time in which it refills', async () => {
    await using shop = await start();
    const { limits } = (await shop.admin('GET', '/v1/limits')).json() as { limits: LimitSummary[] };
    const [limit = assert.fail()] = limits;
    assert.match(quotaLines(await shop.quota(), limit).join(), /^20 of 20 left \(5\/1h /);
    assert.equal(limit.burst, 20);

    for (let i = 0; i < 20; i++) await shop.send();

    const quota = await shop.quota();
    const [{ limit: perWindow, capacity, resetMs } = assert.fail()] = quota.counters;
    assert.deepEqual([perWindow, capacity, resetMs], [5, 20, 4 * HOUR_MS]);
    assert.match(quotaLines(quota, limit).join(), /^0 of 20 left .*, full in 4h$/);
  });

  it('are the same in the responses to clients', async () => {
    await using shop = await start();
    for (let i = 0; i < 9; i++) await shop.send();

    const reply = await shop.send();
    assert.equal(reply.header('ratelimit-policy'), '"bucket";q=5;w=3600');
    assert.equal(reply.header('ratelimit'), '"bucket";a=10;w=7200');
    const legacy = ['limit', 'remaining', 'reset'].map((name) =>
      reply.header(`x-ratelimit-${name}`),
    );
    assert.deepEqual(legacy, ['20', '10', '7200']);
  });
});

describe('an override of a token bucket that sets only a rate', () => {
  it('keeps the burst if the rate is not lower', async () => {
    await using shop = await start();
    for (const rate of ['10/1h', ['10/1h'], '5/1h', '1/1s']) {
      const { burst, counter } = await shop.override({ rate });
      assert.deepEqual([burst, counter?.capacity], [20, 20], String(rate));
    }
  });

  it('keeps the burst of a plan, and of the override that it replaces', async () => {
    await using shop = await start({ plans: { pro: { rate: '8/1h', burst: 40 } } });
    await shop.admin('PUT', '/v1/customers/k', { plan: 'pro' });
    assert.equal((await shop.override({ rate: '10/1h' })).counter?.capacity, 40);

    await shop.override({ rate: '10/1h', burst: 60 });
    assert.equal((await shop.override({ rate: '12/1h' })).counter?.capacity, 60);
  });

  it('does not take the burst of an override in the file that it leaves in force', async () => {
    await using shop = await start({ overrides: [{ key: 'partner-*', rate: '8/1h', burst: 900 }] });
    // The path has the hash of the key, which does not reveal whether the pattern matches.
    const { overridePath } = await shop.quota();
    const reply = await shop.admin('PUT', overridePath, { rate: '10/1h', unlessInFile: true });

    assert.partialDeepStrictEqual(reply.json(), { burst: 20 });
    assert.equal((await shop.send()).header('x-ratelimit-limit'), '20');
  });

  it('gets the count of its rate as its burst if that is larger, or if the rate is lower', async () => {
    await using shop = await start();
    for (const count of [100, 1]) {
      const { burst, warning, counter } = await shop.override({ rate: `${count}/1h` });
      assert.deepEqual([burst, warning, counter?.capacity], [undefined, undefined, count]);
    }
    assert.equal((await shop.override({ rate: '10/1h', burst: 2 })).counter?.capacity, 2);
  });

  it('says that several rates cannot keep the burst', async () => {
    await using shop = await start();
    const { burst, warning } = await shop.override({ rate: ['10/1h', '200/1d'] });
    assert.equal(burst, undefined);
    assert.match(warning ?? '', /^the burst falls from 20 to 10, because/);
  });
});

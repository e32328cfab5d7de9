/** Applications that take units of the same limits as gateways, with a real Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';
import type { Decision, LimiterOptions } from '../../src/library/types/index.d.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE, PATIENCE_MS } from '../support/time/patience.ts';

/** Limiters with different timeouts have connections of their own, like separate processes. */
const THREE_TIMEOUTS = [0, 1, 2].map((less) => `${PATIENCE_MS - less}ms`);

/** Collects warnings and errors. */
function logger() {
  const lines: string[] = [];
  const add = (fields: object, message: string): void =>
    void lines.push(`${message} ${JSON.stringify(fields)}`);
  return { lines, debug() {}, info() {}, warn: add, error: add };
}

function allowedOf(decisions: readonly Decision[]): number {
  return decisions.filter(({ allowed }) => allowed).length;
}

/**
 * @param options with `timeout` for limiters that use a connection of their own, like another
 *   process
 */
function limiterOn(
  { url }: Redis,
  { timeout = PATIENCE, ...options }: LimiterOptions & { readonly timeout?: string },
) {
  return createLimiter({ name: 'api', logger: logger(), redis: { url, timeout }, ...options });
}

describe('take', () => {
  it('admits exactly the limit, over all limiters, from the first call on', async () => {
    await using redis = await startRedis();
    const limiters = THREE_TIMEOUTS.map((timeout) => limiterOn(redis, { rate: '100/1m', timeout }));
    const calls = Array.from(
      { length: 600 },
      (_, i) => limiters[i % 3]?.take('user-1') as Promise<Decision>,
    );
    const decisions = await Promise.all(calls);
    assert.equal(allowedOf(decisions), 100);
    const denied = decisions.find(({ allowed }) => !allowed);
    assert.deepEqual([denied?.remaining, denied?.denied], [0, ['api']]);
    assert.ok((denied?.retryAfterMs ?? 0) > 30_000);
    await Promise.all(limiters.map(({ close }) => close()));
  });

  it('counts together with a gateway, by address, header and several parts', async () => {
    await using redis = await startRedis();
    const keys = {
      address: 'ip',
      header: 'header:x-api-key',
      both: ['header:authorization', 'ip'],
    } as const;
    const limits = Object.fromEntries(
      Object.entries(keys).map(([name, key]) => [name, { key, rate: '4/1m' }]),
    ) as {
      [name: string]: { key: string | readonly string[]; rate: '4/1m' };
    };
    const config = { url: redis.url, timeout: PATIENCE };
    const routes = Object.keys(keys).map((name) => ({
      match: { path: `/${name}` },
      respond: {},
      limits: [name],
    }));
    await using gateway = await startInProcess({ redis: config, routes, limits });
    const limiter = createLimiter({ limits, redis: config });
    const headers = { 'x-api-key': 'secret, with = signs', authorization: 'Bearer token' };
    const values = {
      address: '::ffff:127.0.0.1',
      header: headers['x-api-key'],
      both: [headers.authorization, '127.0.0.1'],
    };
    const checks = Object.entries(values).map(async ([name, value]) => {
      const send = async (): Promise<number> =>
        (await request({ port: gateway.port, path: `/${name}`, headers })).status;
      assert.equal((await limiter.take({ [name]: value }, { cost: 3 })).remaining, 1, name);
      assert.deepEqual([await send(), await send()], [200, 429], name);
      assert.equal((await limiter.take({ [name]: value })).allowed, false, name);
      await limiter.reset({ [name]: value });
      await eventually('the gateway knows of the reset', async () => (await send()) === 200);
    });
    await Promise.all(checks);
    await limiter.close();
  });

  it('applies the plan that a customer has at the gateway, and names the customer', async () => {
    await using redis = await startRedis();
    const api = { key: 'header:x-api-key', rate: '5/1m', plans: { pro: { rate: '50/1m' } } };
    const config = {
      redis: { url: redis.url, timeout: PATIENCE },
      limits: { api },
      routes: [{ respond: {}, limits: ['api'] }],
    };
    await using gateway = await startInProcess(config);
    const change = {
      method: 'PUT',
      headers: { 'content-type': 'application/json' },
      body: '{"plan":"pro","team":"Müller & Co"}',
    };
    assert.equal((await fetch(`${gateway.adminUrl}/v1/customers/key-1`, change)).status, 200);
    const limiter = createLimiter(gateway.configFile);
    assert.equal((await limiter.take('key-1')).remaining, 49);
    assert.equal((await limiter.take('key-2')).remaining, 4);

    const customerIn = (decision: object): object =>
      Object.fromEntries(Object.entries(decision).filter(([name]) => name.startsWith('customer')));
    const customerId = `credential=${hashText('key-1')}`;
    const expected = { customerId, customerTeam: 'Müller & Co', customerPlan: 'pro' };
    assert.deepEqual(customerIn(await limiter.take('key-1')), expected);
    assert.deepEqual(customerIn(await limiter.reserve('key-1', { cost: 51 })), expected);
    // Neither the option `plan` nor a customer's ID turns a key into a customer.
    for (const key of ['key-2', customerId, hashText('key-1'), 'key%2D1']) {
      assert.deepEqual(customerIn(await limiter.take(key, { plan: 'pro' })), {});
    }
    await limiter.close();
  });

  it('names no customer for a revoked key', async () => {
    await using redis = await startRedis();
    await using gateway = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      customers: 'header:x-api-key',
      block: ['header:x-api-key=in-file'],
      limits: { api: { key: 'header:x-api-key', rate: '5/1m' } },
      routes: [{ respond: {}, limits: ['api'] }],
    });
    const change = async (method: string, path: string, value: object): Promise<void> => {
      const headers = { 'content-type': 'application/json' };
      const body = JSON.stringify(value);
      const response = await fetch(`${gateway.adminUrl}/v1/${path}`, { method, headers, body });
      assert.equal(response.status, 200, await response.text());
    };
    const keys = ['in-file', 'blocked', 'debtor', 'leaked', 'in-grace'];
    for (const key of keys) await change('PUT', `customers/${key}`, { team: key });
    await change('PUT', 'blocked/header:x-api-key=blocked', {});
    await change('PUT', 'blocked/customer:team=debtor', {});
    await change('POST', 'customers/leaked/rotate', { key: 'new-1', grace: '0s' });
    await change('POST', 'customers/in-grace/rotate', { key: 'new-2', grace: '1h' });

    const limiter = createLimiter(gateway.configFile);
    const teams: string[] = [];
    for (const key of [...keys, 'new-1']) teams.push((await limiter.take(key)).customerTeam ?? '');
    await limiter.close();
    assert.deepEqual(teams, ['', '', '', '', 'in-grace', 'leaked']);
  });

  it('charges all limits or none', async () => {
    const limiter = createLimiter({
      limits: { small: { rate: '1/1m' }, large: { rate: '10/1m' } },
    });
    const key = { small: 'a', large: 'b' };
    assert.equal((await limiter.take(key)).allowed, true);
    assert.deepEqual((await limiter.take(key)).denied, ['small']);
    assert.equal((await limiter.take({ large: 'b' })).remaining, 8);
    await limiter.close();
  });

  it('suggests no retry if the cost is above the limit', async () => {
    const { take } = createLimiter({
      limits: { small: { rate: '5/1m' }, large: { rate: '10/1m' } },
    });
    const key = { small: 'a', large: 'a' };
    const decision = {
      allowed: false,
      retryAfterMs: Number.POSITIVE_INFINITY,
      remaining: 5,
      resetMs: 0,
      denied: ['small'],
    };
    assert.deepEqual(await take(key, { cost: 6 }), decision);
    assert.equal((await take(key, { cost: 5 })).allowed, true);
    assert.ok((await take(key, { cost: 5 })).retryAfterMs < 70_000);
  });

  it('names limits in shadow mode that would deny', async () => {
    const { take } = createLimiter({ rate: '1/1m', mode: 'shadow' });
    assert.deepEqual((await take('a')).denied, []);
    const { allowed, denied } = await take('a');
    assert.deepEqual([allowed, denied], [true, ['default']]);
  });

  it('rejects wrong keys and costs, which would give many users one counter', async () => {
    const one = createLimiter({ rate: '10/1m' });
    const pair = createLimiter({ rate: '10/1m', key: ['ip', 'header:x-api-key'] });
    const permits = createLimiter({ algorithm: 'concurrency', max: 1 });
    const named = createLimiter({ limits: { a: { rate: '10/1m' }, b: { rate: '10/1m' } } });
    const missing = undefined as unknown as string;
    const objects = [
      {},
      new Date(0),
      Promise.resolve('a'),
      new Map([['default', 'a']]),
    ] as unknown as readonly string[];
    const wrong = [
      missing,
      '',
      Number.NaN,
      [],
      ['a', ''],
      { other: 'a' },
      { default: missing },
      ...objects,
    ];
    const calls = [
      ...wrong.map((key) => one.take(key)),
      ...[-1, 0.5, Number.NaN, 2 ** 40].map((cost) => one.take('a', { cost })),
      ...[
        pair.take('a'),
        pair.take(['a', 'b', 'c']),
        permits.take('a'),
        named.take('a'),
        one.reserve(missing),
        one.reset(''),
      ],
    ];
    for (const [i, call] of calls.entries()) await assert.rejects(call, TypeError, `call ${i}`);
    assert.equal((await one.take('a')).remaining, 9);
  });

  it('counts by numbers, and by the combination of several values', async () => {
    const limiter = createLimiter({ rate: '10/1m' });
    const keys = [7, '7', ['7', 'a'], ['7', 'b'], ['7,', 'a']];
    const decisions = await Promise.all(keys.map((key) => limiter.take(key)));
    assert.deepEqual(
      decisions.map(({ remaining }) => remaining),
      [9, 8, 9, 9, 9],
    );
  });

  it('stores no personal data: hashes what is not an address', async () => {
    await using redis = await startRedis();
    const limiter = limiterOn(redis, { rate: '10/1m' });
    await limiter.take('user@example.com');
    assert.doesNotMatch(await redis.cli('KEYS', '*'), /example/);
    await limiter.close();
  });
});

describe('reserve', () => {
  it('charges an estimate, and settles what was used', async () => {
    const limiter = createLimiter({ rate: '100/1m' });
    const call = await limiter.reserve('a', { cost: 4_000 });
    assert.deepEqual(
      [call.allowed, call.remaining],
      [true, 0],
      'an estimate above the limit is reduced to the limit',
    );
    call.settle(30);
    call.settle(90);
    assert.equal((await limiter.take('a')).remaining, 69);
    const denied = await limiter.reserve('a', { cost: 80 });
    denied.settle(80);
    assert.deepEqual([denied.allowed, (await limiter.take('a')).remaining], [false, 68]);
  });

  it('holds a permit until it is settled', async () => {
    const limiter = createLimiter({ algorithm: 'concurrency', max: 1 });
    const first = await limiter.reserve('a');
    const second = await limiter.reserve('a');
    assert.deepEqual([first.allowed, second.allowed, second.retryAfterMs], [true, false, 1_000]);
    first.settle();
    assert.equal((await limiter.reserve('a')).allowed, true);
  });
});

describe('several limiters', () => {
  it('share one connection and one heartbeat, until the last one is closed', async () => {
    await using redis = await startRedis();
    const limiters = Array.from({ length: 10 }, (_, i) =>
      limiterOn(redis, { name: `limit-${i}`, rate: '5/1m' }),
    );
    await Promise.all(limiters.map(({ take }) => take('a')));
    const clients = async (): Promise<number> =>
      (await redis.cli('CLIENT', 'LIST')).match(/name=sluice-/g)?.length ?? 0;
    assert.equal(await clients(), 1);
    assert.equal(await redis.cli('ZCARD', 'sluice:{fleet}:instances'), '1');
    await Promise.all(limiters.slice(1).flatMap(({ close }) => [close(), close()]));
    assert.equal((await limiters[0]?.take('a'))?.remaining, 3);
    await limiters[0]?.close();
    await eventually('the connection is closed', async () => (await clients()) === 0);
  });

  it('cannot have the same name and different rates', async () => {
    await using redis = await startRedis();
    const first = limiterOn(redis, { rate: '5/1m' });
    assert.throws(
      () => limiterOn(redis, { rate: '6/1m' }),
      /^TypeError: api: another limiter has this name but different rates/,
    );
    const same = limiterOn(redis, { rate: '5/1m' });
    await Promise.all([first.close(), same.close()]);
    await limiterOn(redis, { rate: '6/1m' }).close();
  });
});

describe('outages', () => {
  it('Redis crashes under load: no call fails, and the excess is within its bound', async () => {
    await using redis = await startRedis();
    const limiters = THREE_TIMEOUTS.map((timeout) => limiterOn(redis, { rate: '30/1h', timeout }));
    const takeAll = (): Promise<Decision[]> => Promise.all(limiters.map(({ take }) => take('a')));
    const scores = async (): Promise<readonly number[]> =>
      (await redis.cli('ZRANGE', 'sluice:{fleet}:instances', '0', '-1', 'WITHSCORES'))
        .split('\n')
        .map(Number)
        .filter((n) => n > 1e12);
    let allowed = 0;
    for (let i = 0; i < 5; i++) allowed += allowedOf(await takeAll());
    const before = Math.max(
      ...(await eventually(
        'all are registered',
        async () => (await scores()).length === 3 && scores(),
      )),
    );
    await eventually('each knows the others', async () =>
      (await scores()).every((score) => score > before),
    );
    const crash = redis.kill9();
    for (let i = 0; i < 200; i++) allowed += allowedOf(await takeAll());
    await crash;
    for (let i = 0; i < 200; i++) allowed += allowedOf(await takeAll());
    assert.ok(allowed >= 30 && allowed <= 50, `${allowed} allowed`);
    await assert.rejects(limiters[0]?.reset('a') as Promise<void>, /redis/);
    assert.equal((await limiters[0]?.take('a'))?.allowed, false, 'the failed reset has no effect');
    await Promise.all(limiters.map(({ close }) => close()));
  });

  it('Redis refuses the password: logs why, and applies onFailure', async () => {
    await using redis = await startRedis();
    await redis.cli('CONFIG', 'SET', 'requirepass', 'right');
    const log = logger();
    const limiter = createLimiter({
      name: 'api',
      rate: '5/1m',
      logger: log,
      redis: { url: redis.url.replace('//', '//:wrong@'), timeout: PATIENCE },
    });
    assert.equal(
      allowedOf(await Promise.all(Array.from({ length: 9 }, () => limiter.take('a')))),
      5,
    );
    await limiter.close();
    assert.match(log.lines.join('\n'), /limits are not shared, applying onFailure .*WRONGPASS/);
  });
});

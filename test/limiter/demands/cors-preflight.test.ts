/** How limits count a CORS preflight, which browsers send without credentials. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { LimitConfig } from '../../../src/config/config.ts';
import { isPreflight, preflightPolicy } from '../../../src/limiter/demands/preflight.ts';
import type { FactParts } from '../../support/instances/limiter.ts';
import {
  API_KEY,
  bench,
  concurrency,
  facts,
  limit,
  OVERRIDE,
} from '../../support/instances/limiter.ts';

const HEADERS = { origin: 'https://app.example.com', 'access-control-request-method': 'PUT' };
const preflight = (parts: FactParts = {}) =>
  facts({ method: 'OPTIONS', headers: HEADERS, ...parts });

const ONCE: Partial<LimitConfig> = { rates: [{ count: 1, windowMs: 60_000 }] };

describe('a preflight', () => {
  it('is charged only to a separate counter with ten times the limit', async () => {
    const { set } = bench([limit(ONCE)]);
    for (let i = 0; i < 10; i++) assert.equal((await set.decide(preflight())).response, undefined);
    const denied = await set.decide(preflight());
    assert.equal(denied.response?.status, 429);
    assert.deepEqual(denied.headers, ['Retry-After', '13']);
    assert.equal((await set.decide(facts())).response, undefined);
    assert.equal((await set.decide(facts())).response?.status, 429);
  });

  it('does not need the key, because browsers do not send it', async () => {
    const limits = limit({
      ...ONCE,
      key: [[API_KEY]],
      whenMissing: 'deny',
      overrides: [
        { ...OVERRIDE, key: 'partner-*', unlimited: true },
        { ...OVERRIDE, key: '*', deny: true },
      ],
    });
    const { set } = bench([limits]);
    for (let i = 0; i < 10; i++) assert.equal((await set.decide(preflight())).response, undefined);
    assert.equal((await set.decide(preflight())).response?.status, 429);
    assert.equal((await set.decide(preflight({ ip: '192.0.2.2' }))).response, undefined);
    const [explained] = set.explain(preflight());
    assert.deepEqual(explained?.counters, ['per-client:preflight.l.1m:ip=192.0.2.1']);
    assert.deepEqual(explained?.policies, ['CORS preflights: 10/1m sliding-window']);
  });

  const SHARED_KEYS: Record<string, LimitConfig['key']> = {
    global: [[{ kind: 'global' }]],
    route: [[{ kind: 'route' }]],
    'header:x-api-key|global': [[API_KEY, { kind: 'global' }]],
  };
  for (const [name, key] of Object.entries(SHARED_KEYS)) {
    it(`counts only by its address under the key ${name}`, async () => {
      const { set } = bench([limit({ ...ONCE, key })]);
      const allowedByAddress: number[] = [];
      for (let host = 1; host <= 6; host++) {
        let allowed = 0;
        for (let i = 0; i < 20; i++) {
          const { response } = await set.decide(preflight({ ip: `192.0.2.${host}` }));
          if (response === undefined) allowed += 1;
        }
        allowedByAddress.push(allowed);
      }
      assert.deepEqual(allowedByAddress, [2, 2, 2, 2, 2, 2]);
      assert.equal(set.explain(preflight())[0]?.counters.length, 1);
    });
  }

  it('is bounded for all addresses together by a concurrency limit', async () => {
    const { set } = bench([concurrency({ max: 1, key: [[{ kind: 'global' }]] })]);
    const statuses: (number | undefined)[] = [];
    for (let host = 1; host <= 11; host++)
      statuses.push((await set.decide(preflight({ ip: `192.0.2.${host}` }))).response?.status);
    assert.deepEqual(statuses, [...Array(10).fill(undefined), 429]);
  });

  it('has no smaller share under a key with its address', async () => {
    const { set } = bench([limit({ ...ONCE, key: [[{ kind: 'ip' }], [{ kind: 'route' }]] })]);
    for (let i = 0; i < 10; i++) assert.equal((await set.decide(preflight())).response, undefined);
  });

  it('is denied if the client is blocked', async () => {
    const { set } = bench([limit({ overrides: [{ ...OVERRIDE, key: '192.0.2.1', deny: true }] })]);
    assert.equal((await set.decide(preflight())).response?.status, 403);
  });

  it('uses the numbers of an override', () => {
    const rates = [{ count: 50, windowMs: 60_000 }];
    const { set } = bench([limit({ overrides: [{ ...OVERRIDE, key: '192.0.2.1', rates }] })]);
    assert.match(set.explain(preflight())[0]?.policies[0] ?? '', /500\/1m/);
  });

  it('does not use the permit of a request', async () => {
    const { set } = bench([concurrency({ max: 1 })]);
    const held = await set.decide(preflight());
    assert.equal((await set.decide(facts())).response, undefined);
    held.charges?.settle();
  });

  it('has neither credentials nor a body', () => {
    assert.equal(isPreflight(preflight()), true);
    assert.equal(isPreflight(preflight({ method: 'GET' })), false);
    assert.equal(isPreflight(facts({ method: 'OPTIONS' })), false);
    for (const extra of [
      { cookie: 'a=b' },
      { authorization: 'Basic eDp5' },
      { 'content-length': '7' },
    ]) {
      assert.equal(isPreflight(preflight({ headers: { ...HEADERS, ...extra } })), false);
    }
  });
});

it('keeps a limit that cannot be multiplied without rounding errors', () => {
  const large = {
    algorithm: 'sliding-window',
    limit: 2 ** 31,
    windowMs: 1_000,
  } as const;
  assert.equal(preflightPolicy(large), large);
  const bucket = { algorithm: 'token-bucket', limit: 10, windowMs: 1_000, burst: 20 } as const;
  assert.deepEqual(preflightPolicy(bucket), { ...bucket, limit: 100, burst: 200 });
});

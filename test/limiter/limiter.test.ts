import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import {
  API_KEY,
  bench,
  concurrency,
  facts,
  field,
  limit,
  OVERRIDE,
} from '../support/instances/limiter.ts';

function sync(outcome: RequestDecision | Promise<RequestDecision>): RequestDecision {
  assert.ok(!(outcome instanceof Promise), 'decided synchronously');
  return outcome;
}

function problemOf(outcome: RequestDecision): Record<string, unknown> {
  return JSON.parse(outcome.response?.body ?? 'null');
}

describe('a request under one limit', () => {
  it('passes until the limit is reached, then gets the documented 429 response', () => {
    const { set, local } = bench([limit()]);
    for (const remaining of [2, 1, 0]) {
      const decision = sync(set.decide(facts()));
      assert.equal(decision.kind, 'pass');
      const { charges: _charges, sender: _sender, ...passed } = decision;
      assert.deepEqual(passed, {
        kind: 'pass',
        headers: [
          'RateLimit-Policy',
          '"per-client";q=3;w=60',
          'RateLimit',
          `"per-client";a=${remaining};w=${Math.max(1, remaining) * 20}`,
        ],
        denied: [],
        shadowDenied: [],
        keys: [],
      });
    }
    const denial = sync(set.decide(facts()));
    assert.equal(denial.response?.status, 429);
    assert.deepEqual(problemOf(denial), {
      type: 'https://iana.org/assignments/http-problem-types#quota-exceeded',
      title: 'Request cannot be satisfied as assigned quota has been exceeded',
      status: 429,
      detail: 'Rate limit exceeded. Retry in 13 seconds.',
      'violated-policies': ['per-client'],
    });
    assert.deepEqual(denial.headers, [
      'RateLimit-Policy',
      '"per-client";q=3;w=60',
      'RateLimit',
      '"per-client";a=0;w=13',
      'Retry-After',
      '13',
    ]);
    assert.deepEqual(denial.denied, ['per-client']);
    assert.deepEqual(
      denial.keys?.map(({ explain: _, ...key }) => key),
      [{ limit: 'per-client', plain: '192.0.2.1', hashed: '192.0.2.1' }],
    );
    assert.equal(local.total, 3);
  });

  it('gets a retry time of at least one second', () => {
    const { set, local } = bench([limit({ rates: [{ count: 1, windowMs: 1_000 }] })]);
    local.retryAfterMs = 0;
    sync(set.decide(facts()));
    assert.equal(field(sync(set.decide(facts())).headers, 'Retry-After'), '1');
  });

  it('is counted by its key', () => {
    const { set } = bench([limit({ rates: [{ count: 1, windowMs: 60_000 }] })]);
    assert.equal(sync(set.decide(facts({ ip: '192.0.2.1' }))).response, undefined);
    assert.equal(sync(set.decide(facts({ ip: '192.0.2.2' }))).response, undefined);
    assert.equal(sync(set.decide(facts({ ip: '192.0.2.1' }))).response?.status, 429);
  });

  it('is reported to telemetry, with the decision time', () => {
    const { set, events, clock, local } = bench([
      limit({ rates: [{ count: 1, windowMs: 60_000 }] }),
    ]);
    const reserve = local.reserve.bind(local);
    local.reserve = (checks) => {
      clock.advance(2);
      return reserve(checks);
    };
    sync(set.decide(facts()));
    sync(set.decide(facts()));
    assert.deepEqual(events, [
      'time local 0.002',
      'decision per-client local allowed',
      'time local 0.002',
      'decision per-client local denied',
    ]);
  });

  it('is denied if one of several rates is used up, and the response names that rate', () => {
    const rates = [
      { count: 2, windowMs: 1_000 },
      { count: 100, windowMs: 60_000 },
    ];
    const { set, local } = bench([limit({ rates })]);
    const [first] = [sync(set.decide(facts())), sync(set.decide(facts()))];
    assert.equal(
      field(first.headers, 'RateLimit-Policy'),
      '"per-client/1s";q=2;w=1, "per-client/1m";q=100;w=60',
    );
    assert.equal(
      field(first.headers, 'RateLimit'),
      '"per-client/1s";a=1;w=1, "per-client/1m";a=99;w=60',
    );
    const denial = sync(set.decide(facts()));
    assert.deepEqual(problemOf(denial)['violated-policies'], ['per-client/1s']);
    assert.deepEqual(denial.denied, ['per-client']);
    // The other rate was not charged either, as its header shows.
    assert.equal(
      field(denial.headers, 'RateLimit'),
      '"per-client/1s";a=0;w=13, "per-client/1m";a=98;w=59',
    );
    assert.equal(local.total, 4);
  });

  it('passes without headers if no limit applies', () => {
    const { set, local } = bench([limit({ key: [[API_KEY]] })]);
    assert.equal(set.decide(facts()), UNLIMITED);
    assert.equal(bench([]).set.decide(facts()), UNLIMITED);
    assert.equal(local.groups.length, 0);
  });

  it('without its key is denied by `whenMissing: deny`, which names the missing header', () => {
    const { set, events } = bench([limit({ key: [[API_KEY]], whenMissing: 'deny' })]);
    const denial = sync(set.decide(facts()));
    assert.equal(denial.response?.status, 429);
    assert.deepEqual(denial.headers, []);
    assert.equal(problemOf(denial)['title'], 'Request lacks the key of a rate limit');
    assert.equal(problemOf(denial)['detail'], 'Missing from the request: header x-api-key.');
    assert.deepEqual(denial.denied, ['per-client']);
    assert.deepEqual(events, ['decision per-client local denied']);
  });

  it('uses the matching override', () => {
    const { set } = bench([
      limit({
        key: [[API_KEY]],
        overrides: [
          { ...OVERRIDE, key: 'partner-*', rates: [{ count: 5_000, windowMs: 60_000 }] },
          { ...OVERRIDE, key: 'internal', unlimited: true },
        ],
      }),
    ]);
    const policy = (key: string): string | undefined =>
      field(sync(set.decide(facts({ headers: { 'x-api-key': key } }))).headers, 'RateLimit-Policy');
    assert.equal(policy('partner-1'), '"per-client";q=5000;w=60');
    assert.equal(policy('other'), '"per-client";q=3;w=60');
    assert.equal(policy('internal'), undefined);
  });

  it('is denied with 403 if an override blocks its key, without charges', () => {
    const other = limit({ name: 'other' });
    const blocking = limit({ overrides: [{ ...OVERRIDE, key: '192.0.2.0/24', deny: true }] });
    const { set, local, events } = bench([other, blocking]);
    const denied = sync(set.decide(facts({ ip: '192.0.2.7' })));
    assert.equal(denied.response?.status, 403);
    assert.deepEqual(denied.keys, [
      { limit: denied.denied[0], plain: '192.0.2.7', hashed: '192.0.2.7' },
    ]);
    assert.deepEqual(problemOf(denied), {
      type: 'about:blank',
      title: 'Forbidden',
      status: 403,
      detail: 'This client is blocked.',
      'violated-policies': ['per-client'],
    });
    assert.deepEqual([denied.denied, denied.headers], [['per-client'], []]);
    assert.equal(local.total, 0);
    assert.deepEqual(events, ['decision per-client local denied']);
    assert.equal(
      set.explain(facts({ ip: '192.0.2.7' }))[1]?.reason,
      'an override blocks this key: 403',
    );
    assert.equal(sync(set.decide(facts({ ip: '198.51.100.7' }))).response, undefined);
  });

  it('is only reported if a limit in shadow mode blocks its key', () => {
    const overrides = [{ ...OVERRIDE, key: '192.0.2.7', deny: true }];
    const { set } = bench([limit({ mode: 'shadow', overrides })]);
    const { response, shadowDenied } = sync(set.decide(facts({ ip: '192.0.2.7' })));
    assert.deepEqual([response, shadowDenied], [undefined, ['per-client']]);
  });
});

describe('the cost of a request', () => {
  const costly = limit({
    cost: { request: { header: 'x-cost' } },
    rates: [{ count: 10, windowMs: 60_000 }],
  });

  it('is read from the header, and defaults to 1', () => {
    const { set, local } = bench([costly]);
    sync(set.decide(facts({ headers: { 'x-cost': '4' } })));
    sync(set.decide(facts()));
    assert.equal(local.total, 5);
  });

  it('causes a 400 without charges to other keys than the address if it is invalid', () => {
    const key = [[{ kind: 'global' }]] as const;
    const { set, local, events } = bench([limit({ name: 'other', key }), { ...costly, key }]);
    for (const text of [
      '',
      '0',
      '-1',
      '1.5',
      '1e3',
      'many',
      '2147483649',
      '1, 2',
      '99999999999999999999',
    ]) {
      const denial = sync(set.decide(facts({ headers: { 'x-cost': text } })));
      assert.equal(denial.response?.status, 400, text);
      assert.match(String(problemOf(denial)['detail']), /x-cost/);
      assert.deepEqual(denial.denied, []);
    }
    assert.equal(local.total, 0);
    assert.deepEqual(events, []);
  });

  it('above the limit causes a 429 without Retry-After, because no retry can succeed', () => {
    const { set, local } = bench([costly]);
    const decide = (cost: string, limits = set) =>
      sync(limits.decide(facts({ headers: { 'x-cost': cost } })));
    for (const cost of ['11', '2147483648']) {
      const denial = decide(cost);
      assert.deepEqual([denial.response?.status, denial.denied], [429, ['per-client']]);
      assert.ok(!denial.headers.includes('Retry-After'));
      assert.equal(
        problemOf(denial)['detail'],
        'This request costs more than its rate limit allows.',
      );
    }
    assert.equal(local.total, 0);
    assert.equal(decide('10').response, undefined);
    assert.ok(decide('10').headers.includes('Retry-After'));
  });
});

describe('a request under several limits', () => {
  it('is charged to all of them or to none, even with different sharing strategies', async () => {
    const { set, local, redis } = bench([
      limit({ name: 'shared', sharing: 'redis', rates: [{ count: 2, windowMs: 60_000 }] }),
      limit({ name: 'own', sharing: 'local', rates: [{ count: 5, windowMs: 60_000 }] }),
    ]);
    for (let i = 0; i < 2; i++) assert.equal((await set.decide(facts())).response, undefined);
    const denial = await set.decide(facts());
    assert.deepEqual(denial.denied, ['shared']);
    assert.equal(local.total, 2);
    assert.equal(redis.total, 2);
    assert.equal(local.refunds, 1);
    // In the order of the route, with the units that remain after the refund.
    assert.equal(field(denial.headers, 'RateLimit'), '"shared";a=0;w=13, "own";a=3;w=36');
  });

  it('is checked in memory first, so a denial there saves the round trip', async () => {
    const { set, redis } = bench([
      limit({ name: 'shared', sharing: 'redis' }),
      limit({ name: 'own', sharing: 'local', rates: [{ count: 1, windowMs: 60_000 }] }),
    ]);
    await set.decide(facts());
    const trips = redis.groups.length;
    const denial = sync(set.decide(facts()));
    assert.deepEqual(denial.denied, ['own']);
    assert.equal(redis.groups.length, trips);
    assert.equal(field(denial.headers, 'RateLimit-Policy'), '"shared";q=3;w=60, "own";q=1;w=60');
    assert.equal(field(denial.headers, 'RateLimit'), '"own";a=0;w=13');
  });

  it('gets the longest retry time', () => {
    const { set, local } = bench([
      limit({ name: 'a', rates: [{ count: 1, windowMs: 60_000 }] }),
      limit({ name: 'b', rates: [{ count: 1, windowMs: 60_000 }] }),
    ]);
    sync(set.decide(facts()));
    const reserve = local.reserve.bind(local);
    local.reserve = (checks) => {
      const answer = reserve(checks);
      assert.ok(!(answer instanceof Promise));
      return {
        ...answer,
        decisions: answer.decisions.map(
          (v, i) => v && { ...v, retryAfterMs: i === 0 ? 59_001 : 100 },
        ),
      };
    };
    const denial = sync(set.decide(facts()));
    assert.deepEqual(problemOf(denial)['violated-policies'], ['a', 'b']);
    assert.equal(field(denial.headers, 'Retry-After'), '60');
  });

  it('is charged once if a route names a limit twice', () => {
    const { compiled, local } = bench([limit()]);
    const set = compiled.set([{ name: 'per-client' }, { name: 'per-client' }]);
    sync(set.decide(facts()));
    assert.deepEqual(set.names, ['per-client']);
    assert.equal(local.total, 1);
  });

  it('unknown limits and sharing strategies cause an error', () => {
    const { compiled } = bench([limit()]);
    assert.throws(() => compiled.set([{ name: 'per-cleint' }]), /no limit is called per-cleint/);
    assert.throws(
      () => bench([limit({ sharing: 'redis' })], { strategies: new Map() }),
      /sharing redis is not running/,
    );
  });
});

describe('a limit in shadow mode', () => {
  const shadow = limit({ name: 'trial', mode: 'shadow', rates: [{ count: 1, windowMs: 60_000 }] });

  it('does not deny requests, reports denials, and adds no headers', () => {
    const { set, events, local } = bench([shadow, limit()]);
    assert.deepEqual(sync(set.decide(facts())).shadowDenied, []);
    const second = sync(set.decide(facts()));
    assert.equal(second.response, undefined);
    assert.deepEqual(second.shadowDenied, ['trial']);
    assert.deepEqual(second.denied, []);
    assert.equal(field(second.headers, 'RateLimit-Policy'), '"per-client";q=3;w=60');
    assert.ok(events.includes('decision trial local shadow_denied'));
    assert.equal(local.total, 3);
  });

  it('is charged only if the request passes', () => {
    const { set, local } = bench([
      limit({ rates: [{ count: 1, windowMs: 60_000 }] }),
      { ...shadow, rates: [{ count: 9, windowMs: 60_000 }] },
    ]);
    for (let i = 0; i < 3; i++) sync(set.decide(facts()));
    assert.equal(local.total, 2);
  });

  it('is charged on all of its rates or on none, as in enforce mode', () => {
    const rates = [
      { count: 1, windowMs: 1_000 },
      { count: 9, windowMs: 60_000 },
    ];
    const { set, local } = bench([{ ...shadow, rates }]);
    for (let i = 0; i < 3; i++) assert.equal(sync(set.decide(facts())).response, undefined);
    assert.deepEqual([...local.used.values()], [1, 1]);
  });

  it('denies no request by a cached denial', async () => {
    const { set, redis } = bench([limit(), { ...shadow, sharing: 'redis' }]);
    const denial = { allowed: false, remaining: 0, retryAfterMs: 1_000, resetMs: 1_000, at: 0 };
    redis.knownDenial = () => ({ ...denial, by: 'memory' });
    assert.equal((await set.decide(facts())).kind, 'pass');
  });

  it('does not supply the response to the denial of another limit', () => {
    const response = { status: 418, body: undefined, contentType: 'text/plain', headers: {} };
    const { set } = bench([{ ...shadow, response }, limit({ rates: shadow.rates })]);
    sync(set.decide(facts()));
    assert.equal(sync(set.decide(facts())).response?.status, 429);
  });

  it('ignores missing keys and invalid costs', () => {
    const missing = bench([{ ...shadow, key: [[API_KEY]], whenMissing: 'deny' }]);
    assert.deepEqual(sync(missing.set.decide(facts())).shadowDenied, ['trial']);
    assert.deepEqual(missing.events, ['decision trial local shadow_denied']);
    const cost = bench([{ ...shadow, cost: { request: { header: 'x-cost' } } }]);
    assert.equal(cost.set.decide(facts({ headers: { 'x-cost': 'x' } })), UNLIMITED);
  });
});

describe('concurrency', () => {
  it('holds a permit until the exchange has ended, and releases it once', () => {
    const { set, local } = bench([concurrency({ max: 1 })]);
    const first = sync(set.decide(facts()));
    assert.equal(first.response, undefined);
    assert.equal(
      field(first.headers, 'RateLimit-Policy'),
      '"in-flight";q=1;qu="concurrent-requests"',
    );
    assert.equal(field(first.headers, 'RateLimit'), '"in-flight";a=0');
    const denial = sync(set.decide(facts()));
    assert.equal(denial.response?.status, 429);
    assert.equal(field(denial.headers, 'RateLimit'), '"in-flight";a=0;w=1');
    assert.equal(field(denial.headers, 'Retry-After'), '1');
    assert.equal(denial.charges, undefined);
    first.charges?.settle();
    first.charges?.settle();
    assert.equal(local.releases, 1);
    assert.equal(sync(set.decide(facts())).response, undefined);
  });

  it('holds no permit for a request that another limit denies', async () => {
    const { set, local } = bench([
      concurrency({ max: 1 }),
      limit({ sharing: 'redis', rates: [{ count: 1, windowMs: 60_000 }] }),
    ]);
    (await set.decide(facts())).charges?.settle();
    const denial = await set.decide(facts());
    assert.deepEqual(denial.denied, ['per-client']);
    assert.equal(denial.charges, undefined);
    assert.equal(local.permits.size, 0);
  });

  it('in shadow mode releases only acquired permits', () => {
    const { set, local } = bench([concurrency({ max: 1, mode: 'shadow' })]);
    const held = sync(set.decide(facts()));
    const over = sync(set.decide(facts()));
    assert.deepEqual(over.shadowDenied, ['in-flight']);
    over.charges?.settle();
    held.charges?.settle();
    assert.equal(local.permits.size, 0);
  });
});

describe('a reload', () => {
  it('keeps counters if only the numbers change, but not if window or algorithm do', () => {
    const base = limit({ rates: [{ count: 3, windowMs: 60_000 }] });
    const { limiter, local } = bench([base]);
    const used = (changed: Partial<typeof base>): number => {
      local.used.clear();
      const before = limiter.compile([base]).set([{ name: 'per-client' }]);
      sync(before.decide(facts()));
      sync(
        limiter
          .compile([{ ...base, ...changed }])
          .set([{ name: 'per-client' }])
          .decide(facts()),
      );
      return Math.max(...local.used.values());
    };
    assert.equal(used({}), 2);
    assert.equal(used({ rates: [{ count: 50, windowMs: 60_000 }] }), 2);
    assert.equal(used({ rates: [{ count: 3, windowMs: 61_000 }] }), 1);
    assert.equal(used({ algorithm: 'fixed-window' }), 1);
  });

  it('can change the header style', () => {
    const { limiter } = bench([]);
    const set = limiter.compile([limit()], 'legacy').set([{ name: 'per-client' }]);
    assert.equal(field(sync(set.decide(facts())).headers, 'X-RateLimit-Limit'), '3');
  });
});

describe('a counter', () => {
  it('has a unique name of at most 200 printable ASCII characters, without spaces', () => {
    const counters = new Set<string>();
    for (const name of ['a', 'a:b', `${'n'.repeat(300)}1`, `${'n'.repeat(300)}2`]) {
      for (const key of ['k', 'k:k', ' é ', 'x'.repeat(5_000), `${'x'.repeat(5_000)}y`]) {
        const rates = [
          { count: 3, windowMs: 1_000 },
          { count: 3, windowMs: 60_000 },
        ];
        const { set, local } = bench([limit({ name, key: [[API_KEY]], rates })]);
        sync(set.decide(facts({ headers: { 'x-api-key': key } })));
        for (const check of local.groups.flat()) counters.add(check.counter);
      }
    }
    assert.equal(counters.size, 4 * 5 * 2);
    for (const counter of counters) assert.match(counter, /^[!-~]{1,200}$/);
  });
});

describe('an unexpected exception', () => {
  const broken = { ...facts(), header: () => assert.fail('broken facts') };

  it('ends the request with a 500 and is logged', () => {
    const { set, logged } = bench([limit({ key: [[API_KEY]] })]);
    assert.equal(sync(set.decide(broken)).response?.status, 500);
    assert.equal(logged.length, 1);
    assert.match(logged[0] ?? '', /broken facts/);
  });

  it('does not keep the permit of the request after its end', () => {
    for (const onFailure of ['allow', 'deny'] as const) {
      const telemetry = { ...silentTelemetry, decision: () => assert.fail('broken telemetry') };
      const { set, local } = bench([concurrency({ onFailure })], { telemetry });
      sync(set.decide(facts())).charges?.settle();
      assert.deepEqual([local.groups.length, local.permits.size], [1, 0]);
    }
  });
});

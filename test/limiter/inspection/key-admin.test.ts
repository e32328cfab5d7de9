import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  API_KEY,
  bench,
  concurrency,
  facts,
  IP,
  limit,
  OVERRIDE,
} from '../../support/instances/limiter.ts';
import { outage } from '../../support/stand-ins/memory-strategy.ts';

const keyed = limit({
  key: [[API_KEY, IP]],
  sharing: 'redis',
  rates: [
    { count: 3, windowMs: 1_000 },
    { count: 100, windowMs: 60_000 },
  ],
  overrides: [
    { ...OVERRIDE, key: 'partner-*', rates: [{ count: 5_000, windowMs: 60_000 }] },
    { ...OVERRIDE, key: 'ip=10.*', unlimited: true },
  ],
});

describe('explain', () => {
  it('shows the key and state of each limit, without charging anything', () => {
    const { set, redis } = bench([keyed]);
    assert.deepEqual(set.explain(facts({ ip: '192.0.2.1' })), [
      {
        limit: 'per-client',
        applies: true,
        reason: undefined,
        key: 'ip=192.0.2.1',
        cost: 1,
        override: undefined,
        policies: ['3/1s sliding-window', '100/1m sliding-window'],
        sharing: 'redis',
        mode: 'enforce',
        onFailure: 'local',
        counters: ['per-client:l.1s:ip=192.0.2.1', 'per-client:l.1m:ip=192.0.2.1'],
      },
    ]);
    assert.equal(redis.groups.length, 0);
  });

  it('shows the matching override', () => {
    const { set } = bench([keyed]);
    const [partner] = set.explain(facts({ headers: { 'x-api-key': 'partner-7' } }));
    assert.equal(partner?.override, 'partner-*');
    assert.deepEqual(partner?.policies, ['5000/1m sliding-window']);
    const [inside] = set.explain(facts({ ip: '10.1.2.3' }));
    assert.deepEqual(
      [inside?.applies, inside?.reason],
      [false, 'an override makes this key unlimited'],
    );
  });

  it('does not let header values match overrides for addresses', () => {
    const { set } = bench([keyed]);
    for (const posed of ['10.1.2.3', 'ip=10.1.2.3']) {
      assert.equal(
        set.explain(facts({ headers: { 'x-api-key': posed } }))[0]?.applies,
        true,
        posed,
      );
    }
  });

  it('explains why a limit skips or denies a request', () => {
    const why = (extra: Parameters<typeof limit>[0], headers = {}): string | undefined =>
      bench([limit({ key: [[API_KEY]], ...extra })]).set.explain(facts({ headers }))[0]?.reason;
    assert.equal(why({ whenMissing: 'skip' }), 'the request has no header x-api-key');
    assert.equal(
      why({ whenMissing: 'deny' }),
      'the request has no header x-api-key: denied (whenMissing: deny)',
    );
    assert.equal(
      why({ cost: { request: { header: 'x-cost' } } }, { 'x-api-key': 'a', 'x-cost': 'b' }),
      'the header x-cost is not a valid cost: rejected',
    );
  });

  it('describes every algorithm', () => {
    const words = (extra: Parameters<typeof limit>[0]): readonly string[] | undefined =>
      bench([limit(extra)]).set.explain(facts())[0]?.policies;
    assert.deepEqual(words({ algorithm: 'fixed-window' }), ['3/1m fixed-window']);
    assert.deepEqual(words({ algorithm: 'token-bucket', burst: 7 }), [
      '3/1m token-bucket, burst 7',
    ]);
    assert.deepEqual(words({ algorithm: 'token-bucket' }), ['3/1m token-bucket, burst 3']);
    assert.deepEqual(bench([concurrency()]).set.explain(facts())[0]?.policies, [
      '2 at a time, lease 30s',
    ]);
  });
});

describe('the key administration', () => {
  it('shows the counters of a key as `explain` prints it', async () => {
    const { set, compiled } = bench([keyed]);
    const request = facts({ headers: { 'x-api-key': 'a b' } });
    await set.decide(request);
    const key = set.explain(request)[0]?.key ?? '';
    assert.equal(key, 'a%20b');
    const expected = [
      {
        remaining: 2,
        resetMs: 40_000,
        present: true,
        policy: '3/1s sliding-window',
        limit: 3,
        capacity: 3,
      },
      {
        remaining: 99,
        resetMs: 40_000,
        present: true,
        policy: '100/1m sliding-window',
        limit: 100,
        capacity: 100,
      },
    ];
    assert.deepEqual(await compiled.keys.peek('per-client', key), expected);
    assert.deepEqual(await compiled.keys.peek('per-client', 'a b'), expected);
  });

  it('finds and resets the counter of a bearer token by the bare key', async () => {
    const authorization = { kind: 'header', name: 'authorization' } as const;
    const tenant = { kind: 'header', name: 'x-tenant' } as const;
    const cases = [
      { sources: [authorization], key: 'abc' },
      { sources: [tenant, authorization], key: 'header:authorization=abc' },
    ];
    for (const { sources, key } of cases) {
      const { set, compiled } = bench([limit({ key: [sources], sharing: 'redis' })]);
      await set.decide(facts({ headers: { authorization: 'Bearer abc' } }));

      assert.equal((await compiled.keys.peek('per-client', key))?.[0]?.remaining, 2);
      assert.equal(await compiled.keys.reset('per-client', key), true);
      assert.equal((await compiled.keys.peek('per-client', key))?.[0]?.remaining, 3);
    }
  });

  it('finds a credential only by its hash', async () => {
    const { set, compiled, redis } = bench([keyed]);
    const request = facts({ headers: { 'x-api-key': 'partner-7' } });
    await set.decide(request);
    const [counter = ''] = set.explain(request)[0]?.counters ?? [];
    assert.match(counter, /^per-client:l\.1m:sha256=[\w-]{22}$/);
    assert.deepEqual([...redis.used.keys()], [counter]);
    const id = counter.slice(counter.indexOf('sha256='));
    assert.equal((await compiled.keys.peek('per-client', id))?.[1]?.present, true);
    assert.equal(await compiled.keys.reset('per-client', id), true);
    assert.equal((await compiled.keys.peek('per-client', 'partner-7'))?.[0]?.present, false);
  });

  it('applies the override of a key, also of a long one', async () => {
    const { set, compiled } = bench([keyed]);
    const long = `partner-${'x'.repeat(200)}`;
    await set.decide(facts({ headers: { 'x-api-key': long } }));
    assert.equal((await compiled.keys.peek('per-client', long))?.[0]?.remaining, 4_999);
    assert.deepEqual(await compiled.keys.peek('per-client', 'ip=10.0.0.1'), []);
  });

  it('resets a key', async () => {
    const { set, compiled, redis } = bench([keyed]);
    await set.decide(facts({ headers: { 'x-api-key': 'k' } }));
    assert.equal(await compiled.keys.reset('per-client', 'other'), false);
    assert.equal(await compiled.keys.reset('per-client', 'k'), true);
    assert.equal(redis.total, 0);
    assert.equal(await compiled.keys.reset('per-client', 'k'), false);
  });

  it('reports an unknown limit, and an unreachable store', async () => {
    const { compiled, redis } = bench([keyed]);
    assert.equal(await compiled.keys.peek('other', 'k'), undefined);
    assert.equal(await compiled.keys.reset('other', 'k'), undefined);
    redis.failing = outage();
    await assert.rejects(compiled.keys.peek('per-client', 'k'), /did not answer/);
    await assert.rejects(compiled.keys.reset('per-client', 'k'), /did not answer/);
  });
});

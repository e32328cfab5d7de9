/** An override gives a key another rate, exempts it, or blocks it. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { API_KEY, bench, facts, field, limit, OVERRIDE } from '../../support/instances/limiter.ts';
import { problemOf, sync } from '../decisions.ts';

describe('a request under one limit', () => {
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

/** A bug that a client can cause is not a way around a limit. */
import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import type { LimitedRequest } from '../../src/request/limited-request.ts';
import { API_KEY, bench, concurrency, facts, limit } from '../support/instances/limiter.ts';
import { sync } from './decisions.ts';

const BROKEN = limit({ name: 'broken', key: [[API_KEY]] });
const ADDRESS = limit({ name: 'address', rates: [{ count: 1, windowMs: 60_000 }] });

/** A request whose headers cannot be read. */
function causingError(): LimitedRequest {
  const header = (): never => {
    throw new RangeError('Maximum call stack size exceeded');
  };
  return { ...facts(), header };
}

test('an error in a key or cost is a 500 that is logged and charges nothing', async () => {
  const brokenLimits = [
    BROKEN,
    limit({ ...BROKEN, onFailure: 'deny' }),
    limit({ name: 'broken', cost: { request: { header: 'x-cost' } } }),
  ];
  for (const broken of brokenLimits) {
    const { set, local, redis, logged } = bench([
      concurrency(),
      broken,
      { ...ADDRESS, sharing: 'redis' },
    ]);
    const { response, charges } = await set.decide(causingError());
    assert.deepEqual([response?.status, response?.code, charges], [500, 'internal', undefined]);
    assert.deepEqual([local.total, local.permits.size, redis.total, logged.length], [0, 0, 0, 1]);
  }
});

test('the other limits still deny the request', async () => {
  const { set } = bench([BROKEN, ADDRESS]);
  await set.decide(facts());
  assert.equal((await set.decide(causingError())).response?.status, 429);
});

test('only the limit itself is skipped in shadow mode and with onFailure: allow', async () => {
  for (const broken of [
    limit({ ...BROKEN, mode: 'shadow' }),
    limit({ ...BROKEN, onFailure: 'allow' }),
  ]) {
    const { set } = bench([broken, ADDRESS]);
    assert.equal((await set.decide(causingError())).response, undefined);
    assert.deepEqual((await set.decide(causingError())).denied, ['address']);
  }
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

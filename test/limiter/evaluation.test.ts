/** The invariants of an evaluation: a request is charged to all of its limits or to none. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Decision } from '../../src/sharing/strategy.ts';
import { RawClient, rawRequest } from '../support/clients/raw-http.ts';
import { bench, concurrency, facts, field, limit } from '../support/instances/limiter.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const per = (count: number, windowMs = 60_000): { count: number; windowMs: number } => ({
  count,
  windowMs,
});
const GET = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n';

describe('an evaluation', () => {
  it('checks in-memory strategies first, so that a denial there saves the round trip', async () => {
    const { set, local, redis } = bench([
      limit({ name: 'shared', sharing: 'redis' }),
      limit({ name: 'own', rates: [per(1)] }),
    ]);
    const order: string[] = [];
    for (const strategy of [local, redis]) {
      const reserve = strategy.reserve.bind(strategy);
      strategy.reserve = (checks) => {
        order.push(strategy.sharing);
        return reserve(checks);
      };
    }
    await set.decide(facts());
    assert.deepEqual(order, ['local', 'redis']);
    const second = set.decide(facts());
    assert.ok(!(second instanceof Promise), 'decided synchronously');
    assert.deepEqual(second.denied, ['own']);
    assert.deepEqual(order, ['local', 'redis', 'local']);
  });

  it('refunds what earlier strategies charged if a later one denies', async () => {
    const { set, local, redis } = bench([
      limit({ name: 'own', rates: [per(9), per(9, 1_000)] }),
      limit({ name: 'trial', mode: 'shadow', rates: [per(9)] }),
      limit({ name: 'shared', sharing: 'redis', rates: [per(2)] }),
    ]);
    for (let i = 0; i < 5; i++) await set.decide(facts());
    assert.deepEqual([...local.used.values()], [2, 2, 2]);
    assert.equal(redis.total, 2);
  });

  it('charges no strategy in memory if Redis would repeat a denial', async () => {
    const denial: Decision = {
      allowed: false,
      remaining: 0,
      retryAfterMs: 7_000,
      resetMs: 7_000,
      at: 0,
      by: 'memory',
    };
    const { set, local, redis, events } = bench([
      limit({ name: 'own' }),
      limit({ name: 'shared', sharing: 'redis' }),
    ]);
    redis.knownDenial = ({ counter }) => (counter.endsWith('.1') ? denial : undefined);
    const denied = set.decide(facts({ ip: '192.0.2.1' }));
    assert.ok(!(denied instanceof Promise), 'decided synchronously');
    assert.deepEqual([denied.denied, field(denied.headers, 'Retry-After')], [['shared'], '7']);
    assert.deepEqual(events, ['decision shared redis cached_denial']);
    assert.equal(local.groups.length + redis.groups.length, 0);
    assert.equal((await set.decide(facts({ ip: '192.0.2.2' }))).response, undefined);
  });

  it('charges all rates of a shadow limit or none, and other limits regardless', async () => {
    const { set, local } = bench([
      limit({ name: 'trial', mode: 'shadow', rates: [per(1, 1_000), per(9)] }),
      limit({ name: 'enforced', rates: [per(9)] }),
    ]);
    for (let i = 0; i < 3; i++) await set.decide(facts());
    assert.deepEqual(Object.fromEntries(local.used), {
      'trial:l.1s:192.0.2.1': 1,
      'trial:l.1m:192.0.2.1': 1,
      'enforced:l.1m:192.0.2.1': 3,
    });
  });

  it('releases each permit exactly once', async () => {
    const { set, redis } = bench([concurrency({ sharing: 'redis' })]);
    const { charges } = await set.decide(facts());
    assert.equal(redis.permits.size, 1);
    charges?.settle();
    charges?.settle();
    assert.deepEqual([redis.releases, redis.permits.size], [1, 0]);
  });

  it('releases each permit exactly once if the client left during the decision', async (t) => {
    const { set, redis } = bench([concurrency({ sharing: 'redis' })]);
    await using upstream = await startUpstream(echo);
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url], limits: set });
    const reserve = redis.reserve.bind(redis);
    const pending: (() => void)[] = [];
    redis.reserve = async (checks) => {
      await new Promise<void>((resolve) => pending.push(resolve));
      return reserve(checks);
    };
    const client = await RawClient.open(t, port);
    client.send(GET);
    await eventually('the check', () => pending.length === 1);
    client.socket.destroy();
    assert.equal((await event(0)).error, 'client_aborted');
    pending[0]?.();
    await eventually('the release', () => redis.releases === 1);
    redis.reserve = reserve;
    assert.equal((await rawRequest(t, port, GET)).status, 200);
    await eventually('the release after a response', () => redis.releases === 2);
    assert.equal(redis.permits.size, 0);
  });
});

/** The responses of the routes of the admin API. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { AdminDeps } from '../../src/admin/admin-deps.ts';
import { SluiceError, StoreError } from '../../src/base/errors.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { createAdmin } from '../../src/runtime/admin.ts';
import { Metrics } from '../../src/telemetry/metrics/metrics.ts';
import { LIMIT_SUMMARY, problemOf, startAdminOnly } from '../support/instances/admin-server.ts';

const JSON_TYPE = { 'content-type': 'application/json' };

describe('healthz and readyz', () => {
  it('report that the instance is alive, and ready or why not', async () => {
    let reasons: string[] = ['starting: no configuration yet'];
    await using running = await startAdminOnly({
      readiness: () => ({ ready: reasons.length === 0, reasons }),
    });
    assert.equal((await running.call({ path: '/healthz' })).status, 200);
    const notYet = await running.call({ path: '/readyz' });
    assert.equal(notYet.status, 503);
    assert.deepEqual(problemOf(notYet).errors, reasons);
    reasons = [];
    assert.deepEqual((await running.call({ path: '/readyz' })).json(), { status: 'ready' });
    assert.equal((await running.call({ path: '/readyz', method: 'HEAD' })).status, 200);
  });
});

describe('metrics', () => {
  it('are served in the text format of Prometheus', async () => {
    const metrics = new Metrics({ version: '1.2.3' });
    await using running = await startAdminOnly({ metrics });
    const text = await running.call({ path: '/metrics' });
    assert.equal(text.header('content-type'), 'text/plain; version=0.0.4; charset=utf-8');
    assert.match(text.text(), /^sluice_build_info\{version="1\.2\.3"\} 1$/m);
    metrics.close();
  });
});

describe('limits', () => {
  it('are listed', async () => {
    const { max: _, ...shown } = LIMIT_SUMMARY;
    const concurrent = {
      ...shown,
      name: 'parallel',
      algorithm: 'concurrency' as const,
      rates: [],
      max: 5,
    };
    await using running = await startAdminOnly({ limits: () => [LIMIT_SUMMARY, concurrent] });
    assert.deepEqual((await running.call({ path: '/v1/limits' })).json(), {
      limits: [shown, concurrent],
    });
  });
});

describe('a key', () => {
  const counter = {
    policy: '100/1m sliding-window',
    limit: 100,
    remaining: 37,
    resetMs: 1500,
    present: true,
  };

  it('is shown and reset by its name, with any characters', async () => {
    const seen: string[] = [];
    await using running = await startAdminOnly({
      keys: {
        peek: async (_limit, key) => (seen.push(key) > 0 ? [counter] : undefined),
        reset: async (_limit, key) => seen.push(key) > 0,
      },
    });
    const text = fc
      .string({ unit: 'grapheme', minLength: 1, maxLength: 60 })
      .filter((key) => key.isWellFormed() && !['.', '..'].includes(key));
    await fc.assert(
      fc.asyncProperty(text, fc.constantFrom('GET', 'DELETE'), async (key, method) => {
        seen.length = 0;
        const path = `/v1/limits/per-client/keys/${encodeURIComponent(key)}`;
        const reply = await running.call({ path, method });
        assert.equal(reply.status, 200);
        assert.deepEqual(seen, [key]);
        assert.deepEqual(
          reply.json(),
          method === 'GET'
            ? { limit: 'per-client', key, counters: [counter] }
            : { limit: 'per-client', key, existed: true },
        );
      }),
      {
        numRuns: 60,
        examples: [
          ['a/b c%2F?#', 'GET'],
          ['sha256=ab+cd==', 'DELETE'],
        ],
      },
    );
  });

  it('of an unknown limit gets a 404 that suggests the nearest name', async () => {
    await using running = await startAdminOnly({
      keys: {
        peek: async () => undefined,
        reset: async () => undefined,
      },
    });
    const near = await running.call({ path: '/v1/limits/per-clint/keys/a' });
    assert.equal(near.status, 404);
    assert.deepEqual(problemOf(near).hint, 'did you mean per-client?');
    const far = await running.call({ path: '/v1/limits/zzzzzzzzzz/keys/a', method: 'DELETE' });
    assert.equal(far.status, 404);
    assert.deepEqual(problemOf(far).hint, 'GET /v1/limits lists them');
  });

  it('gets a 503 while Redis is unreachable', async () => {
    const failing = async (): Promise<never> => {
      throw new StoreError('SLUICE_STORE_TIMEOUT', 'no answer within 50ms');
    };
    await using running = await startAdminOnly({
      keys: {
        peek: failing,
        reset: failing,
      },
    });
    for (const method of ['GET', 'DELETE']) {
      const reply = await running.call({ path: '/v1/limits/per-client/keys/a', method });
      assert.equal(reply.status, 503);
      assert.equal(problemOf(reply).detail, 'the store is unreachable: no answer within 50ms');
    }
  });
});

describe('explain', () => {
  it('passes the request on and returns the result', async () => {
    const explained: Parameters<AdminDeps['explain']>[0][] = [];
    await using running = await startAdminOnly({
      explain: async (what) => {
        explained.push(what);
        return {
          method: 'POST',
          host: 'api.example.com',
          path: '/v1/orders',
          clientIp: '192.0.2.7',
          route: 'orders',
          upstream: 'shop',
          response: undefined,
          limits: [
            {
              limit: 'per-client',
              applies: true,
              reason: undefined,
              key: 'abc',
              cost: 1,
              override: undefined,
              policies: ['100/1m sliding-window'],
              sharing: 'redis',
              mode: 'enforce',
              onFailure: 'local',
              counters: ['per-client:abc'],
            },
          ],
        };
      },
    });
    const body = {
      method: 'post',
      url: 'http://api.example.com/v1/orders?a=b',
      headers: { 'X-Api-Key': 'abc' },
    };
    const reply = await running.call({
      path: '/v1/explain',
      method: 'POST',
      headers: JSON_TYPE,
      body: JSON.stringify({ ...body, clientIp: '192.0.2.7' }),
    });
    assert.equal(reply.status, 200);
    assert.deepEqual(explained, [
      { method: 'POST', url: body.url, headers: { 'x-api-key': 'abc' }, clientIp: '192.0.2.7' },
    ]);
    const answer = reply.json() as { limits: { key: string }[] };
    assert.equal(answer.limits[0]?.key, 'abc');
  });

  it('rejects invalid requests, in one line each', async () => {
    await using running = await startAdminOnly({
      explain: () => {
        throw new SluiceError('SLUICE_USAGE', 'the URL has no host');
      },
    });
    const errorOf = async (body: string, headers: Record<string, string> = JSON_TYPE) => {
      const reply = await running.call({ path: '/v1/explain', method: 'POST', headers, body });
      return [reply.status, problemOf(reply).detail];
    };
    assert.deepEqual(await errorOf('{"url":"/v1/orders"}'), [
      400,
      'url is not an absolute http URL',
    ]);
    assert.deepEqual(await errorOf('{"url":"http://a/","clientIp":"here"}'), [
      400,
      'clientIp is not an IP address',
    ]);
    assert.deepEqual(await errorOf('{"url":"http://a/"}'), [400, 'the URL has no host']);
    assert.deepEqual(await errorOf('{"uri":"http://a/"}'), [
      400,
      "body must have required property 'url'",
    ]);
    assert.deepEqual(await errorOf('{"url":3}'), [400, 'body/url must be string']);
    assert.equal((await errorOf('{'))[0], 400);
    assert.deepEqual(await errorOf('{"url":"http://a/"}', { 'content-type': 'text/plain' }), [
      415,
      'Unsupported Media Type',
    ]);
    assert.deepEqual(await errorOf(`{"url":"${'a'.repeat(70_000)}"}`), [
      413,
      'Request body is too large',
    ]);
  });
});

describe('reload', () => {
  it('returns the changes, or the errors of the new configuration', async () => {
    let report: Awaited<ReturnType<Parameters<typeof createAdmin>[0]['reload']>> = {
      result: 'success',
      changes: ['+ limit burst'],
    };
    await using running = await startAdminOnly({ reload: async () => report });
    const reload = () => running.call({ path: '/v1/reload', method: 'POST' });
    assert.deepEqual((await reload()).json(), { result: 'success', changes: ['+ limit burst'] });
    report = { result: 'unchanged' };
    assert.deepEqual((await reload()).json(), { result: 'unchanged', changes: [] });
    report = { result: 'failure', errors: ['sluice.yaml:3:5: rate is missing'] };
    const rejected = await reload();
    assert.equal(rejected.status, 422);
    assert.deepEqual(problemOf(rejected).errors, ['sluice.yaml:3:5: rate is missing']);
  });
});

describe('peers', () => {
  it('are empty without a peers block', async () => {
    await using running = await startAdminOnly();
    const reply = await running.call({ path: '/v1/peers' });
    assert.deepEqual(reply.json(), { visibleShare: 1, peers: [], leaders: [] });
  });

  it('have their state, its start, and the leaders', async () => {
    const incarnation = Date.UTC(2026, 10, 23, 18, 0, 0);
    await using running = await startAdminOnly({
      peers: () => ({
        self: { address: '10.1.2.3:7946', incarnation },
        discovery: 'file',
        visibleShare: 0.75,
        peers: [
          {
            address: '10.1.2.4:7946',
            incarnation,
            state: 'alive',
            since: incarnation + 1_500,
            clockAheadMs: -20,
          },
          {
            address: '[2001:db8::1]:7946',
            incarnation: Number.MAX_SAFE_INTEGER,
            state: 'dead',
            since: incarnation,
          },
        ],
        leaders: [
          { sharing: 'leader', address: '10.1.2.3:7946', partitions: 34 },
          { sharing: 'leader', address: '10.1.2.4:7946', partitions: 30 },
        ],
      }),
    });
    const reply = await running.call({ path: '/v1/peers' });
    assert.deepEqual(reply.json(), {
      self: { address: '10.1.2.3:7946', incarnation: '2026-11-23T18:00:00.000Z' },
      discovery: 'file',
      visibleShare: 0.75,
      peers: [
        {
          address: '10.1.2.4:7946',
          incarnation: '2026-11-23T18:00:00.000Z',
          state: 'alive',
          since: '2026-11-23T18:00:01.500Z',
          clockAheadMs: -20,
        },
        {
          address: '[2001:db8::1]:7946',
          incarnation: '1970-01-01T00:00:00.000Z',
          state: 'dead',
          since: '2026-11-23T18:00:00.000Z',
        },
      ],
      leaders: [
        { sharing: 'leader', address: '10.1.2.3:7946', partitions: 34 },
        { sharing: 'leader', address: '10.1.2.4:7946', partitions: 30 },
      ],
    });
  });
});

describe('a route', () => {
  it('that does not exist is 404, an unsupported method 405 with the supported ones', async () => {
    await using running = await startAdminOnly();
    const nothing = await running.call({ path: '/v2' });
    assert.equal(nothing.status, 404);
    problemOf(nothing);
    const wrong = await running.call({ path: '/v1/limits/a/keys/b', method: 'PUT' });
    assert.equal(wrong.status, 405);
    assert.equal(wrong.header('allow'), 'DELETE, GET, HEAD');
    problemOf(wrong);
  });

  it('that fails responds without a stack trace, and logs the error', async () => {
    const logged: object[] = [];
    await using running = await startAdminOnly({
      limits: () => {
        throw new TypeError('unexpected');
      },
      logger: { debug() {}, info() {}, warn() {}, error: (fields) => void logged.push(fields) },
    });
    const reply = await running.call({ path: '/v1/limits' });
    assert.equal(reply.status, 500);
    assert.doesNotMatch(problemOf(reply).detail, /unexpected$/);
    assert.equal(logged.length, 1);
    assert.match(JSON.stringify(logged), /routes\.test\.ts:\d+/);
  });

  it('responds with a problem to invalid HTTP and invalid URLs, too', async () => {
    await using running = await startAdminOnly();
    for (const target of ['/%zz', '/v1/limits/%E0%A4%A/keys/a']) {
      const reply = await running.call({ path: target });
      assert.equal(reply.status, 400);
      problemOf(reply);
    }
    const garbage = await running.call({ path: '/ spaces in it' });
    assert.equal(garbage.status, 400);
    problemOf(garbage);
    const huge = await running.call({ path: '/', headers: { filler: 'x'.repeat(20_000) } });
    assert.equal(huge.status, 431);
    problemOf(huge);
  });

  it('sends security headers for browsers', async () => {
    await using running = await startAdminOnly();
    for (const path of ['/', '/v1/limits', '/nothing', '/metrics']) {
      const reply = await running.call({ path });
      assert.equal(reply.header('x-content-type-options'), 'nosniff');
      assert.equal(reply.header('cache-control'), 'no-store');
      assert.match(
        reply.header('content-security-policy') ?? '',
        /default-src 'none'.*frame-ancestors 'none'/,
      );
    }
  });
});

describe('listening', () => {
  const clock = new VirtualClock();
  const metrics = new Metrics({ version: '1', clock });
  const deps = { ...({} as Parameters<typeof createAdmin>[0]), version: '1', clock, metrics };

  it('on an address in use fails in one line with a hint', async () => {
    await using running = await startAdminOnly();
    await using second = await startAdminOnly();
    await second.admin.close();
    const third = await createAdmin(deps);
    await assert.rejects(
      third.listen({ host: '127.0.0.1', port: running.port }),
      (error: unknown) => {
        assert.ok(error instanceof SluiceError);
        assert.equal(error.code, 'SLUICE_LISTEN');
        assert.equal(
          error.message,
          `cannot listen on 127.0.0.1:${running.port}: address in use (another Sluice? choose ` +
            'another address with --admin, or admin.listen in the file)',
        );
        return true;
      },
    );
    await third.close();
  });

  it('on an address of another machine is reported', async () => {
    const admin = await createAdmin(deps);
    await assert.rejects(
      admin.listen({ host: '192.0.2.1', port: 9088 }),
      /192\.0\.2\.1:9088: not an address of this machine/,
    );
    await admin.close();
  });
});

describe('the busiest keys', () => {
  const keys = Array.from({ length: 30 }, (_, i) => ({ key: `k${i}`, count: 100 - i, error: 1 }));
  const top = {
    limit: 'per-client',
    seconds: 80,
    requested: { keys, floor: 3 },
    denied: { keys: [], floor: 0 },
    used: { keys: [{ key: 'k7', count: 900, error: 0 }], floor: 5 },
  };

  it('are ten of each kind, or the requested number', async () => {
    await using running = await startAdminOnly({
      top: (limit) => (limit === 'per-client' ? top : undefined),
    });
    const usual = (await running.call({ path: '/v1/top?limit=per-client' })).json();
    assert.deepEqual(usual, {
      limit: 'per-client',
      seconds: 80,
      requested: keys.slice(0, 10),
      denied: [],
      used: top.used.keys,
      others: { requested: 3, denied: 0, used: 5 },
    });
    const three = (await running.call({ path: '/v1/top?limit=per-client&count=3' })).json() as {
      requested: unknown[];
    };
    assert.equal(three.requested.length, 3);
  });

  it('are those of all instances on request, with the instances that responded', async () => {
    const instances = [{ id: 'a1', host: 'gateway-1', seconds: 80 }];
    const all = {
      ...top,
      requested: { keys: [{ key: 'all', count: 900, error: 0 }], floor: 7 },
      instances,
      missing: ['b2'],
    };
    let down = false;
    await using running = await startAdminOnly({
      top: () => top,
      fleetTop: {
        collect: async () => {
          if (down) throw new StoreError('SLUICE_STORE_TIMEOUT', 'redis: no reply');
          return all;
        },
      },
    });
    const path = '/v1/top?limit=per-client&fleet=true';
    assert.deepEqual((await running.call({ path })).json(), {
      limit: 'per-client',
      seconds: 80,
      requested: all.requested.keys,
      denied: [],
      used: top.used.keys,
      others: { requested: 7, denied: 0, used: 5 },
      fleet: { instances, missing: ['b2'] },
    });
    const own = (
      await running.call({ path: '/v1/top?limit=per-client&fleet=false' })
    ).json() as object;
    assert.ok(!('fleet' in own));
    down = true;
    const failed = await running.call({ path });
    assert.equal(failed.status, 503);
    assert.match(problemOf(failed).detail, /no reply/);
  });

  it('of other instances need a shared Redis or peers', async () => {
    await using running = await startAdminOnly({ top: () => top });
    const reply = await running.call({ path: '/v1/top?limit=per-client&fleet=true' });
    assert.equal(reply.status, 409);
    assert.match(problemOf(reply).hint ?? '', /configure redis/);
    const other = await running.call({ path: '/v1/top?limit=per-client&fleet=yes' });
    assert.equal(other.status, 400);
  });

  it('are not served under the name that instances use for all limits', async () => {
    await using running = await startAdminOnly({ top: () => top });
    assert.equal((await running.call({ path: '/v1/top?limit=*' })).status, 404);
  });

  it('are rejected in one line if a parameter is invalid', async () => {
    await using running = await startAdminOnly();
    for (const query of [
      '',
      '?limit=per-client&count=0',
      '?limit=per-client&count=101',
      '?limit=per-client&cuont=3',
    ]) {
      const reply = await running.call({ path: `/v1/top${query}` });
      assert.equal(reply.status, 400, query);
      assert.match(problemOf(reply).detail, /^[^\n]+$/);
    }
    const unknown = await running.call({ path: '/v1/top?limit=per-clint' });
    assert.equal(unknown.status, 404);
    assert.equal(problemOf(unknown).hint, 'did you mean per-client?');
  });
});

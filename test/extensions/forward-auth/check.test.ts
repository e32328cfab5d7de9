/** Forward auth: other proxies ask whether a request is allowed. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { fieldValue } from '../../../src/base/network/flat-fields.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { stopped, UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import type { DescribedRequest } from '../../../src/request/normalized-request.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { startCheckService } from './harness.ts';

/**
 * A check from Traefik or Caddy: GET, the original request in X-Forwarded-*, and the client's own
 * fields.
 */
const TRAEFIK = {
  'X-Forwarded-Method': 'POST',
  'X-Forwarded-Proto': 'https',
  'X-Forwarded-Host': 'api.example.com',
  'X-Forwarded-Uri': '/v1/orders?page=2',
  'X-Forwarded-For': '203.0.113.9, 192.0.2.7',
  'X-Api-Key': 'abc',
};

async function watched(outcome: RequestDecision = UNLIMITED) {
  const checked: DescribedRequest[] = [];
  const running = await startCheckService({
    check: async (original) => {
      checked.push(original);
      return outcome;
    },
  });
  return { checked, running };
}

describe('a request to the check API', () => {
  it('from Traefik or Caddy', async () => {
    const { checked, running } = await watched();
    await using _ = running;
    const reply = await running.call({ path: '/v1/check', headers: TRAEFIK });
    assert.equal(reply.status, 200);
    assert.equal(reply.body.length, 0);
    const [original] = checked;
    assert.ok(original);
    const { fields, ...rest } = original;
    assert.deepEqual(rest, {
      method: 'POST',
      target: '/v1/orders?page=2',
      peer: '192.0.2.7',
    });
    assert.equal(fieldValue(fields, 'x-api-key'), 'abc');
    assert.equal(fieldValue(fields, 'host'), 'api.example.com');
  });

  it('from Caddy for an HTTP/1.0 request without Host', async () => {
    const { checked, running } = await watched();
    await using _ = running;
    const headers = { ...TRAEFIK, 'X-Forwarded-Host': '' };
    assert.equal((await running.call({ path: '/v1/check', headers })).status, 200);
    assert.equal(fieldValue(checked[0]?.fields ?? [], 'host'), undefined);
  });

  it('from ingress-nginx', async () => {
    const { checked, running } = await watched();
    await using _ = running;
    const headers = {
      'X-Original-URL': 'https://api.example.com:8443/v1/orders?page=2',
      'X-Original-Method': 'DELETE',
      'X-Forwarded-For': '192.0.2.7',
      'X-Forwarded-Proto': '',
    };
    assert.equal((await running.call({ path: '/v1/check', headers })).status, 200);
    const { method, target, fields = [] } = checked[0] ?? {};
    assert.deepEqual(
      [method, fieldValue(fields, 'host'), target],
      ['DELETE', 'api.example.com:8443', '/v1/orders?page=2'],
    );
  });

  it('with any method and any body of the original request', async () => {
    const { checked, running } = await watched();
    await using _ = running;
    for (const method of ['POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS', 'PROPFIND', 'HEAD']) {
      const body = ['HEAD', 'OPTIONS'].includes(method) ? {} : { body: '{"no": "json' };
      for (const type of ['application/json', 'text/weird', undefined]) {
        const headers: Record<string, string> =
          type === undefined ? TRAEFIK : { ...TRAEFIK, 'Content-Type': type };
        const reply = await running.call({ path: '/v1/check', method, headers, ...body });
        assert.equal(reply.status, 200, `${method} ${type}`);
      }
    }
    assert.equal(checked.length, 21);
  });

  it('for another site, whose Sec-Fetch fields belong to the original request', async () => {
    const { running } = await watched();
    await using _ = running;
    const headers = {
      ...TRAEFIK,
      Origin: 'https://shop.example',
      'Sec-Fetch-Site': 'cross-site',
    };
    assert.equal((await running.call({ path: '/v1/check', method: 'POST', headers })).status, 200);
  });
});

describe('a response of the check API', () => {
  it('allows with the fields of the limits', async () => {
    const { running } = await watched({
      ...UNLIMITED,
      headers: ['RateLimit', '"per-client";a=9;w=60'],
    });
    await using _ = running;
    const reply = await running.call({ path: '/v1/check', headers: TRAEFIK });
    assert.equal(reply.status, 200);
    assert.equal(reply.header('ratelimit'), '"per-client";a=9;w=60');
  });

  for (const status of [429, 503, 400, 401]) {
    it(`denies with ${status}, and the fields and body of the limits`, async () => {
      const body = JSON.stringify({
        type: 'about:blank',
        title: 'No',
        status,
        detail: 'no',
        'violated-policies': ['a'],
      });
      const { running } = await watched({
        ...stopped({ status, detail: 'no', body }, ['Retry-After', '3']),
        denied: ['a'],
      });
      await using _ = running;
      const reply = await running.call({ path: '/v1/check', headers: TRAEFIK });
      assert.equal(reply.status, status);
      assert.equal(reply.header('retry-after'), '3');
      assert.equal(reply.text(), body);
      assert.equal(
        reply.header('content-security-policy'),
        undefined,
        'a proxy hands it to its client',
      );
      problemOf(reply);
      const forNginx = await running.call({
        path: '/v1/check?deniedStatus=403',
        headers: TRAEFIK,
      });
      assert.equal(forNginx.status, status === 401 ? 401 : 403);
      assert.equal(forNginx.header('retry-after'), '3');
      assert.equal(forNginx.text(), body);
    });
  }

  it('releases the permit of a concurrency limit, once', async () => {
    let released = 0;
    const { running } = await watched({
      ...UNLIMITED,
      charges: { settle: () => void released++ },
    });
    await using _ = running;
    await running.call({ path: '/v1/check', headers: TRAEFIK });
    assert.equal(released, 1);
  });
});

describe('a check with missing or contradictory fields', () => {
  it('names the missing fields and the line that nginx needs for each', async () => {
    const { running, checked } = await watched();
    await using _ = running;
    for (const missing of [
      'X-Forwarded-Method',
      'X-Forwarded-Host',
      'X-Forwarded-Uri',
      'X-Forwarded-For',
    ] as const) {
      const { [missing]: _left, ...headers } = TRAEFIK;
      const reply = await running.call({ path: '/v1/check', headers });
      assert.equal(reply.status, 400);
      const { detail, hint } = problemOf(reply);
      assert.equal(
        detail,
        `the proxy did not send all fields of the original request; missing: ${missing}`,
      );
      assert.match(hint ?? '', new RegExp(`^nginx: proxy_set_header ${missing} \\$\\w+;$`));
    }
    assert.equal(checked.length, 0);
  });

  it('rejects contradictory and repeated fields, which a client may have forged', async () => {
    const { running, checked } = await watched();
    await using _ = running;
    const made: Record<string, string>[] = [
      { 'X-Original-URI': '/unlimited' },
      { 'X-Original-Method': 'GET' },
      { 'X-Original-URL': 'https://other.example.com/v1/orders?page=2' },
      { 'X-Original-URL': 'https://api.example.com/unlimited' },
      { 'X-Original-URL': 'not a url' },
    ];
    for (const extra of made) {
      const reply = await running.call({ path: '/v1/check', headers: { ...TRAEFIK, ...extra } });
      assert.equal(reply.status, 400, JSON.stringify(extra));
      problemOf(reply);
      const forNginx = await running.call({
        path: '/v1/check?deniedStatus=403',
        headers: { ...TRAEFIK, ...extra },
      });
      assert.equal(forNginx.status, 403, JSON.stringify(extra));
    }
    const twice = [...Object.entries(TRAEFIK), ['X-Forwarded-Uri', '/unlimited'] as const];
    assert.equal((await running.call({ path: '/v1/check', headers: twice })).status, 400);
    assert.equal(checked.length, 0);
    const agreeing = {
      ...TRAEFIK,
      'X-Original-URI': '/v1/orders?page=2',
      'X-Original-URL': 'https://API.example.com:443/v1/orders?page=2',
    };
    assert.equal((await running.call({ path: '/v1/check', headers: agreeing })).status, 200);
    const comma = { ...TRAEFIK, 'X-Forwarded-Uri': '/v1/orders?ids=1,2' };
    assert.equal((await running.call({ path: '/v1/check', headers: comma })).status, 200);
  });
});

describe('access to the check API', () => {
  it('takes the token from its own field, and ignores the client’s Authorization', async () => {
    const token = 'correct-horse-battery';
    const seen: unknown[] = [];
    await using running = await startCheckService({
      token,
      check: ({ fields }) => {
        seen.push(fieldValue(fields, 'authorization'), fieldValue(fields, 'x-sluice-token'));
        return UNLIMITED;
      },
    });
    const statusWith = async (headers: Record<string, string>) =>
      (await running.call({ path: '/v1/check', headers: { ...TRAEFIK, ...headers } })).status;

    assert.equal(await statusWith({ authorization: `Bearer ${token}` }), 401);
    assert.equal(await statusWith({ 'x-sluice-token': 'wrong' }), 401);
    assert.equal(await statusWith({ 'x-sluice-token': token, authorization: 'Bearer own' }), 200);
    assert.deepEqual(seen, ['Bearer own', undefined]);
  });

  it('without a token needs an address or localhost as Host, against DNS rebinding', async () => {
    await using running = await startCheckService();
    const statusAt = async (host: string) =>
      (await running.call({ path: '/v1/check', headers: { ...TRAEFIK, host } })).status;

    for (const host of ['evil.example:9089', 'localhost.evil.example', '127.0.0.1.evil.example']) {
      assert.equal(await statusAt(host), 403, host);
    }
    assert.equal(await statusAt('localhost:9089'), 200);
  });
});

/** The explanation of a request, which the command line and the admin API share. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ExplainedRequest } from '../../src/admin/explain.ts';
import { explainRequest } from '../../src/admin/explain.ts';
import type { Explanation } from '../../src/limiter/deciding/request-decision.ts';
import { Router } from '../../src/proxy/router.ts';
import { trusting } from '../support/inputs/address-files.ts';
import { route } from '../support/instances/proxy.ts';

const ROUTER = new Router(
  [route({ name: 'api', match: { host: '*.example.com', path: '/v1/*', methods: ['GET'] } })],
  'x-forwarded-for',
  undefined,
  trusting(['10.0.0.0/8']),
);

function explain(
  url: string,
  change: Partial<ExplainedRequest> = {},
  router = ROUTER,
): Explanation {
  return explainRequest(router, {
    method: 'GET',
    url,
    headers: {},
    clientIp: '1.2.3.4',
    ...change,
  });
}

describe('explaining a request', () => {
  test('finds its route as the gateway would, by the normalized path', () => {
    assert.deepEqual(explain('http://A.example.com:80/v1/../v1//%61?k=1#x'), {
      method: 'GET',
      host: 'a.example.com',
      path: '/v1/a',
      clientIp: '1.2.3.4',
      route: 'api',
      upstream: 'main',
      response: undefined,
      limits: [],
    });
    assert.equal(explain('http://a', { headers: { host: 'b.example.com' } }).host, 'b.example.com');
    assert.equal(explain('http://a').path, '/');
    assert.equal(explain('http://a.example.com/v1', { method: 'POST' }).route, undefined);
    assert.equal(explain('http://a', { clientIp: undefined }).clientIp, '127.0.0.1');
  });

  test('reports why the gateway would respond with 400', () => {
    const router = new Router([route({ match: { path: '/v1/a' } })]);
    for (const [url, change, message] of [
      ['http://a/v1/%00', {}, /^The path has a control character/],
      ['http://a b/', {}, /^The request needs exactly one valid Host/],
      ['http://a/', { headers: { host: ['a', 'b'] } }, /^The request needs exactly one valid Host/],
      ['http://a/', { clientIp: 'nonsense' }, /^The client address is not an IP address/],
      ['http://a/v1%2Fa', {}, /^The path is ambiguous.*a backslash, an encoded slash/],
    ] as const) {
      assert.throws(() => explain(url, change, router), { code: 'SLUICE_USAGE', message }, url);
    }
  });

  test('reads X-Forwarded-For of trusted proxies only', () => {
    const headers = { 'x-forwarded-for': '9.9.9.9' };
    assert.equal(explain('http://a', { headers, clientIp: '10.0.0.1' }).clientIp, '9.9.9.9');
    assert.equal(explain('http://a', { headers }).clientIp, '1.2.3.4');
  });
});

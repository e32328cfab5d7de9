import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RequestEvent } from '../../../src/base/vocabulary/telemetry.ts';
import {
  attemptAttributes,
  serverAttributes,
  serverSpanName,
} from '../../../src/extensions/tracing/sampled-trace.ts';
import { requestEvent } from '../../support/inputs/request-events.ts';

const route = (path: string | undefined) => ({ match: { path } });

const server = (changes: Partial<RequestEvent>, authority = 'shop.example', httpVersion = '1.1') =>
  serverAttributes(requestEvent(changes), {
    scheme: 'http',
    authority,
    httpVersion,
    route: route('/v1/*'),
  });

const attempt = (origin: string, changes: Partial<RequestEvent> = {}) =>
  attemptAttributes(
    { spanId: '1', origin, from: 0, to: 1, status: 200, error: undefined },
    requestEvent(changes),
    0,
  );

describe('attributes', () => {
  it('have the name or address of a server, and its port if known', () => {
    for (const [authority, address, port] of [
      ['shop.example', 'shop.example', undefined],
      ['shop.example:8080', 'shop.example', 8080],
      ['192.0.2.1:80', '192.0.2.1', 80],
      ['[2001:db8::1]', '2001:db8::1', undefined],
      ['[2001:db8::1]:8443', '2001:db8::1', 8443],
      ['', undefined, undefined],
    ] as const) {
      const found = server({}, authority);
      assert.deepEqual([found['server.address'], found['server.port']], [address, port], authority);
    }
    const found = attempt('https://[::1]:3000');
    assert.deepEqual([found['server.address'], found['server.port']], ['::1', 3000]);
  });

  it('have a URL without the query, and without a path for OPTIONS *', () => {
    assert.equal(attempt('http://10.0.0.1:3000')['url.full'], 'http://10.0.0.1:3000/v1/orders');
    assert.equal(
      attempt('http://10.0.0.1:3000', { method: 'OPTIONS', path: '*' })['url.full'],
      'http://10.0.0.1:3000',
    );
  });

  it('are truncated if a client chooses their length', () => {
    assert.equal(String(server({ path: `/${'a'.repeat(5_000)}` })['url.path']).length, 257);
    assert.equal(
      String(server({ method: 'X'.repeat(5_000) })['http.request.method_original']).length,
      33,
    );
    assert.equal(String(server({}, `${'a'.repeat(5_000)}:1`)['server.address']).length, 254);
  });

  it('have the cause of an error, and a denial is not an error', () => {
    assert.equal(server({ status: 429, outcome: 'denied' })['error.type'], undefined);
    assert.equal(server({ status: 499, error: 'client_aborted' })['error.type'], undefined);
    assert.equal(
      server({ status: 200, error: 'upstream_truncated' })['error.type'],
      'upstream_truncated',
    );
    assert.equal(
      server({ status: 504, error: 'upstream_timeout' })['error.type'],
      'upstream_timeout',
    );
    assert.equal(server({ status: 500 })['error.type'], '500');
  });

  it('distinguish HTTP/1.0', () =>
    assert.equal(server({}, 'h', '1.0')['network.protocol.version'], '1.0'));
});

describe('the name of a server span', () => {
  const nameOf = (method: string, path: string | undefined): string =>
    serverSpanName(requestEvent({ method }), {
      scheme: 'http',
      authority: '',
      httpVersion: '1.1',
      route: route(path),
    });

  it('is the method and the pattern of the route, never the requested path', () => {
    assert.equal(nameOf('GET', '/v1/*'), 'GET /v1/*');
    assert.equal(nameOf('GET', undefined), 'GET');
    assert.equal(nameOf('BREW', '/v1/*'), 'HTTP /v1/*');
    assert.equal(
      serverSpanName(requestEvent(), {
        scheme: 'http',
        authority: '',
        httpVersion: '1.1',
        route: undefined,
      }),
      'GET',
    );
  });
});

/** Headers that concern only one connection are not forwarded, in either direction. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

describe('edge cases of HTTP', () => {
  test('hop-by-hop fields and fields named in Connection are not forwarded', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(
      t,
      port,
      'GET / HTTP/1.1\r\nHost: h\r\nTE: gzip, trailers;q=0.5\r\n' +
        'Proxy-Authorization: Basic x\r\nKeep-Alive: timeout=9\r\nUpgrade: foo\r\n' +
        'Proxy-Connection: keep-alive\r\nProxy-Foo: 1\r\nX-Secret: 1\r\nX-Keep: 2\r\n' +
        'HTTP2-Settings: x\r\nConnection: X-Secret, keep-alive\r\n\r\n',
    );
    const { rawHeaders } = JSON.parse(response.body) as Echoed;
    for (const name of [
      'te',
      'proxy-authorization',
      'keep-alive',
      'upgrade',
      'proxy-connection',
      'proxy-foo',
      'x-secret',
      'http2-settings',
    ]) {
      assert.deepEqual(values(rawHeaders, name), [], name);
    }
    assert.deepEqual(values(rawHeaders, 'x-keep'), ['2']);
  });

  test('TE: trailers is forwarded', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(
      t,
      port,
      'GET / HTTP/1.1\r\nHost: h\r\nTE: gzip, trailers\r\nConnection: TE\r\n\r\n',
    );
    assert.deepEqual(values((JSON.parse(response.body) as Echoed).rawHeaders, 'te'), ['trailers']);
  });

  test('hop-by-hop fields of the response are not forwarded', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(
        'HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: keep-alive, X-Hop\r\n' +
          'Keep-Alive: timeout=77\r\nX-Hop: 1\r\nX-End: 2\r\n' +
          'Proxy-Authenticate: Basic\r\nUpgrade: foo\r\nTE: x\r\n\r\nok',
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const { fields, body } = await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.equal(body, 'ok');
    for (const name of ['x-hop', 'proxy-authenticate', 'upgrade', 'te'])
      assert.deepEqual(values(fields, name), [], name);
    assert.deepEqual(values(fields, 'x-end'), ['2']);
    assert.ok(!values(fields, 'keep-alive').includes('timeout=77'));
  });
});

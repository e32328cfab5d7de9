/** Which `Host` headers are valid, and which host the upstream receives. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { rawRequest, values } from '../../support/clients/raw-http.ts';
import { route, startProxyOnly } from '../../support/instances/proxy.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

describe('edge cases of HTTP', () => {
  test('two Host fields, none, or an invalid one are rejected with 400', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    for (const hostFields of [
      'Host: a\r\nHost: a\r\n',
      '',
      'Host: a b\r\n',
      'Host: u@a\r\n',
      'Host: a, b\r\n',
      'Host:\r\n',
    ]) {
      const response = await rawRequest(t, port, `GET / HTTP/1.1\r\n${hostFields}\r\n`);
      assert.equal(response.status, 400, hostFields);
      assert.equal((JSON.parse(response.body) as { code: string }).code, 'bad_host');
      assert.deepEqual(values(response.fields, 'content-type'), ['application/problem+json']);
    }
    const old = await rawRequest(t, port, 'GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n');
    assert.equal(old.status, 200);
  });

  test('the authority of an absolute-form target replaces Host', async (t) => {
    await using upstream = await startUpstream(echo);
    const routes = [route({ name: 'right', match: { host: 'right' } })];
    const { port } = await startProxyOnly(t, { servers: [upstream.url], routes });
    const response = await rawRequest(
      t,
      port,
      'GET http://right:1/p?q HTTP/1.1\r\nHost: wrong\r\n\r\n',
    );
    const { url, rawHeaders } = JSON.parse(response.body) as Echoed;
    assert.equal(url, '/p?q');
    assert.deepEqual(values(rawHeaders, 'host'), ['right:1']);
    assert.deepEqual(values(rawHeaders, 'x-forwarded-host'), ['right:1']);
  });

  test('a request without Host gets that of the server, whatever the route sets', async (t) => {
    await using upstream = await startUpstream(echo);
    const requestHeaders = { host: '{host}', set: [], names: ['Host'] };
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      routes: [route({ requestHeaders })],
    });
    const { rawHeaders } = JSON.parse(
      (await rawRequest(t, port, 'GET / HTTP/1.0\r\n\r\n')).body,
    ) as Echoed;
    assert.deepEqual(values(rawHeaders, 'host'), [new URL(upstream.url).host]);
  });
});

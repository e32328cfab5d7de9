/** Trailers are forwarded, but cannot take the place of a header. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { route, startProxyOnly } from '../../support/instances/proxy.ts';
import { noLimits } from '../../support/stand-ins/limit-set.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

describe('edge cases of HTTP', () => {
  test('response trailers are forwarded, without fields that belong in the header', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(
        'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n2\r\nok\r\n' +
          '0\r\nX-Sum: 7\r\nHost: evil\r\nSet-Cookie: a=b\r\nAuthorization: c\r\n\r\n',
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    client.send('GET / HTTP/1.1\r\nHost: h\r\nTE: trailers\r\nConnection: TE\r\n\r\n');
    const text = await client.until((all) => all.includes('\r\n0\r\n') && all.endsWith('\r\n\r\n'));
    assert.match(text, /\r\nTrailer: X-Sum\r\n/i);
    assert.ok(text.endsWith('2\r\nok\r\n0\r\nX-Sum: 7\r\n\r\n'), text);
  });

  test('request trailers are forwarded, without fields for the header', {}, async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(
      t,
      port,
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n' +
        '2\r\nok\r\n0\r\nX-Sum: 7\r\nHost: evil\r\nCookie: a=b\r\nAuthorization: c\r\n' +
        'traceparent: t\r\n\r\n',
    );
    const echoed = JSON.parse(response.body) as Echoed;
    assert.equal(echoed.body, 'ok');
    assert.deepEqual(echoed.rawTrailers, ['X-Sum', '7', 'traceparent', 't']);
    assert.deepEqual(values(echoed.rawHeaders, 'trailer'), ['X-Sum']);
  });

  test('clients cannot send a header that a limit uses as a trailer', async (t) => {
    await using upstream = await startUpstream(echo);
    const limits = { ...noLimits, credentials: { headers: ['x-api-key'], cookies: [] } };
    const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
    const response = await rawRequest(
      t,
      port,
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n' +
        'X-Api-Key: a\r\nX_API_KEY: b\r\nSet_Cookie: c\r\nX-Sum: 7\r\n\r\n',
    );
    assert.deepEqual((JSON.parse(response.body) as Echoed).rawTrailers, ['X-Sum', '7']);
  });

  test('clients cannot send a header that the route sets as a trailer', async (t) => {
    await using upstream = await startUpstream(echo);
    const requestHeaders = { host: undefined, set: ['X-User', 'anonymous'], names: ['X-User'] };
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      routes: [route({ requestHeaders })],
    });
    const response = await rawRequest(
      t,
      port,
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n' +
        'x-user: admin\r\nX_User: admin\r\nX-Sum: 7\r\n\r\n',
    );
    const echoed = JSON.parse(response.body) as Echoed;
    assert.deepEqual(values(echoed.rawHeaders, 'x-user'), ['anonymous']);
    assert.deepEqual(echoed.rawTrailers, ['X-Sum', '7']);
  });
});

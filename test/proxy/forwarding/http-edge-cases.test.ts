/** Edge cases of RFC 9110 and RFC 9112 that naive proxies get wrong, each on real sockets. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { route, startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet, noLimits } from '../../support/stand-ins/limit-set.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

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

  test('100 Continue is not sent before the limiter has decided', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits: limitSet(() => DENIED),
    });
    const client = await RawClient.open(t, port);
    client.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n');
    const text = await client.closed();
    assert.equal(parseResponse(text).status, 429);
    assert.ok(!text.includes('100 Continue'));
  });

  test('100 Continue is sent once the request is allowed; Expect is not forwarded', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    for (const framing of [
      'Content-Length: 5',
      'Content-Length: 20000',
      'Transfer-Encoding: chunked',
    ]) {
      const client = await RawClient.open(t, port);
      client.send(`POST / HTTP/1.1\r\nHost: h\r\n${framing}\r\nExpect: 100-continue\r\n\r\n`);
      await client.until((text) => text === 'HTTP/1.1 100 Continue\r\n\r\n');
      client.send(
        framing.includes('chunked')
          ? '5\r\nhello\r\n0\r\n\r\n'
          : 'x'.repeat(Number(framing.split(' ')[1])),
      );
      const text = await client.until((all) => all.endsWith('"}'), 'the echo');
      const echoed = JSON.parse(parseResponse(text.slice(25)).body) as Echoed;
      assert.ok(echoed.body.length >= 5);
      assert.deepEqual(values(echoed.rawHeaders, 'expect'), []);
      client.socket.destroy();
    }
  });

  test('an empty Expect is ignored', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const request = 'POST / HTTP/1.1\r\nHost: h\r\nExpect: \r\nContent-Length: 2\r\n\r\nhi';
    const response = await rawRequest(t, port, request);
    assert.equal(response.status, 200);
    assert.deepEqual(values((JSON.parse(response.body) as Echoed).rawHeaders, 'expect'), []);
  });

  test('another expectation is rejected with 417', async (t) => {
    const { port } = await startProxyOnly(t, {});
    const response = await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\nExpect: tea\r\n\r\n');
    assert.equal(response.status, 417);
  });

  for (const [name, head] of [
    ['two Content-Length fields', 'Content-Length: 2\r\nContent-Length: 2\r\n'],
    ['two different lengths', 'Content-Length: 2\r\nContent-Length: 3\r\n'],
    ['Content-Length and Transfer-Encoding', 'Content-Length: 2\r\nTransfer-Encoding: chunked\r\n'],
    ['an unknown transfer coding', 'Transfer-Encoding: gzip, chunked\r\n'],
    ['an odd transfer coding', 'Transfer-Encoding: ,chunked\r\n'],
    ['a folded line', 'X: a\r\n b\r\nContent-Length: 2\r\n'],
    ['a control character in a value', 'X: a\u0001b\r\nContent-Length: 2\r\n'],
    ['a space before a colon', 'Content-Length : 2\r\n'],
    ['a valid header and a malformed body', 'Transfer-Encoding: chunked\r\n'],
  ] as const) {
    test(`a response with ${name} becomes a 502`, async (t) => {
      await using upstream = await startRawUpstream(
        respondWith(`HTTP/1.1 200 OK\r\n${head}\r\nok`),
      );
      const { port } = await startProxyOnly(t, { servers: [upstream.url] });
      const response = await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n');
      assert.equal(response.status, 502);
      assert.deepEqual(values(response.fields, 'content-type'), ['application/problem+json']);
    });
  }

  test('responses to HEAD, and 204 and 304, have no body and keep their fields', async (t) => {
    const answers: Record<string, string> = {
      '/head': 'HTTP/1.1 200 OK\r\nContent-Length: 100\r\nETag: x\r\n\r\n',
      '/bare': 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n',
      '/204': 'HTTP/1.1 204 No Content\r\nX: 1\r\n\r\n',
      '/304': 'HTTP/1.1 304 Not Modified\r\nContent-Length: 50\r\nETag: y\r\n\r\n',
    };
    await using upstream = await startRawUpstream(
      respondWith((head) => answers[head.split(' ')[1] ?? ''] ?? ''),
    );
    const { port, events } = await startProxyOnly(t, { servers: [upstream.url] });
    const head = await rawRequest(t, port, 'HEAD /head HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.deepEqual(
      [head.status, values(head.fields, 'content-length'), values(head.fields, 'etag'), head.body],
      [200, ['100'], ['x'], ''],
    );
    const bare = await rawRequest(t, port, 'HEAD /bare HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.deepEqual(
      [bare.status, values(bare.fields, 'content-length'), bare.body],
      [200, [], ''],
    );
    const none = await rawRequest(t, port, 'GET /204 HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.deepEqual(
      [none.status, values(none.fields, 'content-length'), values(none.fields, 'x'), none.body],
      [204, [], ['1'], ''],
    );
    const same = await rawRequest(t, port, 'GET /304 HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.deepEqual(
      [same.status, values(same.fields, 'content-length'), values(same.fields, 'etag'), same.body],
      [304, ['50'], ['y'], ''],
    );
    await eventually('four events', () => events.length === 4);
    // None of them waited for a body until the client disconnected.
    assert.deepEqual(
      events.map(({ error }) => error),
      [undefined, undefined, undefined, undefined],
    );
  });

  test('103 Early Hints precede the response for HTTP/1.1 clients, not HTTP/1.0', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(
        'HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\nConnection: x\r\n\r\n' +
          'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok',
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    client.send('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    const text = await client.until((all) => all.endsWith('ok'));
    assert.match(
      text,
      /^HTTP\/1\.1 103 Early Hints\r\nLink: <\/a\.css>\r\n\r\nHTTP\/1\.1 200 OK\r\n/,
    );
    const old = await rawRequest(t, port, 'GET / HTTP/1.0\r\n\r\n');
    assert.equal(old.status, 200);
  });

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

  test('Via is added only to responses, and Date only if it is missing', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      respondWith((head) => {
        const body = JSON.stringify(head);
        const date = head.includes(' /dated ') ? 'Date: Thu, 01 Jan 1970 00:00:00 GMT\r\n' : '';
        return (
          `HTTP/1.1 200 OK\r\n${date}Via: 1.0 inner\r\nContent-Length: ${body.length}\r\n\r\n` +
          `${body}`
        );
      })(socket),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const dated = await rawRequest(
      t,
      port,
      'GET /dated HTTP/1.0\r\nHost: h\r\nVia: 1.1 outer\r\n\r\n',
    );
    assert.deepEqual(JSON.parse(dated.body).match(/^Via: .*/gim), ['Via: 1.1 outer']);
    assert.deepEqual(values(dated.fields, 'via'), ['1.0 inner', '1.1 sluice']);
    assert.deepEqual(values(dated.fields, 'date'), ['Thu, 01 Jan 1970 00:00:00 GMT']);
    const undated = await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.equal(values(undated.fields, 'date').length, 1);
  });

  test('an HTTP/1.0 client gets a body that ends with the connection, not chunks', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(
        'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n3\r\ndef\r\n0\r\n\r\n',
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    client.send('GET / HTTP/1.0\r\n\r\n');
    const text = await client.closed();
    assert.ok(!/transfer-encoding/i.test(text));
    assert.ok(text.endsWith('\r\n\r\nabcdef'), text);
  });

  test('an HTTP/1.0 client keeps the connection only if the response has a length', async (t) => {
    for (const [head, connection] of [
      ['200 OK\r\nContent-Length: 0', 'keep-alive'],
      ['304 Not Modified', 'close'],
    ] as const) {
      const upstream = await startRawUpstream(respondWith(`HTTP/1.1 ${head}\r\n\r\n`));
      t.after(() => upstream.close());
      const { port } = await startProxyOnly(t, { servers: [upstream.url] });
      const { fields } = await rawRequest(
        t,
        port,
        'GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n',
      );
      assert.deepEqual(values(fields, 'connection'), [connection]);
    }
  });

  test('a body that ends with the upstream connection is forwarded completely', async (t) => {
    await using upstream = await startRawUpstream((socket) => {
      socket.once('data', () => socket.end('HTTP/1.1 200 OK\r\n\r\nall of it'));
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.equal(response.body, 'all of it');
  });

  test('pipelined requests get their responses in order', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      setTimeout(() => res.end(`<${req.url}>`), req.url === '/1' ? 60 : 0);
    });
    const { port, events } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    client.send(
      ['/1', '/2', '/3'].map((path) => `GET ${path} HTTP/1.1\r\nHost: h\r\n\r\n`).join(''),
    );
    const text = await client.until((all) => all.includes('</3>'));
    assert.match(text, /<\/1>.*<\/2>.*<\/3>/s);
    await eventually('three events', () => events.length === 3);
    assert.ok(events.every((event) => event.outcome === 'allowed'));
  });

  test('CONNECT, lower-case methods, other versions and non-HTTP are rejected', async (t) => {
    const { port, events } = await startProxyOnly(t, {});
    const cases: [string, number, string][] = [
      ['CONNECT h:443 HTTP/1.1\r\nHost: h\r\n\r\n', 501, 'CONNECT h:443'],
      ['post /a?key=k HTTP/1.1\r\nHost: h\r\n\r\n', 501, 'post /a'],
      ['GET h:80 HTTP/1.1\r\nHost: h\r\n\r\n', 400, 'GET h:80'],
      ['GET * HTTP/1.1\r\nHost: h\r\n\r\n', 400, 'GET *'],
      ['GET ftp://user:word@h/a?key=k HTTP/1.1\r\nHost: h\r\n\r\n', 400, 'GET /a'],
      ['GET /a HTTP/1.1\r\nHost: a b\r\n\r\n', 400, 'GET /a'],
      ['\u0016\u0003\u0001\u0002\u0000\u0001', 400, ' '],
      ['GET /a HTTP/1.1\r\nHost: h\r\nX: \u0000\r\n\r\n', 400, 'GET /a'],
    ];
    for (const [request, status] of cases) {
      const client = await RawClient.open(t, port);
      client.send(request);
      const response = parseResponse(await client.until((text) => text.endsWith('}')));
      assert.equal(response.status, status, request);
      assert.deepEqual(values(response.fields, 'content-type'), ['application/problem+json']);
      client.socket.destroy();
    }
    await eventually('one event each', () => events.length === cases.length);
    assert.ok(events.every((event) => event.outcome === 'error' && event.route === ''));
    const logged = events.map(({ method, path }) => `${method} ${path}`);
    assert.deepEqual(
      logged,
      cases.map(([, , line]) => line),
    );
  });

  test('OPTIONS * matches routes for any path', {}, async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(t, port, 'OPTIONS * HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.equal((JSON.parse(response.body) as Echoed).url, '*');
  });

  test('Max-Forwards is decremented, and at zero Sluice responds itself', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const passed = await rawRequest(
      t,
      port,
      'OPTIONS /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: 3\r\n\r\n',
    );
    assert.deepEqual(values((JSON.parse(passed.body) as Echoed).rawHeaders, 'max-forwards'), ['2']);
    const stopped = await rawRequest(
      t,
      port,
      'OPTIONS /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n',
    );
    assert.equal(stopped.status, 204);
  });

  test('TRACE is refused if Max-Forwards is zero, and forwarded otherwise', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const trace = (hops: number) =>
      rawRequest(t, port, `TRACE /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: ${hops}\r\n\r\n`);

    assert.equal((await trace(0)).status, 501);
    assert.equal(upstream.sockets.size, 0);

    const { rawHeaders } = JSON.parse((await trace(1)).body) as Echoed;
    assert.deepEqual(values(rawHeaders, 'max-forwards'), ['0']);
  });

  test('GET is forwarded even if Max-Forwards is zero', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(
      t,
      port,
      'GET /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n',
    );
    assert.equal(response.status, 200);
    const { rawHeaders } = JSON.parse(response.body) as Echoed;
    assert.deepEqual(values(rawHeaders, 'max-forwards'), ['0']);
  });

  test('a path is forwarded in normalized form, its query unchanged', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(
      t,
      port,
      'GET /%61//b/../c%2fd?x=%61/../&y HTTP/1.1\r\nHost: h\r\n\r\n',
    );
    assert.equal((JSON.parse(response.body) as Echoed).url, '/a//c%2fd?x=%61/../&y');
  });

  test('a path whose two spellings select different routes is rejected', async (t) => {
    await using upstream = await startUpstream(echo);
    const routes = [route({ name: 'admin', match: { path: '/admin/*' } }), route({ name: 'rest' })];
    const { port, events } = await startProxyOnly(t, { servers: [upstream.url], routes });
    const hidden = await rawRequest(t, port, 'GET /admin%2fusers HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.equal(hidden.status, 400);
    assert.equal((JSON.parse(hidden.body) as { code: string }).code, 'ambiguous_path');
    const same = await rawRequest(t, port, 'GET /admin/a%2fb HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.equal(same.status, 200);
    assert.equal(events[1]?.route, 'admin');
  });

  test('a small body is written together with its header, in both directions', {}, async (t) => {
    const pieces: string[] = [];
    await using upstream = await startRawUpstream((socket) => {
      socket.on('data', (chunk) => {
        pieces.push(chunk.toString('latin1'));
        socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok');
      });
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    const got: string[] = [];
    client.socket.on('data', (chunk) => got.push(chunk.toString('latin1')));
    client.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello');
    await client.until((text) => text.endsWith('ok'));
    assert.equal(pieces.length, 1);
    assert.equal(got.length, 1);
  });
});

/** Edge cases of RFC 9110 and RFC 9112 that naive proxies get wrong, each on real sockets. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { parseResponse, RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { route, startProxyOnly } from '../../support/instances/proxy.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

describe('edge cases of HTTP', () => {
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
      systemClock.after(req.url === '/1' ? 60 : 0, () => res.end(`<${req.url}>`));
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

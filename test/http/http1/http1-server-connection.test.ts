import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

/** The bodies of all echoed responses in a text, in order. */
function echoes(text: string): Echoed[] {
  const out: Echoed[] = [];
  for (const part of text.split('HTTP/1.1 200 OK').slice(1))
    out.push(JSON.parse(parseResponse(`HTTP/1.1 200 OK${part}`).body) as Echoed);
  return out;
}

describe('a client connection', { concurrency: true }, () => {
  test('reads requests correctly, however their bytes are split', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const requests =
      `\r\n${GET}POST /b HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello\r\n\r\n` +
      'PUT /c HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n' +
      '5;x=y\r\nhello\r\n0\r\nX-T: v\r\n\r\n' +
      'GET /d HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n';
    for (const size of [1, 2, 7, 64, 1_000]) {
      const raw = await RawClient.open(t, port);
      raw.socket.setNoDelay(true);
      for (let at = 0; at < requests.length; at += size) {
        raw.send(requests.slice(at, at + size));
        if (size < 7) await new Promise((resolve) => setImmediate(resolve));
      }
      const seen = echoes(await raw.closed());
      assert.deepEqual(
        seen.map(({ method, url, body }) => [method, url, body]),
        [
          ['GET', '/', ''],
          ['POST', '/b', 'hello'],
          ['PUT', '/c', 'hello'],
          ['GET', '/d', ''],
        ],
      );
    }
  });

  test('keeps the received part of a request while others are read', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const body = (name: string): string => name.repeat(50_000);
    const requests = ['a', 'b', 'c'].map((name) => ({
      name,
      text:
        `POST /${name} HTTP/1.1\r\nHost: h\r\nContent-Length: 50000\r\n` +
        `Connection: close\r\n\r\n${body(name)}`,
    }));
    const clients = await Promise.all(requests.map(() => RawClient.open(t, port)));
    // The parts end in the request line, in the header, and in the body.
    for (const [from, to] of [
      [0, 5],
      [5, 40],
      [40, 1_000],
      [1_000, 45_000],
      [45_000, 60_000],
    ]) {
      for (const [i, { text }] of requests.entries()) {
        const client = clients[i];
        client?.send(text.slice(from, to));
        // The gateway reads it before the next client sends.
        assert.equal((await rawRequest(t, port, GET)).status, 200);
      }
    }
    for (const [i, { name }] of requests.entries()) {
      const [seen] = echoes((await clients[i]?.closed()) ?? '');
      assert.deepEqual([seen?.url, seen?.body], [`/${name}`, body(name)]);
    }
  });

  for (const { name, start } of [
    { name: 'a header', start: '' },
    { name: 'a header after a PROXY header', start: 'PROXY TCP4 192.0.2.1 127.0.0.1 1 2\r\n' },
  ]) {
    test(`needs little memory for the start of ${name}`, async (t) => {
      await using upstream = await startUpstream(echo);
      const { port } = await startProxyOnly(t, {
        servers: [upstream.url],
        server: { proxyProtocol: start !== '' },
        trustedProxies: ['127.0.0.1'],
        connectionBytes: 1_000_000,
      });
      const body = 'x'.repeat(60_000);
      const upload = `${start}POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 60000\r\n\r\n${body}`;
      const clients = await Promise.all(Array.from({ length: 40 }, () => RawClient.open(t, port)));

      for (const part of [`${start}GET /slow HTTP/1.1\r\n`, 'Host: h\r\n']) {
        for (const client of clients) client.send(part);
        // The memory of all connections is checked whenever an eighth of the limit has arrived.
        for (let i = 0; i < 5; i++) assert.equal((await rawRequest(t, port, upload)).status, 200);
      }
      for (const client of clients) client.send('Connection: close\r\n\r\n');
      for (const client of clients) assert.equal(parseResponse(await client.closed()).status, 200);
    });
  }

  test('ignores data after the last request, or after an ambiguous end', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port, events } = await startProxyOnly(t, { servers: [upstream.url] });
    const smuggled = 'GET /smuggled HTTP/1.1\r\nHost: h\r\n\r\n';
    for (const request of [
      'GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n',
      'GET / HTTP/1.0\r\n\r\n',
      'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\nTransfer-Encoding: chunked\r\n\r\n',
      'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\nContent-Length: 37\r\n\r\n',
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n' +
        'Transfer-Encoding: identity\r\n\r\n0\r\n\r\n',
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding:\u000bchunked\r\n\r\n0\r\n\r\n',
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding : chunked\r\n\r\n0\r\n\r\n',
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\n\r\n\r\n',
      'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0x0\r\n\r\n',
      'GET / HTTP/1.1\r\nHost: h\n\r\n',
      'GET / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\nhi',
    ]) {
      const raw = await RawClient.open(t, port);
      raw.send(request + smuggled);
      const text = await raw.closed();
      assert.equal(
        text.replace('HTTP/1.1 100 Continue\r\n\r\n', '').split('HTTP/1.1 ').length,
        2,
        JSON.stringify(request),
      );
    }
    assert.ok(events.every(({ path }) => path !== '/smuggled'));
  });

  test('that does not send HTTP gets a 400 immediately', async (t) => {
    const { port, event } = await startProxyOnly(t, {});
    const hello = await RawClient.open(t, port);
    hello.send('\u0016\u0003\u0001\u0002\u0000\u0001');
    assert.equal(parseResponse(await hello.closed()).status, 400);
    assert.equal((await event(0)).error, 'unexpected_tls');
    const bare = await RawClient.open(t, port);
    bare.send('GET / HTTP/1.1\nHost: h\n\n');
    assert.equal(parseResponse(await bare.closed()).status, 400);
    assert.equal((await event(1)).error, 'malformed_request');
  });

  test('with an oversized header gets a 431, even if the header is incomplete', async (t) => {
    const { port } = await startProxyOnly(t, { server: { maxHeaderBytes: 1_000 } });
    for (const text of [
      `GET / HTTP/1.1\r\nHost: h\r\nX: ${'x'.repeat(1_000)}\r\n\r\n`,
      `GET /${'x'.repeat(2_000)}`,
      '\r\n'.repeat(600),
    ]) {
      const raw = await RawClient.open(t, port);
      raw.send(text);
      assert.equal(parseResponse(await raw.closed()).status, 431);
    }
  });

  test('that closes during a request header gets no response and is not counted', async (t) => {
    const { port, gateway, events } = await startProxyOnly(t, {});
    for (const text of ['', 'GET / HTTP/1.1\r\nHo', '\r\n']) {
      const raw = await RawClient.open(t, port);
      raw.send(text);
      raw.socket.end();
      assert.equal(await raw.closed(), '');
    }
    await eventually('the connections to close', () => gateway.connections === 0);
    assert.equal(events.length, 0);
  });

  test('is reused after a request body that was discarded', async (t) => {
    const { port } = await startProxyOnly(t, { routes: [] });
    const raw = await RawClient.open(t, port);
    raw.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\nhello`);
    await raw.until((text) => text.includes('404'));
    raw.send(`world${GET}`);
    await raw.until((text) => text.split('HTTP/1.1 404').length === 3);
    const old = await rawRequest(t, port, 'GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n');
    assert.match(old.head, /Connection: keep-alive/);
  });

  test('that reads only after its whole upload gets the response to it', async (t) => {
    await using upstream = await startUpstream((_, response) => response.end('x'.repeat(100_000)));
    const missing = await startProxyOnly(t, { routes: [] });
    const early = await startProxyOnly(t, { servers: [upstream.url] });
    const limited = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxBodyBytes: 5_000_000 },
    });
    const size = 8_388_608;
    const body = 'x'.repeat(size);
    const withLength = `Content-Length: ${size}\r\n\r\n${body}`;
    const chunked =
      `Transfer-Encoding: chunked\r\n\r\n${size.toString(16)}\r\n` + `${body}\r\n0\r\n\r\n`;
    for (const [{ port }, message, status] of [
      [missing, withLength, 404],
      [missing, chunked, 404],
      [early, withLength, 200],
      [early, chunked, 200],
      [limited, withLength, 413],
    ] as const) {
      const raw = await RawClient.open(t, port);
      raw.socket.pause();
      await new Promise((resolve) =>
        raw.socket.write(`POST / HTTP/1.1\r\nHost: h\r\n${message}`, 'latin1', resolve),
      );
      raw.socket.resume();
      const response = parseResponse(await raw.closed());
      assert.equal(response.status, status);
      if (status === 200) assert.equal(response.body.length >= 100_000, true);
    }
  });
});

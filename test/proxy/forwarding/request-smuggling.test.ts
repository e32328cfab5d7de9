/** A request whose end two servers could see differently never reaches the upstream. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

describe('edge cases of HTTP', () => {
  for (const [name, fields] of [
    [
      'an empty Transfer-Encoding and Content-Length',
      'Transfer-Encoding:\r\nContent-Length: 5\r\n',
    ],
    ['Transfer-Encoding: ,chunked', 'Transfer-Encoding: ,chunked\r\n'],
    ['Transfer-Encoding and Content-Length', 'Transfer-Encoding: chunked\r\nContent-Length: 5\r\n'],
    ['two Content-Length fields', 'Content-Length: 5\r\nContent-Length: 5\r\n'],
    ['a list of lengths', 'Content-Length: 5, 5\r\n'],
    ['a signed length', 'Content-Length: +5\r\n'],
    ['Transfer-Encoding: identity', 'Transfer-Encoding: identity\r\n'],
    ['two chunked codings', 'Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n'],
    ['a space before the colon', 'Content-Length : 5\r\n'],
    ['a folded line', 'X: a\r\n b\r\nContent-Length: 5\r\n'],
    ['a bare LF', 'X: a\nContent-Length: 5\r\n'],
  ] as const) {
    test(`a request with ${name} is rejected, and what follows is not read`, async (t) => {
      const seen: string[] = [];
      await using upstream = await startUpstream((req, res) => {
        seen.push(`${req.method} ${req.url}`);
        res.end();
      });
      const { port } = await startProxyOnly(t, { servers: [upstream.url] });
      const client = await RawClient.open(t, port);
      client.send(
        `POST /a HTTP/1.1\r\nHost: h\r\n${fields}\r\nhelloGET /smuggled HTTP/1.1\r\n` +
          'Host: h\r\n\r\n',
      );
      const text = await client.closed();
      assert.equal(parseResponse(text).status, 400);
      assert.deepEqual(seen, []);
      assert.equal(text.split('HTTP/1.1 ').length, 2, 'one response');
    });
  }

  test('OPTIONS with Transfer-Encoding: gzip, chunked gets 501, and stops there', async (t) => {
    const seen: string[] = [];
    await using upstream = await startUpstream((req, res) => {
      seen.push(req.url ?? '');
      res.end();
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    client.send(
      'OPTIONS / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip, chunked\r\n\r\n5\r\n' +
        'hello\r\n0\r\n\r\n',
    );
    assert.equal(parseResponse(await client.closed()).status, 501);
    assert.deepEqual(seen, []);
  });
});

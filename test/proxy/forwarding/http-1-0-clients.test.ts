/** An HTTP/1.0 client gets responses that it can read. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';

describe('edge cases of HTTP', () => {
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
});

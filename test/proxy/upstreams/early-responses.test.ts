/** A response that arrives before the end of its request reaches the client. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';

describe('upstream failures', () => {
  test('the response of a server that rejects an upload and closes gets through', async (t) => {
    const heads = ['Content-Length: 2', 'Connection: close'];
    for (const [i, head] of heads.entries()) {
      const upstream = await startRawUpstream((socket) => {
        socket.once('data', () => {
          socket.pause();
          // Closing with unread data resets the connection.
          socket.write(`HTTP/1.1 401 Unauthorized\r\n${head}\r\n\r\nno`, () => socket.destroy());
        });
      });
      t.after(() => upstream.close());
      const { port } = await startProxyOnly(t, { servers: [upstream.url] });
      const upload = async (): Promise<string> => {
        const raw = await RawClient.open(t, port);
        raw.send(
          `POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000\r\n\r\n${'x'.repeat(1_000_000)}`,
        );
        return await raw.closed();
      };
      for (const text of await Promise.all(Array.from({ length: 20 }, upload))) {
        assert.match(text, /^HTTP\/1.1 401 /);
        // A body without length that ends with a reset may be incomplete, so its last chunk is
        // missing.
        assert.match(text, i === 0 ? /no$/ : /no\r\n$/);
      }
    }
  });

  test('a response before the end of the request is forwarded', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () =>
        socket.write('HTTP/1.1 413 Too Large\r\nContent-Length: 3\r\nConnection: close\r\n\r\nbig'),
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000\r\n\r\n${'x'.repeat(50_000)}`);
    const response = parseResponse(await raw.until((text) => text.endsWith('big')));
    assert.equal(response.status, 413);
    assert.deepEqual(values(response.fields, 'connection'), ['close']);
    await raw.closed();
  });
});

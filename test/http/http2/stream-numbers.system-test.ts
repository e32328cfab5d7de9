/**
 * An HTTP/2 connection to an upstream runs out of stream numbers.
 *
 * @ownProcess Its module hook must see Sluice load.
 */
import assert from 'node:assert/strict';
import { createServer } from 'node:http2';
import { registerHooks } from 'node:module';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';

// A connection begins with one of its last stream numbers, because a test cannot send 2^30
// requests.
let isChanged = false;
registerHooks({
  load: (url, context, nextLoad) => {
    const loaded = nextLoad(url, context);
    if (!url.endsWith('/http2-session.ts')) return loaded;
    const source = String(loaded.source);
    const changed = source.replace('#lastStream = 0;', '#lastStream = 2 ** 31 - 7;');
    isChanged = changed !== source;
    return { ...loaded, source: changed };
  },
});
const { rawRequest } = await import('../../support/clients/raw-http.ts');
const { startProxyOnly } = await import('../../support/instances/proxy.ts');

test('a connection to an upstream is replaced before its stream numbers run out', async (t) => {
  const streams: (number | undefined)[] = [];
  const server = createServer((request, response) => {
    streams.push(request.stream.id);
    response.end('ok');
  });
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  t.after(() => server.close());
  const { port } = await startProxyOnly(t, {
    servers: [`http://127.0.0.1:${(server.address() as AddressInfo).port}`],
    upstream: { http2: true },
  });
  assert.ok(isChanged);
  for (let i = 0; i < 5; i++) {
    assert.equal(
      (await rawRequest(t, port, 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\nx'))
        .status,
      200,
    );
  }
  const last = 2 ** 31 - 1;
  assert.deepEqual(streams, [last - 4, last - 2, last, last - 4, last - 2]);
});

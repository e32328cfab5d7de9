/** Whom the limit on the memory of connections evicts. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { echo, RawClient, startGateway, startUpstream, until } from '../proxy/helpers.ts';

it('evicts an IPv6 network with many small connections, and not a larger upload', async (t) => {
  const closed: string[] = [];
  const upstream = await startUpstream(t, echo);
  const { port } = await startGateway(t, {
    servers: [upstream.origin],
    telemetry: { connectionClosed: (reason: string) => void closed.push(reason) },
    connectionBytes: 400_000,
    server: { proxyProtocol: true, headersTimeoutMs: 600_000 },
    trustedProxies: ['127.0.0.1'],
  });
  const sendFrom = async (address: string, text: string): Promise<RawClient> => {
    const client = await RawClient.open(t, port);
    client.send(`PROXY TCP6 ${address} ::1 1000 80\r\n${text}`);
    return client;
  };

  const visitor = await sendFrom(
    '2001:db8:2::1',
    `POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nX-Large: ${'x'.repeat(8_000)}\r\n` +
      'Content-Length: 2\r\n\r\na',
  );
  for (let i = 1; i <= 80; i++) await sendFrom(`2001:db8:1::${i}`, '');
  await until(() => closed.includes('memory'), 'an eviction');

  visitor.send('b');
  assert.match(await visitor.closed(), /^HTTP\/1\.1 200 /);
});

/** A real HAProxy announces its clients with the PROXY protocol. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:http';
import { it } from 'node:test';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { startHaproxy } from '../../support/servers/haproxy.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

it('clients behind HAProxy have their own limits, with both PROXY protocol versions', async () => {
  await using upstream = await startUpstream((request, response) => {
    response.end(request.headers['x-forwarded-for']);
  });
  await using gateway = await startAsChildProcess({
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      trustedProxies: ['127.0.0.1'],
      server: { proxyProtocol: true },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [
        { match: { path: '/orders' }, upstream: 'app', limits: ['per-client'] },
        { upstream: 'app' },
      ],
      limits: { 'per-client': { key: 'ip', rate: '2/1d' } },
    },
  });
  const { port } = gateway;
  // Health checks go through the gateway, too: version 2 marks them as LOCAL.
  const servers = [
    { name: 'text', port, adminPort: port, options: 'check-send-proxy send-proxy' },
    { name: 'binary', port, adminPort: port, options: 'check-send-proxy send-proxy-v2' },
  ];
  await using haproxy = await startHaproxy(servers, 100);
  const request = async (server: string, localAddress: string): Promise<string> => {
    const sent = get(`${haproxy.url}/orders`, {
      localAddress,
      headers: { 'x-server': server },
      agent: false,
    });
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const body = (await response.toArray()).join('');
    return response.statusCode === 200 ? body : String(response.statusCode);
  };
  for (const [i, { name }] of servers.entries()) {
    await eventually('the server is up', async () => (await haproxy.stats(name)).up, { every: 50 });
    for (const client of [`127.0.1.${i}`, `127.0.2.${i}`]) {
      const results = [
        await request(name, client),
        await request(name, client),
        await request(name, client),
      ];
      assert.deepEqual(results, [client, client, '429'], name);
    }
  }
});

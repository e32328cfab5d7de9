/** Connections that are reset before Sluice accepts them, and so have no IP address. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { sendAndReset } from '../support/clients/resets.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { freePort } from '../support/machine/free-port.ts';

const GET = 'GET / HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-Uri: /\r\n\r\n';

it('serves no request without a sender, and logs no warning about it', async () => {
  const authPort = await freePort();
  await using gateway = await startAsChildProcess({
    config: {
      workers: 1,
      // The default causes a warning on a machine with a low limit of open files.
      server: { maxConnections: 100 },
      forwardAuth: { listen: `127.0.0.1:${authPort}` },
      limits: { all: { key: 'global', rate: '1/1h' } },
      routes: [{ respond: { status: 204 }, limits: ['all'] }],
    },
  });
  const { pid, port, adminPort } = gateway;
  await request({ port: adminPort, path: '/healthz' });

  for (const listener of [port, authPort, adminPort]) {
    await sendAndReset(pid, listener, GET);
    // Some load balancers check the health of a server in this way.
    await sendAndReset(pid, listener, '');
  }
  await request({ port: adminPort, path: '/healthz' });

  assert.equal((await request({ port })).status, 204, 'the limit has counted another request');
  assert.equal(await gateway.stop(), 0);
  assert.doesNotMatch(gateway.stdout(), /"level":"(warn|error)"/);
});

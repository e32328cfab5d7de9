/**
 * HTTP/1.0 has no chunks, so a streamed body ends when its connection closes. If Sluice cuts such a
 * response off, it has to reset the connection. Otherwise the client would take a part of the body
 * for all of it.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { after, before, describe, it } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { hostsOf, validityOf } from '../../../src/config/certificates/pem-files.ts';
import type { ListenerTls } from '../../../src/config/config.ts';
import { defaultsOf } from '../../../src/config/reading/config-reader.ts';
import { listenerTlsSettings } from '../../../src/config/schema/tls.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';

const START_OF_RESPONSE = 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n';
const MORE_THAN_SLUICE_BUFFERS = 'a'.repeat(70_000);

let files: Certificates;
before(async () => {
  files = await createCertificates();
});
after(() => files.remove());

function listenerTls(): ListenerTls {
  const cert = readFileSync(files.cert, 'utf8');
  const key = readFileSync(files.key, 'utf8');
  const certificates = [{ cert, key, hosts: hostsOf(cert), validity: validityOf(cert) }];
  return { ...defaultsOf(listenerTlsSettings.settings), certificates };
}

/** Starts a gateway, and returns a client that has received the start of a streamed body. */
async function startStream(t: TestContext, transport: 'TCP' | 'TLS') {
  const upstream = await startRawUpstream((socket) =>
    socket.once('data', () => socket.write(START_OF_RESPONSE)),
  );
  t.after(() => upstream.close());
  const { gateway, port } = await startProxyOnly(t, {
    servers: [upstream.url],
    ...(transport === 'TLS' && { tls: listenerTls() }),
  });

  const client =
    transport === 'TLS'
      ? new RawClient(connectTls({ host: '127.0.0.1', port, ca: readFileSync(files.ca) }))
      : await RawClient.open(t, port);
  t.after(() => client.socket.destroy());
  client.send('GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n');
  await client.until((text) => text.includes('half'));

  const [upstreamSocket] = upstream.sockets;
  assert.ok(upstreamSocket);
  return { gateway, client, upstreamSocket };
}

async function endOf(client: RawClient): Promise<'reset' | 'closed'> {
  await client.closed();
  return client.failed ? 'reset' : 'closed';
}

for (const transport of ['TCP', 'TLS'] as const) {
  describe(`a streamed response to HTTP/1.0 over ${transport}`, () => {
    it('ends with a normal close if it is complete', async (t) => {
      const { client, upstreamSocket } = await startStream(t, transport);
      upstreamSocket.write('0\r\n\r\n');
      assert.equal(await endOf(client), 'closed');
    });

    it('ends with a reset if the upstream breaks off', async (t) => {
      const { client, upstreamSocket } = await startStream(t, transport);
      upstreamSocket.destroy();
      assert.equal(await endOf(client), 'reset');
    });

    it('ends with a reset if the client sends too much', async (t) => {
      const { client } = await startStream(t, transport);
      client.send(MORE_THAN_SLUICE_BUFFERS);
      assert.equal(await endOf(client), 'reset');
    });

    it('ends with a reset if the client closes its side', async (t) => {
      const { client } = await startStream(t, transport);
      client.socket.end();
      assert.equal(await endOf(client), 'reset');
    });

    it('ends with a reset if a shutdown cannot wait for it', async (t) => {
      const { gateway, client } = await startStream(t, transport);
      await gateway.drain(0);
      assert.equal(await endOf(client), 'reset');
    });
  });
}

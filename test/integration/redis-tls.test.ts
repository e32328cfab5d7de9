/** Instances that connect to Redis over TLS, with certificates of a private authority. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:net';
import { after, before, describe, it } from 'node:test';
import type { RunningApp } from '../support/app.ts';
import { logLines, startApp } from '../support/app.ts';
import type { Certificates } from '../support/certificates.ts';
import { createCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { freePort } from '../support/free-port.ts';
import type { Upstream } from '../support/http.ts';
import { request, startUpstream } from '../support/http.ts';
import { metric } from '../support/metrics.ts';
import type { Redis } from '../support/redis.ts';
import { startRedis } from '../support/redis.ts';

describe('Redis over TLS', () => {
  let certificates: Certificates;
  let upstream: Upstream;
  before(async () => {
    certificates = await createCertificates();
    upstream = await startUpstream();
  });
  after(async () => {
    certificates.remove();
    await upstream.close();
  });

  /** A server with a plain port for the test and a TLS port for instances. */
  async function startTlsRedis(
    ...args: readonly string[]
  ): Promise<{ redis: Redis; tlsPort: number }> {
    const tlsPort = await freePort();
    const { ca, cert, key } = certificates;
    const files = ['--tls-ca-cert-file', ca, '--tls-cert-file', cert, '--tls-key-file', key];
    const redis = await startRedis({ args: ['--tls-port', String(tlsPort), ...files, ...args] });
    return { redis, tlsPort };
  }

  const start = (redis: object): Promise<RunningApp> =>
    startApp({
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      log: { access: 'off' },
      redis: { timeout: '2s', ...redis },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['l'] }],
      limits: { l: { key: 'ip', rate: '3/1h', algorithm: 'fixed-window' } },
    });

  /** Two instances together allow three of six requests, without a fallback. */
  async function assertShared(redis: object): Promise<void> {
    await using a = await start(redis);
    await using b = await start(redis);
    const statuses: number[] = [];
    for (const { port } of [a, b, a, b, a, b]) statuses.push((await request({ port })).status);
    assert.deepEqual(statuses, [200, 200, 200, 429, 429, 429]);
    for (const { adminUrl } of [a, b]) {
      assert.equal(await metric(adminUrl, /^sluice_store_errors_total/), 0);
      assert.equal(await metric(adminUrl, /^sluice_fallback_decisions_total/), 0);
    }
  }

  /** The reason that an instance logs when it starts without Redis. */
  async function reasonOf(redis: object): Promise<string> {
    await using gateway = await start(redis);
    assert.equal((await request({ port: gateway.port })).status, 200);
    const { reason } = await eventually('it has logged the reason', () =>
      logLines(gateway).find((line) => String(line['reason']).startsWith('redis')),
    );
    return String(reason);
  }

  it('a single server that requires a client certificate', async () => {
    const { redis, tlsPort } = await startTlsRedis('--tls-auth-clients', 'yes');
    await using _ = redis;
    const { ca, cert, key } = certificates;
    await assertShared({ url: `rediss://127.0.0.1:${tlsPort}`, tls: { ca, cert, key } });
    assert.match(
      await reasonOf({ url: `rediss://127.0.0.1:${tlsPort}`, tls: { ca } }),
      /certificate|ECONNRESET/,
    );
  });

  it('a server whose certificate does not match its address', async () => {
    const { redis, tlsPort } = await startTlsRedis('--tls-auth-clients', 'no');
    await using _ = redis;
    const url = `rediss://127.0.0.1:${tlsPort}`;
    const { ca } = certificates;
    await assertShared({ url, tls: { ca, servername: 'redis.test' } });
    const other = await reasonOf({ url, tls: { ca, servername: 'other.test' } });
    assert.equal(other, 'redis: certificate is for another host name: set redis.tls.servername');
  });

  it('a server with an unknown authority, or without TLS: logs the reason', async () => {
    const { redis, tlsPort } = await startTlsRedis('--tls-auth-clients', 'no');
    await using _ = redis;
    const unknown = await reasonOf({ url: `rediss://127.0.0.1:${tlsPort}` });
    assert.match(unknown, /^redis: certificate not trusted: set redis\.tls\.ca$/);
    const plain = await reasonOf({
      url: `rediss://127.0.0.1:${redis.port}`,
      tls: { ca: certificates.ca },
    });
    assert.match(plain, /^redis: (server does not use TLS|.*ECONNRESET|connect ETIMEDOUT)/);
  });

  it('an untrusted server that then violates the protocol does not end the process', async () => {
    const { redis: real, tlsPort } = await startTlsRedis('--tls-auth-clients', 'no');
    await using _ = real;
    let connections = 0;
    const strange = createServer((socket) => {
      connections += 1;
      const server = connect(tlsPort, '127.0.0.1').on('error', () => {});
      const alert = Buffer.from([21, 3, 3, 0, 2, 2, 50]);
      server.on('data', (data) => socket.write(Buffer.concat([data, alert])));
      socket.on('error', () => {}).on('close', () => server.destroy());
      socket.pipe(server);
    });
    await once(strange.listen(0, '127.0.0.1'), 'listening');
    try {
      const address = `127.0.0.1:${(strange.address() as AddressInfo).port}`;
      const tls = { ca: certificates.ca, servername: 'other.test' };
      for (const redis of [
        { url: `rediss://${address}` },
        { sentinel: { name: 'main', nodes: [address] } },
      ]) {
        connections = 0;
        await using _gateway = await start({ ...redis, tls });
        await eventually('it has tried several times', () => connections >= 8);
      }
    } finally {
      strange.close();
    }
  });

  it('sentinels whose certificate does not match their address', async () => {
    const { redis, tlsPort } = await startTlsRedis('--tls-auth-clients', 'no');
    await using _ = redis;
    const sentinel = { name: 'main', nodes: [`127.0.0.1:${tlsPort}`] };
    assert.equal(
      await reasonOf({ sentinel, tls: { ca: certificates.ca, servername: 'other.test' } }),
      'redis: cannot get the primary from the sentinels: ' +
        'certificate is for another host name: set redis.tls.servername',
    );
  });

  it('a cluster', async () => {
    const { redis, tlsPort } = await startTlsRedis(
      '--tls-auth-clients',
      'no',
      '--cluster-enabled',
      'yes',
      '--tls-cluster',
      'yes',
      '--cluster-announce-ip',
      '127.0.0.1',
      '--cluster-port',
      String(await freePort()),
    );
    await using _ = redis;
    await redis.cli('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
    await eventually('the cluster is whole', async () =>
      (await redis.cli('CLUSTER', 'INFO')).includes('cluster_state:ok'),
    );
    await assertShared({
      cluster: [`rediss://127.0.0.1:${tlsPort}`],
      tls: { ca: certificates.ca },
    });
  });
});

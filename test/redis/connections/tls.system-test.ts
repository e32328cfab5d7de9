/** Instances that connect to Redis over TLS, with certificates of a private authority. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type { Certificates, KeyPair } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { freePort } from '../../support/machine/free-port.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startClusterNode } from '../../support/servers/redis-cluster.ts';
import { startSentinel } from '../../support/servers/redis-sentinel.ts';
import { startRelay } from '../../support/stand-ins/relay.ts';
import type { TlsFront } from '../../support/stand-ins/tls-front.ts';
import { startTlsFront } from '../../support/stand-ins/tls-front.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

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
    startInProcess({
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      log: { access: 'off' },
      redis: { timeout: PATIENCE, ...redis },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['l'] }],
      limits: { l: { key: 'ip', rate: '3/1h' } },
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
    assert.match(
      unknown,
      /^redis: certificate not trusted: set redis\.tls\.ca to the root CA certificate$/,
    );
    const plain = await reasonOf({
      url: `rediss://127.0.0.1:${redis.port}`,
      tls: { ca: certificates.ca },
    });
    assert.match(plain, /^redis: (server does not use TLS|.*ECONNRESET|connect ETIMEDOUT)/);
  });

  it('verify: false accepts a certificate of any authority and host', async () => {
    const { redis, tlsPort } = await startTlsRedis('--tls-auth-clients', 'no');
    await using _ = redis;
    await assertShared({ url: `rediss://localhost:${tlsPort}`, tls: { verify: false } });
  });

  describe('the server name (SNI)', () => {
    const CASES = [
      { host: 'localhost', servername: undefined, sent: 'localhost' },
      { host: '127.0.0.1', servername: undefined, sent: false },
      { host: 'localhost', servername: 'redis.test', sent: 'redis.test' },
    ];
    let certificate: KeyPair;
    before(async () => {
      certificate = await certificates.issue('front', 'IP:127.0.0.1,DNS:localhost,DNS:redis.test');
    });

    const bulk = (value: string | number): string => `$${`${value}`.length}\r\n${value}\r\n`;

    for (const { host, servername, sent } of CASES) {
      const label = `${host}, with servername ${servername ?? 'unset'}, is ${sent || 'omitted'}`;

      it(`of a server at ${label}`, async () => {
        await using redis = await startRedis();
        await using front = await startTlsFront({ target: redis.port, certificate });
        const tls = { ca: certificates.ca, servername };
        await assertShared({ url: `rediss://${host}:${front.port}`, tls });
        assert.deepEqual(new Set(front.serverNames), new Set([sent]));
      });

      it(`of a sentinel and its primary at ${label}`, async (t) => {
        await using redis = await startRedis();
        const sentinel = await startSentinel(redis, 60_000);
        t.after(() => sentinel.stop());
        await using primary = await startTlsFront({ target: redis.port, certificate });
        await using front = await startTlsFront({
          target: sentinel.port,
          certificate,
          rewrite: (reply) =>
            reply.replace(bulk('127.0.0.1') + bulk(redis.port), bulk(host) + bulk(primary.port)),
        });
        await assertShared({
          sentinel: { name: sentinel.primaryName, nodes: [`${host}:${front.port}`] },
          tls: { ca: certificates.ca, servername },
        });
        assert.deepEqual(new Set(front.serverNames), new Set([sent]));
        assert.deepEqual(new Set(primary.serverNames), new Set([sent]));
      });

      it(`of a discovered node of a cluster at ${label}`, async () => {
        await using redis = await startClusterNode();
        const announce = (reply: string): string =>
          reply.replace(`${bulk('127.0.0.1')}:${redis.port}`, `${bulk(host)}:${node.port}`);
        const options = { target: redis.port, certificate, rewrite: announce };
        await using node: TlsFront = await startTlsFront(options);
        await using seed = await startTlsFront(options);
        const tls = { ca: certificates.ca, servername };
        await assertShared({ cluster: [`rediss://127.0.0.1:${seed.port}`], tls });
        assert.deepEqual(new Set(seed.serverNames), new Set([servername ?? false]));
        assert.deepEqual(new Set(node.serverNames), new Set([sent]));
      });
    }
  });

  it('sentinels whose certificate does not match their address', async () => {
    const { redis, tlsPort } = await startTlsRedis('--tls-auth-clients', 'no');
    await using _ = redis;
    // The first connection subscribes to failovers. It hangs, so only the lookup sees the cause.
    await using relay = await startRelay(tlsPort);
    relay.ignoreNext();

    await using gateway = await start({
      sentinel: { name: 'main', nodes: [`127.0.0.1:${relay.port}`] },
      tls: { ca: certificates.ca, servername: 'other.test' },
    });

    // On a busy machine, the first lookup can time out before the handshake has failed.
    await eventually('it has logged the cause', () =>
      gateway
        .stdout()
        .includes(
          'cannot get the primary from the sentinels: ' +
            'certificate is for another host name: set redis.tls.servername',
        ),
    );
    assert.doesNotMatch(gateway.stdout(), /no sentinel is reachable/);
  });

  it('names TLS as a cause if the address of a cluster lacks it', async () => {
    const { redis, tlsPort } = await startTlsRedis('--cluster-enabled', 'yes');
    await using _ = redis;
    await using gateway = await start({ cluster: [`redis://127.0.0.1:${tlsPort}`] });
    await eventually('the log names the fix', () =>
      logLines(gateway).some((line) => String(line['reason']).includes('use rediss://')),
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

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createCipheriv, createHmac, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import type { RequestOptions } from 'node:https';
import { request } from 'node:https';
import { dirname, join } from 'node:path';
import { Duplex } from 'node:stream';
import type { TestContext } from 'node:test';
import { after, before, describe, it } from 'node:test';
import type { ConnectionOptions, TLSSocket } from 'node:tls';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { isWhole, RawClient, values } from '../../support/clients/raw-http.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { tlsWith } from '../../support/inputs/listener-tls.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { limitSet } from '../../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

let files: Certificates;
let ca: string;
before(async () => {
  files = await createCertificates();
  ca = readFileSync(files.ca, 'utf8');
});
after(() => files.remove());

async function start(t: TestContext, options: ProxyOptions = {}): Promise<RunningProxy> {
  const upstream = await startUpstream(echo);
  t.after(() => upstream.close());
  return startProxyOnly(t, { servers: [upstream.url], tls: tlsWith([files]), ...options });
}

async function get(
  port: number,
  options: RequestOptions = {},
): Promise<{ status: number; body: string }> {
  const sent = request({ host: '127.0.0.1', port, ca, agent: false, ...options }).end();
  const [response] = await once(sent, 'response');
  let body = '';
  for await (const chunk of response) body += chunk;
  return { status: response.statusCode, body };
}

async function handshake(
  t: TestContext,
  port: number,
  options: ConnectionOptions = {},
): Promise<TLSSocket> {
  const socket = connect({ host: '127.0.0.1', port, ca, ...options });
  t.after(() => socket.destroy());
  await once(socket, 'secureConnect');
  return socket;
}

describe('a TLS listener', () => {
  it('serves HTTP/1.1, and tells the upstream that the client uses HTTPS', async (t) => {
    const { port, event } = await start(t);
    const { status, body } = await get(port, { path: '/a' });
    assert.equal(status, 200);
    assert.deepEqual(values((JSON.parse(body) as Echoed).rawHeaders, 'x-forwarded-proto'), [
      'https',
    ]);
    assert.equal((await event(0)).outcome, 'allowed');
  });

  it('sends large responses completely before it closes the connection', async (t) => {
    const bodies = Array.from({ length: 12 }, (_, i) =>
      randomBytes(10_000 + i * 30_000).toString('hex'),
    );
    await using upstream = await startUpstream(({ url }, response) =>
      response.end(bodies[Number(url?.slice(1))]),
    );
    const { port, event } = await start(t, { servers: [upstream.url] });
    const responses = await Promise.all(bodies.map((_, i) => get(port, { path: `/${i}` })));
    assert.ok(responses.every(({ body }, i) => body === bodies[i]));
    for (const i of bodies.keys()) assert.equal((await event(i)).outcome, 'allowed');
  });

  it('serves HTTP/2 to clients that offer it', async (t) => {
    const { port } = await start(t);
    const session = openSession(t, `https://127.0.0.1:${port}`, { ca });
    const stream = session.request({ ':path': '/b' });
    let body = '';
    for await (const chunk of stream) body += chunk;
    const { url, rawHeaders } = JSON.parse(body) as Echoed;
    assert.equal(url, '/b');
    assert.deepEqual(
      [values(rawHeaders, 'x-forwarded-proto'), values(rawHeaders, 'cdn-loop')],
      [['https'], ['sluice']],
    );
  });

  it('chooses the certificate by the requested host, and the first one for others', async (t) => {
    const more = await Promise.all([
      files.issue('a', 'DNS:a.test,DNS:www.a.test'),
      files.issue('b', 'DNS:*.B.test'),
    ]);
    const { port } = await start(t, { tls: tlsWith([files, ...more]) });
    const subject = async (servername: string): Promise<string | string[] | undefined> => {
      const socket = await handshake(t, port, { servername, checkServerIdentity: () => undefined });
      return socket.getPeerCertificate().subject.CN;
    };
    assert.equal(await subject('www.A.test'), 'a');
    assert.equal(await subject('x.b.test'), 'b');
    assert.equal(await subject('x.y.b.test'), 'server');
    assert.equal(await subject('b.test'), 'server');
    assert.equal(await subject('elsewhere.test'), 'server');
  });

  it('serves the RSA or the ECDSA certificate of a site, each with its own chain', async (t) => {
    const otherAuthority = await createCertificates();
    t.after(() => otherAuthority.remove());
    const ecdsa = await files.issue('ecdsa', 'DNS:a.test,DNS:www.a.test');
    const rsa = await otherAuthority.issueRsa('rsa', 'DNS:www.a.test,DNS:a.test');
    appendFileSync(ecdsa.cert, ca);
    appendFileSync(rsa.cert, readFileSync(otherAuthority.ca));
    const clients = [
      { sigalgs: 'ecdsa_secp256r1_sha256', chain: ecdsa.cert },
      { sigalgs: 'rsa_pss_rsae_sha256', chain: rsa.cert },
    ];

    for (const pairs of [
      [ecdsa, rsa],
      [rsa, ecdsa],
    ]) {
      const { port } = await start(t, { tls: tlsWith(pairs) });
      for (const { sigalgs, chain } of clients) {
        for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
          for (const servername of ['a.test', '']) {
            const options = { sigalgs, maxVersion, servername, rejectUnauthorized: false };
            const sent = (await handshake(t, port, options)).getPeerX509Certificate();
            assert.equal(`${sent}${sent?.issuerCertificate}`, readFileSync(chain, 'utf8'));
          }
        }
      }
    }
  });

  it('serves each host its own certificate if RSA and ECDSA keys are mixed', async (t) => {
    const [a, b, cRsa, c] = await Promise.all([
      files.issue('a', 'DNS:a.test'),
      files.issueRsa('b', 'DNS:b.test'),
      files.issueRsa('c-rsa', 'DNS:c.test'),
      files.issue('c', 'DNS:c.test'),
    ]);
    const orders = [
      { first: 'a', pairs: [a, b, cRsa, c] },
      { first: 'b', pairs: [b, c, a, cRsa] },
    ];

    for (const { first, pairs } of orders) {
      const { port } = await start(t, { tls: tlsWith(pairs) });
      for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
        const subject = async (servername: string, sigalgs?: string): Promise<unknown> => {
          const options = { servername, sigalgs, maxVersion, rejectUnauthorized: false };
          return (await handshake(t, port, options)).getPeerCertificate().subject.CN;
        };
        assert.equal(await subject('a.test'), 'a');
        assert.equal(await subject('b.test'), 'b');
        assert.equal(await subject('c.test', 'ecdsa_secp256r1_sha256'), 'c');
        assert.equal(await subject('c.test', 'rsa_pss_rsae_sha256'), 'c-rsa');
        assert.equal(await subject('elsewhere.test'), first);
        assert.equal(await subject(''), first);
      }
    }
  });

  it('accepts TLS 1.2 and 1.3, but nothing older', async (t) => {
    const { port } = await start(t);
    for (const version of ['TLSv1.2', 'TLSv1.3'] as const) {
      const socket = await handshake(t, port, { minVersion: version, maxVersion: version });
      assert.equal(socket.getProtocol(), version);
    }
    const old = { minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'ALL:@SECLEVEL=0' } as const;
    await assert.rejects(handshake(t, port, old));
  });

  it('accepts only ciphers with forward secrecy', async (t) => {
    // Only an RSA key permits a key exchange without forward secrecy.
    const dir = dirname(files.ca);
    const pair = { cert: join(dir, 'rsa.pem'), key: join(dir, 'rsa.key') };
    const selfSigned = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=localhost'];
    const output = ['-out', pair.cert, '-keyout', pair.key];
    await promisify(execFile)(requireServer('openssl'), [...selfSigned, ...output]);
    const { port } = await start(t, { tls: tlsWith([pair]) });

    const client = { maxVersion: 'TLSv1.2', rejectUnauthorized: false } as const;
    await handshake(t, port, { ...client, ciphers: 'ECDHE-RSA-AES128-GCM-SHA256' });
    await assert.rejects(handshake(t, port, { ...client, ciphers: 'kRSA' }), /handshake failure/);
  });

  it('resumes sessions after its certificates were replaced', async (t) => {
    const { port, gateway, snapshot } = await start(t);
    const tls = tlsWith([await files.issue('new', 'IP:127.0.0.1')]);
    for (const version of ['TLSv1.2', 'TLSv1.3'] as const) {
      const first = connect({ host: '127.0.0.1', port, ca, maxVersion: version });
      t.after(() => first.destroy());
      const [session] = (await once(first, 'session')) as [Buffer];
      gateway.apply(snapshot({ tls }));
      const second = await handshake(t, port, { session, maxVersion: version });
      assert.equal(second.isSessionReused(), true, version);
    }
    assert.equal((await handshake(t, port)).getPeerCertificate().subject.CN, 'new');
  });

  it('checks client certificates on every site, also in a session of another site', async (t) => {
    const site = await files.issueRsa('b', 'DNS:b.test');
    const alice = await files.issue('alice', 'DNS:alice.test');
    const own = { cert: readFileSync(alice.cert), key: readFileSync(alice.key) };
    const { port } = await start(t, { tls: tlsWith([files, site], { clientCa: ca }) });
    const client = { servername: 'b.test', maxVersion: 'TLSv1.2' } as const;

    assert.equal((await get(port, { ...client, ...own })).status, 200);
    assert.equal((await get(port, client)).status, 403);
    const anonymous = await handshake(t, port, { maxVersion: 'TLSv1.2' });
    const resuming = { ...client, session: anonymous.getSession() };
    assert.equal((await get(port, resuming)).status, 403);

    const http2 = await handshake(t, port, { ...client, ...own, ALPNProtocols: ['h2'] });
    assert.equal(http2.alpnProtocol, 'h2');
  });

  it('uses the current ticket keys for every site', async (t) => {
    const others = [await files.issue('a', 'DNS:a.test'), await files.issueRsa('b', 'DNS:b.test')];
    const tls = tlsWith([files, ...others]);
    const [issuing, resuming] = [await start(t, { tls }), await start(t, { tls })];
    // One site has served a client before the keys are replaced, and the other has not.
    await handshake(t, issuing.port, { servername: 'a.test' });
    const keys = randomBytes(48);
    for (const { gateway } of [issuing, resuming]) gateway.useTicketKeys(keys);

    for (const servername of ['a.test', 'b.test']) {
      const client = { servername, maxVersion: 'TLSv1.2' } as const;
      const session = (await handshake(t, issuing.port, client)).getSession();
      const resumed = await handshake(t, resuming.port, { ...client, session });
      assert.equal(resumed.isSessionReused(), true, servername);
    }
  });

  it('resumes only sessions that began after its ticket keys were replaced', async (t) => {
    const tls = tlsWith([files, await files.issue('other', 'DNS:other.test')]);
    const { port, gateway, snapshot } = await start(t, { tls });
    const address = { host: '127.0.0.1', port: 0 };
    const service = await gateway.serveAt(address, () => {}, 'listen', { tls: () => tls });
    const clients: (ConnectionOptions & { port: number })[] = [
      { port, maxVersion: 'TLSv1.2' },
      { port, maxVersion: 'TLSv1.3' },
      { port, servername: 'other.test' },
      { port: service.port },
    ];

    for (const client of clients) {
      const newSession = async (): Promise<Buffer> => {
        const socket = connect({ host: '127.0.0.1', ca, ...client });
        t.after(() => socket.destroy());
        const [session] = await once(socket, 'session');
        return session;
      };
      const resumes = async (session: Buffer): Promise<boolean> =>
        (await handshake(t, client.port, { ...client, session })).isSessionReused();

      const earlier = await newSession();
      assert.equal(await resumes(earlier), true);

      gateway.useTicketKeys(randomBytes(48));
      assert.equal(await resumes(earlier), false);

      const later = await newSession();
      gateway.apply(snapshot({ tls }));
      assert.equal(await resumes(later), true);
    }
  });

  it('explains to clients without TLS that they need it', async (t) => {
    const { port, event } = await start(t);
    const request = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n';
    for (const [i, start] of ['', 'PROXY TCP4 203.0.113.9 127.0.0.1 50000 443\r\n'].entries()) {
      const client = await RawClient.open(t, port);
      client.send(start + request);
      const text = await client.closed();
      assert.match(
        text,
        /^HTTP\/1\.1 400 .*"detail":"This port requires HTTPS\. Use https:\/\/ in the URL\."/s,
      );
      assert.equal((await event(i)).error, 'plain_http');
    }
  });

  it('closes and counts failed handshakes, but does not count disconnects', async (t) => {
    const closed: string[] = [];
    const telemetry = { connectionClosed: (reason: string) => void closed.push(reason) };
    const { port, gateway } = await start(t, { telemetry });
    const [invalid, silent] = await Promise.all([1, 2].map(() => RawClient.open(t, port)));
    silent?.socket.destroy();
    invalid?.send('\x16\x03\x01\x00\x05hello');
    await invalid?.closed();
    await eventually('the end of all connections', () => gateway.connections === 0);
    assert.deepEqual(closed, ['tls']);
  });

  it('closes connections whose handshake exceeds headersTimeout', async (t) => {
    const closed: string[] = [];
    const telemetry = { connectionClosed: (reason: string) => void closed.push(reason) };
    const { clock, skip } = manualMonotonicClock();
    const { port } = await start(t, { clock, telemetry, server: { headersTimeoutMs: 100 } });
    const slow = await RawClient.open(t, port);
    slow.send('\x16\x03\x01');
    // The gateway has read those bytes by the time that it answers a new connection.
    const later = new RawClient(await handshake(t, port));
    later.send('GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    await later.closed();

    skip(10_000);
    await slow.closed();
    assert.deepEqual(closed, ['tls']);
  });

  it('takes the client address from a PROXY header before the handshake', async (t) => {
    const { port, event } = await start(t, {
      server: { proxyProtocol: true },
      trustedProxies: ['127.0.0.1/32'],
    });
    const { socket } = await RawClient.open(t, port);
    socket.removeAllListeners('data');
    socket.write('PROXY TCP4 203.0.113.9 127.0.0.1 50000 443\r\n');
    const client = new RawClient(await handshake(t, port, { socket }));
    client.send('GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    assert.match(await client.closed(), /^HTTP\/1\.1 200 /);
    assert.equal((await event(0)).clientIp, '203.0.113.9');
  });

  it('closes spare connections silently, before and after the handshake', async (t) => {
    const { clock, skip } = manualMonotonicClock();
    const closed: string[] = [];
    const { port, events } = await start(t, {
      clock,
      telemetry: { connectionClosed: (reason: string) => void closed.push(reason) },
      server: { proxyProtocol: true, headersTimeoutMs: 100 },
      trustedProxies: ['127.0.0.1/32'],
    });
    const open = async (): Promise<RawClient> => {
      const raw = await RawClient.open(t, port);
      raw.send('PROXY TCP4 203.0.113.9 127.0.0.1 50000 443\r\n');
      return raw;
    };
    const openEncrypted = async (): Promise<RawClient> => {
      const { socket } = await open();
      socket.removeAllListeners('data');
      return new RawClient(await handshake(t, port, { socket }));
    };
    const slowHello = await open();
    slowHello.send('\x16');
    const slowRequest = await openEncrypted();
    slowRequest.send('G');
    const spare = [await open(), await openEncrypted()];
    // The gateway has read all earlier input by the time that it answers a new connection.
    const later = await openEncrypted();
    later.send('GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    await later.closed();

    skip(10_000);
    for (const raw of [...spare, slowHello, slowRequest]) await raw.closed();
    for (const { text } of spare) assert.equal(text, '');
    assert.match(slowRequest.text, /^HTTP\/1\.1 408 /);
    assert.deepEqual(
      events.flatMap(({ error }) => error ?? []),
      ['request_timeout'],
    );
    assert.deepEqual(closed, ['tls']);
  });

  it('verifies client certificates, and passes them to limits and the upstream', async (t) => {
    const alice = await files.issue('alice', 'DNS:alice.test');
    const keys: (string | undefined)[] = [];
    const limits = limitSet(({ certificate }) => {
      keys.push(certificate);
      return UNLIMITED;
    });
    const { port, event } = await start(t, { tls: tlsWith([files], { clientCa: ca }), limits });
    const headers = { 'client-cert': ':Zm9yZ2Vk:' };
    const own = { cert: readFileSync(alice.cert, 'utf8'), key: readFileSync(alice.key) };
    const sent = JSON.parse((await get(port, { ...own, headers })).body) as Echoed;
    const der = own.cert.replaceAll(/-----.*-----|\s/g, '');
    assert.deepEqual(values(sent.rawHeaders, 'client-cert'), [`:${der}:`]);
    assert.deepEqual(keys, ['CN=alice']);

    const anonymous = await get(port, { headers });
    assert.equal(anonymous.status, 403);
    assert.match(anonymous.body, /"code":"client_certificate"/);
    assert.equal((await event(1)).error, 'client_certificate');
    const stranger = await createCertificates();
    t.after(() => stranger.remove());
    const foreign = { cert: readFileSync(stranger.cert), key: readFileSync(stranger.key) };
    assert.equal((await get(port, foreign)).status, 403);
  });

  it('serves clients without a valid certificate if it is optional', async (t) => {
    const stranger = await createCertificates();
    t.after(() => stranger.remove());
    const { port } = await start(t, {
      tls: tlsWith([files], { clientCa: ca, clientAuth: 'optional' }),
    });
    const foreign = { cert: readFileSync(stranger.cert), key: readFileSync(stranger.key) };
    for (const credentials of [{}, foreign]) {
      const { status, body } = await get(port, {
        ...credentials,
        headers: { 'client-cert': ':Zm9yZ2Vk:' },
      });
      assert.equal(status, 200);
      assert.deepEqual(values((JSON.parse(body) as Echoed).rawHeaders, 'client-cert'), []);
    }
  });

  it('forgets sessions when the authorities of clients change', async (t) => {
    const alice = await files.issue('alice-2', 'DNS:alice.test');
    const own = { cert: readFileSync(alice.cert), key: readFileSync(alice.key) };
    const { port, gateway, snapshot } = await start(t, { tls: tlsWith([files], { clientCa: ca }) });
    const stranger = await createCertificates();
    t.after(() => stranger.remove());
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      gateway.apply(snapshot({ tls: tlsWith([files], { clientCa: ca }) }));
      const first = connect({ host: '127.0.0.1', port, ca, maxVersion, ...own });
      t.after(() => first.destroy());
      const [session] = (await once(first, 'session')) as [Buffer];
      assert.equal(
        (await handshake(t, port, { session, maxVersion, ...own })).isSessionReused(),
        true,
      );
      gateway.apply(
        snapshot({ tls: tlsWith([files], { clientCa: readFileSync(stranger.ca, 'utf8') }) }),
      );
      const client = new RawClient(await handshake(t, port, { session, maxVersion, ...own }));
      client.send('GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
      assert.match(await client.closed(), /^HTTP\/1\.1 403 /);
    }
  });

  it('redirects plain HTTP on a second port', async (t) => {
    const { gateway, event } = await start(t);
    const port = await freePort();
    await gateway.redirectFrom({ host: '127.0.0.1', port });
    const client = await RawClient.open(t, port);
    client.send('POST /a%20b?c=d HTTP/1.1\r\nHost: Shop.test:80\r\nContent-Length: 0\r\n\r\n');
    const text = await client.until((received) => received.endsWith('\r\n\r\n'));
    assert.match(text, /^HTTP\/1\.1 308 .*\r\nLocation: https:\/\/shop\.test\/a%20b\?c=d\r\n/s);
    assert.equal((await event(0)).outcome, 'allowed');
    await gateway.drain(0);
    await assert.rejects(RawClient.open(t, port));
  });

  it('counts the memory of TLS toward the limit for connections', async (t) => {
    const closed: string[] = [];
    const telemetry = { connectionClosed: (reason: string) => void closed.push(reason) };
    // Unfinished handshakes exceed this limit, too, and their eviction would reset a client. The
    // clock therefore holds the periodic check back until Sluice has finished all handshakes.
    const clock = new VirtualClock();
    clock.endOfIteration = (fn) => systemClock.endOfIteration(fn);
    const { port, gateway } = await start(t, { telemetry, clock, connectionBytes: 200_000 });
    for (let i = 0; i < 8; i++) {
      const client = new RawClient(await handshake(t, port));
      client.send('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
      await client.until(isWhole);
    }
    assert.equal(gateway.connections, 8);

    clock.advance(1_000);
    await eventually('closed connections', () => gateway.connections <= 4);
    assert.ok(closed.includes('memory'));
  });

  it('evicts a client with unfinished handshakes instead of a smaller client', async (t) => {
    const closed: string[] = [];
    const { port } = await start(t, {
      telemetry: { connectionClosed: (reason: string) => void closed.push(reason) },
      connectionBytes: 500_000,
      server: { proxyProtocol: true, headersTimeoutMs: 600_000 },
      trustedProxies: ['127.0.0.1'],
    });
    const openFrom = async (address: string) => {
      const { socket } = await RawClient.open(t, port);
      socket.write(`PROXY TCP4 ${address} 127.0.0.1 1000 443\r\n`);
      return socket.removeAllListeners('data');
    };
    const visitor = new RawClient(
      await handshake(t, port, { socket: await openFrom('192.0.2.1') }),
    );

    for (let i = 0; i < 12; i++) {
      const raw = await openFrom('192.0.2.2');
      // This client never sees the answer to its ClientHello.
      const wire = new Duplex({ read() {}, write: (chunk, _, done) => raw.write(chunk, done) });
      connect({ socket: wire }).on('error', () => {});
    }
    await eventually('an eviction', () => closed.includes('memory'));
    visitor.send('GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    assert.match(await visitor.closed(), /^HTTP\/1\.1 200 /);
  });

  it('joins small records that arrive together, in their order', async (t) => {
    let pieces = 0;
    let received = '';
    let isForwarded = false;
    await using upstream = await startUpstream((incoming, response) => {
      isForwarded = true;
      incoming.on('data', (chunk) => {
        pieces++;
        received += chunk;
      });
      incoming.on('end', () => response.end());
    });
    const { port } = await start(t, { servers: [upstream.url] });
    const { socket: raw } = await RawClient.open(t, port);
    raw.removeAllListeners('data');
    let held: Buffer[] | undefined;
    const wire = new Duplex({
      read: () => {},
      write: (chunk: Buffer, _, done) => {
        if (held === undefined) raw.write(chunk);
        else held.push(chunk);
        done();
      },
    });
    raw.on('data', (chunk) => wire.push(chunk));
    const socket = await handshake(t, port, { socket: wire });
    const client = new RawClient(socket);
    client.send(
      'POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n',
    );
    await eventually('the request', () => isForwarded);
    held = [];
    const records = Array.from({ length: 3_000 }, (_, i) =>
      String(i % 7).repeat(i % 1_000 === 0 ? 3_000 : 1),
    );
    const body = records.join('');
    for (const record of [`${body.length.toString(16)}\r\n`, ...records, '\r\n0\r\n\r\n']) {
      await new Promise((done) => socket.write(record, done));
    }
    raw.write(Buffer.concat(held));
    held = undefined;
    assert.match(await client.closed(), /^HTTP\/1\.1 200 /);
    assert.ok(received === body);
    assert.ok(pieces < 300, `${pieces} pieces`);
  });

  it('tunnels WebSockets', async (t) => {
    await using upstream = await startRawUpstream((socket) => {
      socket.once('data', () => {
        socket.write(
          'HTTP/1.1 101 Switching Protocols\r\n' +
            'Connection: Upgrade\r\nUpgrade: websocket\r\n\r\nhello',
        );
        socket.pipe(socket);
      });
    });
    const { port } = await start(t, { servers: [upstream.url] });
    const client = new RawClient(await handshake(t, port));
    client.send('GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
    await client.until((text) => text.endsWith('hello'));
    client.send(', again');
    await client.until((text) => text.endsWith('hello, again'));
    client.socket.end();
    await client.closed();
  });
});

const HANDSHAKE = 22;
const APPLICATION_DATA = 23;

/**
 * Opens a connection with TLS 1.3 on which the test writes the records itself (RFC 8446, 5.2 and
 * 7), because Node.js cannot send a KeyUpdate.
 */
async function openRecordWriter(t: TestContext, port: number, options: ConnectionOptions = {}) {
  const { socket: raw } = await RawClient.open(t, port);
  raw.removeAllListeners('data');
  const wire = new Duplex({ read: () => {}, write: (chunk, _, done) => raw.write(chunk, done) });
  raw.on('data', (chunk) => wire.push(chunk));
  const secure = connect({
    socket: wire,
    host: '127.0.0.1',
    ca,
    ciphers: 'TLS_AES_128_GCM_SHA256',
    ...options,
  });
  let secret = Buffer.alloc(0);
  let sequence = 0;
  let received = '';
  secure.on('error', () => {}).on('data', (chunk) => (received += chunk));
  secure.on('keylog', (line) => {
    const [label, , hex = ''] = String(line).trim().split(' ');
    if (label === 'CLIENT_TRAFFIC_SECRET_0') secret = Buffer.from(hex, 'hex');
  });
  // The server sends a ticket once it has completed the handshake.
  await once(secure, 'session');

  const expand = (label: string, length: number) =>
    createHmac('sha256', secret)
      .update(Buffer.of(0, length, `tls13 ${label}`.length))
      .update(`tls13 ${label}\x00\x01`)
      .digest()
      .subarray(0, length);
  const send = (type: number, content: Buffer): void => {
    const head = Buffer.of(APPLICATION_DATA, 3, 3, 0, 0);
    head.writeUInt16BE(content.length + 17, 3);
    const nonce = expand('iv', 12);
    nonce.writeInt32BE(nonce.readInt32BE(8) ^ sequence++, 8);
    const cipher = createCipheriv('aes-128-gcm', expand('key', 16), nonce).setAAD(head);
    const sealed = [cipher.update(content), cipher.update(Buffer.of(type)), cipher.final()];
    raw.write(Buffer.concat([head, ...sealed, cipher.getAuthTag()]));
  };
  return {
    raw,
    received: () => received,
    write: (text: string) => send(APPLICATION_DATA, Buffer.from(text)),
    /** Updates the key of the client, and asks the server to update its key, too. */
    updateKeys(): void {
      send(HANDSHAKE, Buffer.of(24, 0, 0, 1, 1));
      secret = expand('traffic upd', 32);
      sequence = 0;
    },
  };
}

describe('after the handshake, a TLS listener', () => {
  async function startCounting(t: TestContext, options: ProxyOptions = {}) {
    const closed: string[] = [];
    const telemetry = { connectionClosed: (reason: string) => void closed.push(reason) };
    return { closed, ...(await start(t, { telemetry, ...options })) };
  }

  it('closes a connection that sends an invalid record', async (t) => {
    const { port, gateway, closed } = await startCounting(t);
    const client = await openRecordWriter(t, port);
    client.raw.write('This is not a record.');
    await eventually('the end of the connection', () => gateway.connections === 0);
    assert.deepEqual(closed, ['tls']);
  });

  it('does not count a reset as a failure of TLS', async (t) => {
    const { port, gateway, closed } = await startCounting(t);
    (await openRecordWriter(t, port)).raw.resetAndDestroy();
    await eventually('the end of the connection', () => gateway.connections === 0);
    assert.deepEqual(closed, []);
  });

  for (const servername of ['localhost', 'second.test']) {
    const client = { servername, checkServerIdentity: () => undefined };
    const twoCertificates = async () => ({
      tls: tlsWith([files, await files.issue('second', 'DNS:second.test')]),
    });

    it(`closes a connection to ${servername} that renegotiates`, async (t) => {
      const { port, gateway, closed } = await startCounting(t, await twoCertificates());
      const socket = await handshake(t, port, { ...client, maxVersion: 'TLSv1.2' });
      let isRenegotiated = false;
      socket.on('error', () => {}).resume();
      socket.renegotiate({}, (error) => (isRenegotiated = error === null));
      await eventually('the end of the connection', () => gateway.connections === 0);
      assert.deepEqual(closed, ['tls']);
      assert.equal(isRenegotiated, false);
    });

    it(`closes a connection to ${servername} that floods key updates`, async (t) => {
      const { port, gateway, closed } = await startCounting(t, await twoCertificates());
      const writer = await openRecordWriter(t, port, client);
      for (let i = 0; i < 200; i++) writer.updateKeys();
      await eventually('the end of the connection', () => gateway.connections === 0);
      assert.deepEqual(closed, ['tls']);
    });
  }

  it('reads one flood of an address in an iteration, and its other connections later', async (t) => {
    const heldTasks: (() => void)[] = [];
    let holdsIteration = false;
    const clock: Clock = {
      ...manualMonotonicClock().clock,
      endOfIteration: (task) => void (holdsIteration ? heldTasks.push(task) : setImmediate(task)),
    };
    const { port, closed } = await startCounting(t, { clock });
    const neighbor = await openRecordWriter(t, port);
    const flooders = await Promise.all([1, 2, 3].map(() => openRecordWriter(t, port)));

    holdsIteration = true;
    for (const flooder of flooders) for (let i = 0; i < 200; i++) flooder.updateKeys();
    await eventually('the first flood', () => closed.length > 0);
    neighbor.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
    // The gateway has looked at all earlier input by the time that it answers a new connection.
    const later = await RawClient.open(t, port);
    later.send('This is not TLS.');
    await later.closed();
    assert.deepEqual(closed, ['tls']);

    holdsIteration = false;
    for (const task of heldTasks) task();
    await eventually('the other floods', () => closed.length === flooders.length);
    await eventually('the response', () => neighbor.received().startsWith('HTTP/1.1 200 '));
  });

  it('serves a long upload whose client updates its keys once a second', async (t) => {
    const [pieces, piece] = [40, 'x'.repeat(16_000)];
    let uploaded = 0;
    await using upstream = await startUpstream((incoming, response) => {
      incoming.on('data', (chunk) => (uploaded += chunk.length)).on('end', () => response.end());
    });
    const { clock, skip } = manualMonotonicClock();
    const { port, closed } = await startCounting(t, { servers: [upstream.url], clock });
    const client = await openRecordWriter(t, port);

    client.write(`POST / HTTP/1.1\r\nHost: a\r\nContent-Length: ${pieces * piece.length}\r\n\r\n`);
    for (let sent = 1; sent <= pieces; sent++) {
      client.updateKeys();
      client.write(piece);
      await eventually('the piece', () => uploaded === sent * piece.length);
      if (sent < pieces) skip(1_000);
    }
    await eventually('the response', () => client.received().startsWith('HTTP/1.1 200 '));
    assert.deepEqual(closed, []);
  });
});

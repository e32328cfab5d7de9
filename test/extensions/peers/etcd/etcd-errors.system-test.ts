import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { after, before, describe, it } from 'node:test';
import type { Timer } from '../../../../src/base/clock.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import type { EtcdAccess } from '../../../../src/extensions/peers/etcd/etcd-client.ts';
import { EtcdClient } from '../../../../src/extensions/peers/etcd/etcd-client.ts';
import type { Certificates } from '../../../support/inputs/certificates.ts';
import { createCertificates } from '../../../support/inputs/certificates.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import type { Etcd } from '../../../support/servers/etcd.ts';
import { startEtcd } from '../../../support/servers/etcd.ts';
import { startRelay } from '../../../support/stand-ins/relay.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { VirtualClockForSockets } from '../../../support/time/virtual-clock-for-sockets.ts';
import { virtualDurationOf } from '../../../support/time/virtual-duration.ts';
import { accessTo, agree, startCandidate } from './candidates.ts';

/** Runs periodic tasks in real time, but lets no timeout expire, however late etcd replies. */
class ClockWithoutTimeouts extends VirtualClockForSockets {
  override every(ms: number, fn: () => void): Timer {
    return systemClock.every(ms, fn);
  }
}

/** For the tests that compare the log, to which a late reply would add a line. */
const NO_TIMEOUTS = { clock: new ClockWithoutTimeouts() };

/** The message of the error, or `nothing`. */
async function errorOf(access: EtcdAccess): Promise<string> {
  const client = new EtcdClient({ access, clock: new VirtualClockForSockets(Date.now()) });
  try {
    await client.read('sluice/');
    return 'nothing';
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  } finally {
    client.close();
  }
}

/** For the tests in which a request must time out. */
const SHORT_TIMEOUT_MS = 400;

describe('an unreachable etcd', { concurrency: true }, () => {
  it('does not fail the start, is logged once, and is used when it is available', async () => {
    await using etcd = await startEtcd();
    await etcd.kill9();
    await using a = await startCandidate(etcd, 'a');
    await using b = await startCandidate(etcd, 'b', accessTo(etcd.endpoint), NO_TIMEOUTS);
    assert.equal(a.candidates.mayLead, false);
    await eventually('the outage is logged', () => b.log.length > 0);
    await etcd.restart();
    await eventually('both are registered', () => agree([a, b], ['a', 'b']));
    assert.deepEqual(b.log, [
      {
        level: 'warn',
        message: 'etcd is unavailable; this instance will soon stop leading its keys',
        reason: `etcd: connect ECONNREFUSED 127.0.0.1:${etcd.port}`,
      },
      { level: 'info', message: 'etcd available', reason: undefined },
    ]);
  });

  it('delays neither start nor stop if it does not respond', async () => {
    await using etcd = await startEtcd();
    etcd.freeze();
    const clock = new VirtualClockForSockets();
    const timing = { clock, timeoutMs: SHORT_TIMEOUT_MS };

    const durationMs = await virtualDurationOf(clock, async () => {
      const candidate = await startCandidate(etcd, 'a', {}, timing);
      await candidate[Symbol.asyncDispose]();
      assert.deepEqual(
        candidate.log.map(({ reason }) => reason),
        ['etcd: no reply'],
      );
    });
    assert.ok(durationMs < 3_000, `${durationMs} ms`);
  });

  it('is tolerated if another endpoint works', async () => {
    await using etcd = await startEtcd();
    const dead = `http://127.0.0.1:${await freePort()}`;
    await using relay = await startRelay(etcd.port);
    relay.cut();
    const silent = `http://127.0.0.1:${relay.port}`;
    const access = accessTo(dead, silent, etcd.endpoint);
    await using candidate = await startCandidate(etcd, 'a', access, {
      timeoutMs: SHORT_TIMEOUT_MS,
    });
    await eventually('it is registered', () => agree([candidate], ['a']));
  });

  it('is reported if its JSON API is disabled', async () => {
    await using etcd = await startEtcd({ args: ['--enable-grpc-gateway=false'] });
    assert.match(
      await errorOf(accessTo(etcd.endpoint)),
      /^etcd: JSON API disabled: set enable-grpc-gateway/,
    );
  });

  it('is reported if another server responds there', async () => {
    const server = createServer((_request, response) => response.end('hello'));
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    assert.match(await errorOf(accessTo(`http://127.0.0.1:${port}`)), /^etcd: not an etcd server/);
    server.close();
  });
});

describe('etcd with authentication', () => {
  let etcd: Etcd;
  const root = ['--user', 'root:pw'];
  before(async () => {
    etcd = await startEtcd();
    await etcd.ctl('user', 'add', 'root:pw');
    await etcd.ctl('user', 'grant-role', 'root', 'root');
    await etcd.ctl('user', 'add', 'sluice:s3cret');
    await etcd.ctl('user', 'add', 'stranger:pw');
    await etcd.ctl('role', 'add', 'sluice');
    await etcd.ctl('role', 'grant-permission', 'sluice', 'readwrite', '--prefix=true', 'sluice/');
    await etcd.ctl('user', 'grant-role', 'sluice', 'sluice');
    await etcd.ctl('auth', 'enable');
  });
  after(() => etcd.stop());

  it('needs only a user with readwrite permission for the prefix', async () => {
    const access = { username: 'sluice', password: 's3cret' };
    await using a = await startCandidate(etcd, 'a', access);
    await using b = await startCandidate(etcd, 'b', access);
    await eventually('both are registered', () => agree([a, b], ['a', 'b']));
    // Tokens are kept in memory and are lost when etcd restarts.
    await etcd.restart();
    await eventually('both are registered again', () => agree([a, b], ['a', 'b']));
    await a.candidates.stop();
    await eventually('one is left', () => agree([b], ['b']));
    for (const line of [...a.log, ...b.log]) assert.doesNotMatch(line.reason ?? '', /token|user/);
  });

  it('logs wrong credentials once, and recovers when they become valid', async () => {
    const access = { username: 'sluice', password: 'wrong' };
    await using candidate = await startCandidate(etcd, 'a', access, NO_TIMEOUTS);
    assert.deepEqual(
      candidate.log.map(({ reason }) => reason),
      ['etcd: wrong username or password: check etcd.username and etcd.password'],
    );
    await etcd.ctl(...root, 'user', 'delete', 'sluice');
    await etcd.ctl(...root, 'user', 'add', 'sluice:wrong');
    await etcd.ctl(...root, 'user', 'grant-role', 'sluice', 'sluice');
    await eventually('it is registered', () => agree([candidate], ['a']));
    assert.equal(candidate.log.length, 2);
  });

  it('checks the password only once, also if a later call times out', async () => {
    const paths: (string | undefined)[] = [];
    let isHanging = false;
    const proxy = createServer((from, to) => {
      paths.push(from.url);
      if (isHanging) return;
      const { url: path, method, headers } = from;
      from.pipe(
        request({ port: etcd.port, path, method, headers }, (response) => response.pipe(to)),
      );
    });
    proxy.listen(0, '127.0.0.1');
    await once(proxy, 'listening');
    const endpoint = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const access = { ...accessTo(endpoint), username: 'root', password: 'pw' };
    const clock = new VirtualClockForSockets();
    const client = new EtcdClient({ access, clock, timeoutMs: SHORT_TIMEOUT_MS });
    await client.read('sluice/');
    isHanging = true;
    const unanswered = client.read('sluice/');
    await eventually('the call has arrived', () => paths.length >= 3);
    clock.advance(SHORT_TIMEOUT_MS);
    await assert.rejects(unanswered, { message: 'etcd: no reply' });
    isHanging = false;
    await client.read('sluice/');
    assert.deepEqual(paths, ['/v3/auth/authenticate', ...Array(3).fill('/v3/kv/range')]);
    client.close();
    proxy.close();
    proxy.closeAllConnections();
  });

  it('reports a user without permission, and missing credentials', async () => {
    const access = accessTo(etcd.endpoint);
    assert.equal(
      await errorOf({ ...access, username: 'stranger', password: 'pw' }),
      'etcd: missing permission for the keys: grant readwrite on the prefix <etcd.keyPrefix>/',
    );
    assert.equal(
      await errorOf(access),
      'etcd: username and password required: set etcd.username and etcd.password',
    );
  });

  it('accepts configured credentials before authentication is enabled', async () => {
    await using open = await startEtcd();
    assert.equal(
      await errorOf({ ...accessTo(open.endpoint), username: 'sluice', password: 'pw' }),
      'nothing',
    );
  });
});

describe('etcd with TLS', { concurrency: true }, () => {
  let certificates: Certificates;
  let etcd: Etcd;
  before(async () => {
    certificates = await createCertificates();
    etcd = await startEtcd({ tls: certificates });
  });
  after(async () => {
    await etcd.stop();
    certificates.remove();
  });
  const tls = (ca: string | undefined, servername?: string): EtcdAccess['tls'] => ({
    ca,
    cert: undefined,
    key: undefined,
    servername,
  });

  it('is verified by its own name or the configured one', async () => {
    const ca = readFileSync(certificates.ca, 'utf8');
    assert.equal(await errorOf({ ...accessTo(etcd.endpoint), tls: tls(ca) }), 'nothing');
    assert.equal(
      await errorOf({ ...accessTo(etcd.endpoint), tls: tls(ca, 'redis.test') }),
      'nothing',
    );
  });

  it('reports invalid certificates and protocols', async () => {
    const ca = readFileSync(certificates.ca, 'utf8');
    const of = (access: Partial<EtcdAccess>): Promise<string> =>
      errorOf({ ...accessTo(etcd.endpoint), ...access });
    assert.equal(
      await of({}),
      'etcd: certificate not trusted: set etcd.tls.ca to the root CA certificate',
    );
    assert.match(await of({ tls: tls(ca, 'other.test') }), /certificate is for another host name/);
    assert.match(await of({ tls: tls('nonsense') }), /^etcd: [^\n]+$/);
    assert.match(
      await of({ endpoints: [`http://127.0.0.1:${etcd.port}`] }),
      /connection closed: check/,
    );
    await using plain = await startEtcd();
    const wrong = accessTo(plain.endpoint.replace('http:', 'https:'));
    assert.match(await errorOf(wrong), /connection closed: check/);
  });

  it('accepts a client certificate, without a common name if it has users', async () => {
    const pem = (path: string): string => readFileSync(path, 'utf8');
    const args = ['--client-cert-auth', '--trusted-ca-file', certificates.ca];
    await using strict = await startEtcd({ tls: certificates, args });
    const ca = pem(certificates.ca);
    const [cert, key] = [pem(certificates.cert), pem(certificates.key)];
    const access = { ...accessTo(strict.endpoint), tls: { ca, cert, key, servername: undefined } };
    assert.equal(await errorOf(access), 'nothing');
    assert.match(
      await errorOf({ ...access, tls: tls(ca) }),
      /client certificate missing or not accepted/,
    );
    const expired = await certificates.issue('expired', 'DNS:client', -1);
    const expiredTls = { ...access.tls, cert: pem(expired.cert), key: pem(expired.key) };
    assert.match(
      await errorOf({ ...access, tls: expiredTls }),
      /^etcd: client certificate expired on .*: renew etcd\.tls\.cert$/,
    );
    await strict.ctl('user', 'add', 'root:pw');
    await strict.ctl('user', 'grant-role', 'root', 'root');
    await strict.ctl('auth', 'enable');
    assert.match(
      await errorOf({ ...access, username: 'root', password: 'pw' }),
      /client certificate has a common name/,
    );
  });

  it('reports that its own certificate is not valid for its JSON API', async () => {
    const { cert, key } = await certificates.issue(
      'server-only',
      'IP:127.0.0.1\nextendedKeyUsage=serverAuth',
    );
    const own = ['--cert-file', cert, '--key-file', key];
    const args = [...own, '--client-cert-auth', '--trusted-ca-file', certificates.ca];
    await using strict = await startEtcd({ tls: certificates, args });
    const pem = (path: string): string => readFileSync(path, 'utf8');
    const [ca, client, clientKey] = [certificates.ca, certificates.cert, certificates.key].map(pem);
    const access = {
      ...accessTo(strict.endpoint),
      tls: { ca, cert: client, key: clientKey, servername: undefined },
    };
    assert.match(await errorOf(access), /etcd rejects its own certificate/);
  });
});

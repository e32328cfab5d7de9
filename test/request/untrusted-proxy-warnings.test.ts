/** Tests the warnings about load balancers whose clients share one counter. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { Logger } from '../../src/base/logger.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { CidrSet } from '../../src/base/network/ip-address.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { UntrustedProxies } from '../../src/request/untrusted-proxies.ts';
import { RawClient, rawRequest } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';

const CLOSE = 'GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n';

/** Sends pipelined requests, and waits until the gateway has responded to all of them. */
async function sendAll(t: TestContext, port: number, requests: string): Promise<void> {
  const client = await RawClient.open(t, port);
  client.send(requests + CLOSE);
  await client.closed();
}

function warnings(): { logger: Logger; hints: string[] } {
  const hints: string[] = [];
  const warn = (fields: object): void =>
    void hints.push('hint' in fields ? String(fields.hint) : '');
  return { logger: { ...silentLogger, warn }, hints };
}

function bench() {
  const { logger, hints } = warnings();
  const clock = new VirtualClock();
  const proxies = new UntrustedProxies(clock, logger);
  const send = (source: string, count: number): void => {
    for (let i = 0; i < count; i++) proxies.observe(source, `192.0.2.${i}, 10.9.9.9`);
  };
  return { proxies, clock, hints, send };
}

describe('an untrusted address that forwards requests of many clients', () => {
  test('is reported once, with the setting to add, until it is trusted', async (t) => {
    const { logger, hints } = warnings();
    await using upstream = await startUpstream(echo);
    const options = { servers: [upstream.url], logger };
    const { gateway, port, snapshot } = await startProxyOnly(t, options);
    for (let i = 0; i < 20; i++) {
      await rawRequest(
        t,
        port,
        `GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 192.0.2.${i}\r\nConnection: close\r\n\r\n`,
      );
    }
    assert.deepEqual(gateway.untrustedProxies, ['127.0.0.1']);
    assert.equal(hints.length, 1);
    assert.match(hints[0] ?? '', /^If 127\.0\.0\.1 is your load balancer or CDN, /);
    assert.match(hints[0] ?? '', /trustedProxies: \[127\.0\.0\.1\].*If it is not, /);
    gateway.apply(snapshot({ ...options, trustedProxies: ['127.0.0.0/8'] }));
    assert.deepEqual(gateway.untrustedProxies, []);
  });

  test('is reported behind a trusted proxy', async (t) => {
    const { logger, hints } = warnings();
    const { port, gateway } = await startProxyOnly(t, {
      routes: [],
      logger,
      trustedProxies: ['127.0.0.1'],
    });
    const from = (forwardedFor: string): string =>
      `GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: ${forwardedFor}\r\n\r\n`;
    const clients = Array.from({ length: 9 }, (_, i) => `192.0.2.${i}`);
    await sendAll(t, port, clients.map((client) => from(client)).join(''));
    assert.deepEqual(hints, []);
    await sendAll(t, port, clients.map((client) => from(`${client}, 198.51.100.7`)).join(''));
    assert.deepEqual(gateway.untrustedProxies, ['198.51.100.7']);
  });

  test('is not reported for few clients, invalid addresses, or clients spread over time', () => {
    const { proxies, clock, send } = bench();
    for (let i = 0; i < 100; i++) send('10.0.0.1', 4);
    for (let i = 0; i < 100; i++) proxies.observe('10.0.0.2', `unknown-${i}`);
    for (let i = 0; i < 100; i++) {
      proxies.observe('10.0.0.3', `192.0.2.${i}`);
      clock.advance(16_000);
    }
    assert.deepEqual(proxies.found, []);
  });

  test('is found among many addresses that send forged headers, which cannot flood the log', () => {
    const { proxies, clock, hints, send } = bench();
    for (let i = 0; i < 1_000; i++) send(`198.51.${i >> 8}.${i & 255}`, 1);
    clock.advance(60_000);
    send('2001:db8::5', 5);
    assert.deepEqual(proxies.found, ['2001:db8::5']);
    assert.match(hints[0] ?? '', /trustedProxies: \["2001:db8::5"\]/);
    for (let i = 0; i < 1_000; i++) send(`203.0.${i >> 8}.${i & 255}`, 10);
    assert.equal(hints.length, 10);
    proxies.trust(new CidrSet(['2001:db8::/32', '203.0.0.0/16']));
    assert.deepEqual(proxies.found, []);
  });
});

test('a Unix socket that is not trusted is reported once', () => {
  const { proxies, hints } = bench();
  for (let i = 0; i < 3; i++) proxies.observe('unix', undefined);
  assert.equal(hints.length, 1);
  assert.match(hints[0] ?? '', /^Set trustedProxies: \[unix\] .*X-Forwarded-For/);
});

describe('a trusted proxy that does not name its clients', () => {
  test('is reported once, with the missing line of its configuration', async (t) => {
    const { logger, hints } = warnings();
    const trustedProxies = ['127.0.0.1'];
    const { port } = await startProxyOnly(t, { routes: [], logger, trustedProxies });
    const send = (fields: string, count: number): Promise<unknown> =>
      sendAll(t, port, `GET / HTTP/1.1\r\nHost: h\r\n${fields}\r\n`.repeat(count));
    await send('X-Forwarded-For: 192.0.2.1\r\n', 150);
    assert.deepEqual(hints, []);
    await send('', 150);
    assert.equal(hints.length, 1);
    assert.match(
      hints[0] ?? '',
      /nginx: proxy_set_header X-Forwarded-For \$proxy_add_x_forwarded_for;/,
    );
  });

  test('is not reported for health checks', () => {
    const { proxies, clock, hints } = bench();
    for (let i = 0; i < 500; i++) {
      proxies.observeUnnamed('10.0.0.1', 'cf-connecting-ip');
      clock.advance(1_000);
    }
    assert.deepEqual(hints, []);
    for (let i = 0; i < 200; i++) proxies.observeUnnamed('10.0.0.1', 'cf-connecting-ip');
    assert.deepEqual(hints, [
      'Configure the proxy to send the client address in cf-connecting-ip. ' +
        'If this address is a client and not a proxy, exclude it ' +
        'from trustedProxies.',
    ]);
  });
});

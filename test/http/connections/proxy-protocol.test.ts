import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { canonicalIp } from '../../../src/base/network/ip-address.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { parseProxyHeader } from '../../../src/http/connections/proxy-protocol.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { isWhole, parseResponse, RawClient, values } from '../../support/clients/raw-http.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../../support/machine/machine.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';
import { repeatUntil } from '../../support/time/repeat-until.ts';

const BALANCER = '127.0.0.1';
const OTHER = '127.0.0.2';
const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const PORTS = 'c3500050';

/**
 * A header of version 2.
 * @param code command, family and transport in hexadecimal
 * @param rest hexadecimal, too
 */
function binary(code: string, rest = ''): string {
  const length = (rest.length / 2).toString(16).padStart(4, '0');
  return Buffer.from(`0d0a0d0a000d0a515549540a${code}${length}${rest}`, 'hex').toString('latin1');
}

const IPV4 = `c6336407cb007101${PORTS}`;
const IPV6 = `20010db8000000000000000000000007${'20010db8000000000000000000000001'}${PORTS}`;
const MAPPED = `00000000000000000000ffffc6336407${'00000000000000000000ffffcb007101'}${PORTS}`;

const VALID: readonly (readonly [header: string, client: string])[] = [
  ['PROXY TCP4 198.51.100.7 203.0.113.1 50000 80\r\n', '198.51.100.7'],
  ['PROXY TCP6 2001:DB8:0::7 2001:db8::1 50000 80\r\n', '2001:db8::7'],
  ['PROXY TCP6 ::ffff:198.51.100.7 ::ffff:203.0.113.1 50000 80\r\n', '198.51.100.7'],
  ['PROXY UNKNOWN\r\n', BALANCER],
  ['PROXY UNKNOWN 2001:db8::7 2001:db8::1 50000 80\r\n', BALANCER],
  [binary('2111', IPV4), '198.51.100.7'],
  [binary('2112', IPV4), '198.51.100.7'],
  [binary('2121', IPV6), '2001:db8::7'],
  [binary('2121', MAPPED), '198.51.100.7'],
  // With extensions: a host name, and padding that looks like the end of a request.
  [binary('2111', `${IPV4}020001680400040d0a0d0a`), '198.51.100.7'],
  [binary('2111', IPV4 + '00'.repeat(65_000)), '198.51.100.7'],
  // LOCAL, whatever follows.
  [binary('2000'), BALANCER],
  [binary('2011', IPV4), BALANCER],
  [binary('20ff', '00'), BALANCER],
  // Unknown, and Unix sockets.
  [binary('2100', '0102'), BALANCER],
  [binary('2110', IPV4), BALANCER],
  [binary('2131', '00'.repeat(216)), BALANCER],
];

const INVALID: readonly string[] = [
  GET,
  'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n',
  '\u0016\u0003\u0001\u0002\u0000\u0001',
  'proxy TCP4 198.51.100.7 203.0.113.1 50000 80\r\n',
  'PROXY TCP5 198.51.100.7 203.0.113.1 50000 80\r\n',
  'PROXY TCP4 2001:db8::7 2001:db8::1 50000 80\r\n',
  'PROXY TCP6 198.51.100.7 203.0.113.1 50000 80\r\n',
  'PROXY TCP4 198.51.100.07 203.0.113.1 50000 80\r\n',
  'PROXY TCP4 198.51.100.256 203.0.113.1 50000 80\r\n',
  'PROXY TCP4 198.51.100.7 203.0.113.1 50000\r\n',
  'PROXY TCP4  198.51.100.7 203.0.113.1 50000 80\r\n',
  'PROXY TCP4 198.51.100.7 203.0.113.1 50000 80 \r\n',
  `PROXY TCP4 198.51.100.7 203.0.113.1 50000 80\n${GET}`,
  `PROXY UNKNOWN ${'x'.repeat(92)}\r\n`,
  'PROXY UNKNOWNS\r\n',
  binary('3111', IPV4),
  binary('2211', IPV4),
  binary('2141', IPV4),
  binary('2113', IPV4),
  binary('2111', IPV4.slice(2)),
  binary('2121', IPV4),
];

async function setup(t: TestContext, options: ProxyOptions = {}): Promise<RunningProxy> {
  const upstream = await startUpstream(echo);
  t.after(() => upstream.close());
  const server = { proxyProtocol: true, ...options.server };
  return await startProxyOnly(t, {
    servers: [upstream.url],
    trustedProxies: [BALANCER],
    ...options,
    server,
  });
}

/** Sends bytes, and returns the X-Forwarded-For that the upstream receives. */
async function forwardedFor(raw: RawClient, ...parts: readonly string[]): Promise<string[]> {
  for (const part of parts) {
    raw.send(part);
    if (parts.length > 1) await new Promise((resolve) => setImmediate(resolve));
  }
  const { status, body } = parseResponse(await raw.until((text) => isWhole(text)));
  assert.equal(status, 200, body);
  return values((JSON.parse(body) as Echoed).rawHeaders, 'x-forwarded-for');
}

describe('the PROXY protocol', () => {
  test('announces the client address in text and binary headers', async (t) => {
    const { port, event } = await setup(t);
    for (const [i, [header, client]] of VALID.entries()) {
      const raw = await RawClient.open(t, port, BALANCER);
      assert.deepEqual(
        await forwardedFor(raw, header + GET),
        [client],
        JSON.stringify(header.slice(0, 60)),
      );
      assert.equal((await event(i)).clientIp, client);
    }
  });

  test('works with HTTP/2', async (t) => {
    const { port, event } = await setup(t);
    const socket = connect(port, BALANCER);
    socket.write('PROXY TCP4 198.51.100.7 203.0.113.1 50000 80\r\n');
    const session = openSession(t, `http://127.0.0.1:${port}`, { createConnection: () => socket });
    const request = session.request({ ':path': '/' });
    await once(request, 'response');
    request.resume();
    assert.equal((await event(0)).clientIp, '198.51.100.7');
  });

  test('leaves X-Forwarded-For to clients that are trusted proxies', async (t) => {
    const { port } = await setup(t, { trustedProxies: [BALANCER, '198.51.100.0/24'] });
    const request = GET.replace('\r\n\r\n', '\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n');
    for (const [client, expected] of [
      ['198.51.100.7', '192.0.2.1, 198.51.100.7'],
      ['203.0.113.7', '203.0.113.7'],
    ]) {
      const raw = await RawClient.open(t, port, BALANCER);
      assert.deepEqual(
        await forwardedFor(raw, `PROXY TCP4 ${client} 203.0.113.1 1 2\r\n${request}`),
        [expected],
      );
    }
  });

  test('counts connections behind a translator by their IPv4 addresses', async (t) => {
    const { port } = await setup(t, { server: { maxConnectionsPerClient: 1 } });
    const clients: RawClient[] = [];
    for (const client of ['64:ff9b::808:404', '64:ff9b::808:808', '64:ff9b::808:808']) {
      const raw = await RawClient.open(t, port, BALANCER);
      await forwardedFor(raw, `PROXY TCP6 ${client} 2001:db8::1 1 2\r\n${GET}`);
      clients.push(raw);
    }

    await clients[1]?.closed();
    assert.deepEqual(
      clients.map(({ ended }) => ended),
      [false, true, false],
    );
  });

  test('counts connections by the announced client', async (t) => {
    const { port } = await setup(t, { server: { maxConnectionsPerClient: 2 } });
    const open = async (client: string): Promise<RawClient> => {
      const raw = await RawClient.open(t, port, BALANCER);
      await forwardedFor(raw, `PROXY TCP4 ${client} 203.0.113.1 1 2\r\n${GET}`);
      return raw;
    };
    const others = [
      await open('198.51.100.1'),
      await open('198.51.100.2'),
      await open('198.51.100.3'),
    ];
    const greedy = [
      await open('198.51.100.7'),
      await open('198.51.100.7'),
      await open('198.51.100.7'),
    ];
    await greedy[0]?.closed();
    assert.deepEqual(
      [...others, ...greedy].map(({ ended }) => ended),
      [false, false, false, true, false, false],
    );
  });

  test('is required from trusted proxies; an invalid header ends the connection', async (t) => {
    const { port, event } = await setup(t);
    for (const [i, bytes] of INVALID.entries()) {
      const raw = await RawClient.open(t, port, BALANCER);
      raw.send(bytes);
      assert.match(
        await raw.closed(),
        /^HTTP\/1.1 400 .*"code":"bad_proxy_header"\}$/s,
        JSON.stringify(bytes),
      );
      const { error, clientIp } = await event(i);
      assert.deepEqual([error, clientIp], ['bad_proxy_header', BALANCER]);
    }
  });

  test('is a 400 from all others, who are served without it', {
    skip: withoutSecondLoopback,
  }, async (t) => {
    const on = await setup(t);
    const off = await setup(t, { server: { proxyProtocol: false } });
    for (const [{ port, events }, address] of [
      [on, OTHER],
      [off, OTHER],
      [off, BALANCER],
    ] as const) {
      assert.deepEqual(await forwardedFor(await RawClient.open(t, port, address), GET), [address]);
      for (const header of ['PROXY TCP4 198.51.100.7 203.0.113.1 1 2\r\n', binary('2111', IPV4)]) {
        const raw = await RawClient.open(t, port, address);
        raw.send(header + GET);
        assert.match(await raw.closed(), /^HTTP\/1.1 400 .*"code":"untrusted_proxy_header"\}$/s);
        const { error, clientIp } = events.at(-1) ?? {};
        assert.deepEqual([error, clientIp], ['untrusted_proxy_header', address]);
      }
    }
  });

  test('has headersTimeout to arrive', async (t) => {
    const clock = new VirtualClock();
    const { port, gateway, events } = await setup(t, { clock });
    const silent = await RawClient.open(t, port, BALANCER);
    const slow = await RawClient.open(t, port, BALANCER);
    slow.send('PROXY TCP4 198.51');
    // In steps, so that the gateway reads the bytes first.
    await repeatUntil(
      'the connections to close',
      () => slow.ended && silent.ended,
      () => clock.advance(500),
    );
    assert.match(slow.text, /^HTTP\/1.1 408 /);
    assert.equal(silent.text, '');
    const aborted = await RawClient.open(t, port, BALANCER);
    aborted.send('PROXY TCP4 198.51');
    aborted.socket.end();
    assert.equal(await aborted.closed(), '');
    await eventually('the connections to close', () => gateway.connections === 0);
    assert.deepEqual(
      events.map(({ error }) => error),
      ['request_timeout'],
    );
  });

  test('is not the start of a request, so a spare connection is closed silently', async (t) => {
    const { clock, skip } = manualMonotonicClock();
    const { port, events } = await setup(t, { clock, server: { headersTimeoutMs: 100 } });
    const open = async (bytes: string): Promise<RawClient> => {
      const raw = await RawClient.open(t, port, BALANCER);
      raw.send(bytes);
      return raw;
    };
    const headers = VALID.map(([header]) => header).filter((header) => header.length < 100);
    const spare = await Promise.all(headers.map(open));
    const slow = await Promise.all(headers.map((header) => open(`${header}G`)));
    // The gateway has read all earlier input by the time that it answers a new connection.
    await forwardedFor(await open('PROXY UNKNOWN\r\n'), GET);

    skip(10_000);
    for (const raw of [...spare, ...slow]) await raw.closed();
    for (const { text } of spare) assert.equal(text, '');
    for (const { text } of slow) assert.match(text, /^HTTP\/1.1 408 /);
    assert.deepEqual(
      events.flatMap(({ error }) => error ?? []),
      slow.map(() => 'request_timeout'),
    );
  });

  test('is read correctly, however its bytes are split', async (t) => {
    const { port } = await setup(t);
    const cuts = fc.array(fc.nat(80), { maxLength: 6 });
    const short = VALID.filter(([header]) => header.length < 100);
    await fc.assert(
      fc.asyncProperty(fc.constantFrom(...short), cuts, async ([header, client], places) => {
        const text = header + GET;
        const at = [0, ...places.sort((a, b) => a - b), text.length];
        const raw = await RawClient.open(t, port, BALANCER);
        raw.socket.setNoDelay(true);
        assert.deepEqual(
          await forwardedFor(raw, ...at.slice(1).map((end, i) => text.slice(at[i], end))),
          [client],
        );
        raw.socket.destroy();
      }),
      { numRuns: 60 },
    );
  });
});

describe('parseProxyHeader', () => {
  const signature = binary('').slice(0, 12);
  const starts = fc.constantFrom(
    '',
    'PROXY ',
    'PROXY TCP4 ',
    signature,
    `${signature}\x20`,
    `${signature}\x21\x11\0`,
  );
  const input = fc
    .tuple(starts, fc.uint8Array({ maxLength: 120 }))
    .map(([start, rest]) => Buffer.concat([Buffer.from(start, 'latin1'), rest]));

  test('reads at most one canonical address from any input, and never past its end', () => {
    fc.assert(
      fc.property(input, (bytes) => {
        const header = parseProxyHeader(bytes);
        if (typeof header === 'string') return;
        assert.ok(header.length <= bytes.length);
        assert.equal(header.client, canonicalIp(header.client ?? '') ?? undefined);
      }),
      { numRuns: randomRuns(2_000) },
    );
  });

  test('waits for the whole header, and is not affected by what follows it', () => {
    const headers = fc.oneof(
      fc.constantFrom(...VALID.map(([header]) => Buffer.from(header, 'latin1'))),
      input,
    );
    fc.assert(
      fc.property(headers, fc.nat(), fc.uint8Array({ maxLength: 9 }), (bytes, cut, next) => {
        const header = parseProxyHeader(bytes);
        if (header === 'incomplete') return;
        assert.deepEqual(parseProxyHeader(Buffer.concat([bytes, next])), header);
        if (header === 'invalid') return;
        assert.equal(parseProxyHeader(bytes.subarray(0, cut % header.length)), 'incomplete');
      }),
      { numRuns: randomRuns(2_000) },
    );
  });
});

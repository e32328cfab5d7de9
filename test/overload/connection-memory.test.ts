/** Whom the limit on the memory of connections evicts. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { ClientConnection } from '../../src/http/connections/client-connection.ts';
import { ERROR } from '../../src/http/http2/frames.ts';
import { CONNECTION_BYTES } from '../../src/overload/connection-memory.ts';
import type { Gateway } from '../../src/proxy/gateway.ts';
import type { Service } from '../../src/proxy/service.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { FRAMES, frame, get, RawHttp2Client, uint32 } from '../support/clients/raw-http2.ts';
import { bench, concurrency } from '../support/instances/limiter.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

it('evicts an IPv6 network with many small connections, and not a larger upload', async (t) => {
  const closed: string[] = [];
  await using upstream = await startUpstream(echo);
  const { port } = await startProxyOnly(t, {
    servers: [upstream.url],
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
  await eventually('an eviction', () => closed.includes('memory'));

  visitor.send('b');
  assert.match(await visitor.closed(), /^HTTP\/1\.1 200 /);
});

const GET = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n';
const UNFINISHED_HEADER = GET.slice(0, -2);
const UNFINISHED_POST = 'POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\na';

it('evicts abandoned requests before the larger request of a visitor behind a proxy', async (t) => {
  let received = 0;
  await using upstream = await startUpstream((request, response) => {
    received++;
    if (request.method === 'POST') request.resume().on('end', () => response.end('done'));
  });
  const { port, gateway, events } = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: { abandonTimeoutMs: 600_000, timeoutMs: 0 },
    limits: bench([concurrency({ key: [[{ kind: 'global' }]], max: 1_000 })]).set,
    connectionBytes: 1_000_000,
    server: { minBodyRate: 0, maxHeaderBytes: 200_000 },
    trustedProxies: ['127.0.0.1'],
  });
  const visitor = await RawClient.open(t, port);
  const padding = `Connection: X-Large\r\nX-Large: ${'x'.repeat(150_000)}`;
  visitor.send(UNFINISHED_POST.replace('Host: a', `Host: a\r\n${padding}`));

  while (events.length === 0) {
    const before = received;
    const client = await RawClient.open(t, port);
    client.send(GET);
    await eventually('the request is forwarded', () => received > before);
    client.socket.destroy();
    await eventually('the disconnect is noticed', () => gateway.connections <= 1);
  }
  await assertServed(visitor, 'b');
});

/** The number of idle connections that fit into the memory. */
const CAPACITY = 64;

/**
 * Starts a gateway with little memory, whose clock only the test advances. All connections come
 * from a trusted load balancer. With `proxyProtocol`, it names a client for each of them.
 */
async function startSmallGateway(t: TestContext, proxyProtocol: boolean, capacity = CAPACITY) {
  const upstream = await startUpstream((request, response) =>
    request.resume().on('end', () => response.end('done')),
  );
  t.after(() => upstream.close());
  const { clock, skip } = manualMonotonicClock();
  let evictions = 0;
  /** The gateway has several periodic timers, and only one of them checks the memory. */
  const timers = new Set<{ ticks: number }>();
  const { port, gateway } = await startProxyOnly(t, {
    servers: [upstream.url],
    telemetry: {
      connectionClosed(reason) {
        if (reason === 'memory') evictions++;
      },
    },
    connectionBytes: capacity * CONNECTION_BYTES,
    server: { proxyProtocol, headersTimeoutMs: 600_000, keepAliveTimeoutMs: 0, minBodyRate: 0 },
    trustedProxies: ['127.0.0.1'],
    clock: {
      ...clock,
      // Frequent ticks make the gateway check its memory often.
      every(_ms, tick) {
        const counter = { ticks: 0 };
        timers.add(counter);
        const timer = clock.every(5, () => {
          counter.ticks++;
          tick();
        });
        return {
          cancel() {
            timers.delete(counter);
            timer.cancel();
          },
        };
      },
    },
  });

  let clients = 0;
  const newAddress = (): string => `10.0.${++clients >> 8}.${clients & 255}`;
  const open = async (text: string, address = newAddress()): Promise<RawClient> => {
    const client = await RawClient.open(t, port);
    client.send(proxyProtocol ? `PROXY TCP4 ${address} 10.1.0.1 1000 80\r\n${text}` : text);
    return client;
  };
  const openIdle = async (address?: string): Promise<RawClient> => {
    const client = await open(GET, address);
    await client.until((text) => text.endsWith('done') || client.ended || client.failed);
    return client;
  };
  /** Opens connections until the first eviction has happened. */
  const fill = async (openOne: () => Promise<RawClient> = openIdle): Promise<RawClient[]> => {
    const opened: RawClient[] = [];
    while (evictions === 0) {
      opened.push(await openOne());
      await pass(0);
    }
    return opened;
  };
  /** Advances the clock, and waits until the gateway has checked its memory. */
  const pass = async (ms: number): Promise<void> => {
    skip(ms);
    for (const timer of timers) timer.ticks = 0;
    await eventually('a check of the memory', () => [...timers].every(({ ticks }) => ticks >= 2));
  };
  return { port, gateway, open, openIdle, fill, pass };
}

/** Sends `text`, and asserts that the connection delivers one more successful response. */
async function assertServed(client: RawClient, text: string): Promise<void> {
  client.text = '';
  client.send(text);
  await client.until((received) => received.endsWith('done') || client.ended || client.failed);
  assert.match(client.text, /^HTTP\/1\.1 200 /);
}

for (const [name, proxyProtocol] of [
  ['many clients', true],
  ['one load balancer', false],
] as const) {
  describe(`memory that is full of the idle connections of ${name}`, { concurrency: true }, () => {
    it('keeps running requests, and visitors that have just connected', async (t) => {
      const { open, fill } = await startSmallGateway(t, proxyProtocol);
      const upload = await open(UNFINISHED_POST);
      const unfinished = await open(UNFINISHED_HEADER);
      const silent = await open('');
      await fill();

      await assertServed(upload, 'b');
      await assertServed(unfinished, '\r\n');
      await assertServed(silent, GET);
    });

    it('closes the connection that has been idle the longest, not the oldest', async (t) => {
      const { openIdle, fill, pass } = await startSmallGateway(t, proxyProtocol);
      const oldest = await openIdle();
      const others: RawClient[] = [];
      for (let i = 0; i < CAPACITY / 2; i++) others.push(await openIdle());
      await pass(1_000);
      await assertServed(oldest, GET);
      await fill();

      await others[0]?.closed();
      await assertServed(oldest, GET);
    });

    it('closes connections that have never sent a request before running requests', async (t) => {
      const { open, fill, pass } = await startSmallGateway(t, proxyProtocol);
      const upload = await open(UNFINISHED_POST);
      for (let i = 0; i < CAPACITY / 2; i++) await open('');
      await pass(0);
      await pass(3_000);
      await fill(() => open(''));

      await assertServed(upload, 'b');
    });

    it('spares the idle connections of a service', async (t) => {
      const { gateway, fill, pass } = await startSmallGateway(t, proxyProtocol);
      const toService = await RawClient.open(t, await startService(gateway));
      await assertServed(toService, GET);
      await pass(1_000);
      await fill();

      await assertServed(toService, GET);
    });
  });
}

/** Opens a listener like that of forward auth, and returns its port. */
async function startService(gateway: Gateway): Promise<number> {
  const allow: Service = (_request, _client, respond) => respond(200, [], 'done');
  const { port } = await gateway.serveAt({ host: '127.0.0.1', port: 0 }, allow, 'auth');
  return port;
}

describe('an eviction', () => {
  for (const [name, text] of [
    ['idle connections', GET],
    ['unfinished headers', UNFINISHED_HEADER],
    ['unfinished uploads', UNFINISHED_POST],
  ] as const) {
    it(`begins with a client that holds most of the memory with ${name}`, async (t) => {
      const { open, openIdle, fill, pass } = await startSmallGateway(t, true);
      const visitor = await openIdle();
      await pass(1_000);
      await fill(() => open(text, '192.0.2.1'));

      await assertServed(visitor, GET);
    });
  }

  it('closes idle connections before the requests of a load balancer that holds most', async (t) => {
    const { gateway, open, openIdle, fill } = await startSmallGateway(t, true, 4 * CAPACITY);
    for (let i = 0; i < CAPACITY; i++) await openIdle();
    const uploads = await fill(async () => {
      const before = gateway.inFlight;
      const upload = await open(UNFINISHED_POST, '127.0.0.1');
      await eventually('the upload', () => gateway.inFlight > before || upload.text !== '');
      return upload;
    });

    for (const upload of uploads) await assertServed(upload, 'b');
  });

  it('spares a visitor between two requests if active clients hold the memory', async (t) => {
    const { open, openIdle, fill } = await startSmallGateway(t, true);
    const visitor = await openIdle();
    await fill(() => open(UNFINISHED_POST));

    await assertServed(visitor, GET);
  });

  it('closes the idle connections of a service if they leave no room for requests', async (t) => {
    const { gateway, open, fill } = await startSmallGateway(t, true);
    const servicePort = await startService(gateway);
    const upload = await open(UNFINISHED_POST);
    await fill(async () => {
      const client = await RawClient.open(t, servicePort);
      await assertServed(client, GET);
      return client;
    });

    await assertServed(upload, 'b');
  });

  it('closes an idle HTTP/2 connection without an error, unless a response waits', async (t) => {
    const { port, fill, pass } = await startSmallGateway(t, false);
    const noWindow = `\x00\x04${uint32(0)}`;
    const waiting = await RawHttp2Client.connect(t, port, noWindow);
    const idle = await RawHttp2Client.connect(t, port);
    for (const client of [waiting, idle]) {
      client.send(get(1));
      assert.equal(await client.status(1), 200);
    }
    await pass(1_000);
    await fill();

    assert.equal(await idle.goawayError(), ERROR.none);
    waiting.send(frame(FRAMES.windowUpdate, 0, 1, uint32(100)));
    assert.equal((await waiting.frame(FRAMES.data, 1)).payload.toString(), 'done');
  });

  it('looks at each connection a few times, however many addresses it hits', async (t) => {
    const count = 400;
    const { gateway, open, fill } = await startSmallGateway(t, true, count);
    for (let i = 0; i < count - 10; i++) await open('');
    await eventually('the connections', () => gateway.connections === count - 10);
    const address = t.mock.getter(ClientConnection.prototype, 'address');
    await fill(() => open(''));

    const reads = address.mock.callCount();
    assert.ok(reads < 5 * count, `${reads} reads of an address`);
  });
});

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { createConnection } from 'node:net';
import { Duplex } from 'node:stream';
import type { TestContext } from 'node:test';
import { after, before, describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect } from 'node:tls';
import type { Clock } from '../../src/base/clock.ts';
import { validityOf } from '../../src/config/certificates/pem-files.ts';
import { defaultsOf } from '../../src/config/reading/config-reader.ts';
import { listenerTlsSettings } from '../../src/config/schema/tls.ts';
import { AcceptPriority } from '../../src/overload/accept-priority.ts';
import { HandshakeQueue, MAX_UNFINISHED } from '../../src/overload/handshake-queue.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import type { Certificates } from '../support/inputs/certificates.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import type { ProxyOptions } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

describe('HandshakeQueue', () => {
  function createQueue(clock: Clock): HandshakeQueue {
    return new HandshakeQueue(clock, new AcceptPriority(clock));
  }

  /** Returns the addresses that are served in each iteration, if a handshake takes 1 ms. */
  async function iterationsOf(addresses: string, otherWorkMs: number): Promise<string[]> {
    const { clock, skip } = manualMonotonicClock();
    const queue = createQueue(clock);
    // The first handshake of an iteration does not wait.
    queue.add('first', () => {});
    let served = '';
    for (const address of addresses) {
      queue.add(address, () => {
        served += address;
        process.nextTick(skip, 1);
      });
    }

    const iterations: string[] = [];
    while (iterations.join('').length < addresses.length) {
      skip(otherWorkMs);
      await nextIteration();
      iterations.push(served);
      served = '';
    }
    return iterations;
  }

  it('begins few handshakes per iteration, and alternates between addresses', async () => {
    assert.deepEqual(await iterationsOf('aaaabbc', 0), ['ab', 'ca', 'ba', 'a']);
  });

  it('gives handshakes as much time as other work takes, up to a limit', async () => {
    const counts = async (otherWorkMs: number): Promise<number[]> =>
      (await iterationsOf('a'.repeat(12), otherWorkMs)).map((iteration) => iteration.length);
    assert.deepEqual(await counts(5), [5, 5, 2]);
    assert.deepEqual(await counts(100), [10, 2]);
  });

  it('pauses while connections are accepted, and then gets the time of the pause', async () => {
    const { clock, skip } = manualMonotonicClock();
    const priority = new AcceptPriority(clock);
    const queue = new HandshakeQueue(clock, priority);
    queue.add('first', () => {});
    let served = '';
    // Like Node.js, the test accepts one connection in each iteration.
    for (const address of 'aaaaaaaaab') {
      priority.onAccepted();
      queue.add(address, () => {
        served += address;
        process.nextTick(skip, 1);
      });
      skip(1);
      await nextIteration();
    }
    assert.equal(served, '');

    await nextIteration();
    assert.equal(served, 'abaaaaaaaa');
  });

  it('begins a handshake at once if it is idle, and skips abandoned ones', async () => {
    const queue = createQueue(manualMonotonicClock().clock);
    const begun: string[] = [];
    const abandoned = (): void => void begun.push('abandoned');
    queue.add('a', () => begun.push('first'));
    queue.add('a', abandoned);
    queue.remove('a', abandoned);
    await nextIteration();
    queue.add('a', () => begun.push('later'));
    assert.deepEqual(begun, ['first', 'later']);
  });

  it('keeps the handshakes of an address waiting while too many are unfinished', async () => {
    const queue = createQueue(manualMonotonicClock().clock);
    const begun: number[] = [];
    const handshakes = Array.from({ length: MAX_UNFINISHED + 3 }, (_, i) => () => begun.push(i));
    for (const begin of [...handshakes, ...handshakes]) queue.add('a', begin);
    queue.add('b', () => begun.push(-1));
    await nextIteration();
    assert.equal(begun.length, MAX_UNFINISHED + 1);
    assert.ok(begun.includes(-1));

    // One that leaves while it waits frees no place, and one that ends twice frees one place.
    begun.length = 0;
    for (const i of [MAX_UNFINISHED, 0, 0]) queue.remove('a', handshakes[i] ?? assert.fail());
    await nextIteration();
    assert.deepEqual(begun, [MAX_UNFINISHED + 1]);
  });
});

describe('a burst of TLS handshakes', () => {
  let files: Certificates;
  let hello: Buffer;
  before(async () => {
    files = await createCertificates();
    hello = await new Promise((write) => connect({ socket: new Duplex({ read() {}, write }) }));
  });
  after(() => files.remove());

  /** Starts a gateway, and observes which addresses join its queue. */
  async function start(t: TestContext, options: ProxyOptions = {}) {
    const add = t.mock.method(HandshakeQueue.prototype, 'add');
    const cert = readFileSync(files.cert, 'utf8');
    const key = readFileSync(files.key, 'utf8');
    const certificates = [{ cert, key, hosts: [], validity: validityOf(cert) }];
    const tls = { ...defaultsOf(listenerTlsSettings.settings), certificates };
    const running = await startProxyOnly(t, { tls, ...options });
    return { ...running, queued: () => add.mock.calls.map((call) => call.arguments[0]) };
  }

  /** Opens a connection that stays silent once its hello is answered. */
  async function stall(t: TestContext, port: number, localAddress = '127.0.0.1'): Promise<Socket> {
    const socket = createConnection({ host: '127.0.0.1', port, localAddress });
    t.after(() => socket.destroy());
    socket.on('error', () => {}).write(hello);
    await once(socket, 'data');
    return socket;
  }

  it('queues only complete hellos, so that stalled clients hold up nobody', async (t) => {
    const { port, queued } = await start(t);
    const clients = await Promise.all(Array.from({ length: 20 }, () => RawClient.open(t, port)));
    for (const { socket } of clients) socket.write(hello.subarray(0, -1));

    const newcomer = connect({ host: '127.0.0.1', port, ca: readFileSync(files.ca) });
    t.after(() => newcomer.destroy());
    await once(newcomer, 'secureConnect');
    assert.equal(queued().length, 1);

    for (const { socket } of clients) socket.write(hello.subarray(-1));
    for (const client of clients) await client.until((text) => text.startsWith('\x16\x03\x03'));
    assert.equal(queued().length, 1 + clients.length);
  });

  it('answers more hellos of an address only as its handshakes end', {
    skip: withoutSecondLoopback,
  }, async (t) => {
    const { port, queued } = await start(t);
    const stalled: Socket[] = [];
    for (let i = 0; i < MAX_UNFINISHED; i++) stalled.push(await stall(t, port));

    const options = { host: '127.0.0.1', port, ca: readFileSync(files.ca) };
    const waiting = [connect(options), connect(options)];
    for (const socket of waiting) t.after(() => socket.destroy());
    await eventually('all hellos', () => queued().length === MAX_UNFINISHED + waiting.length);
    await stall(t, port, '127.0.0.2');
    assert.ok(waiting.every(({ bytesRead, authorized }) => bytesRead === 0 && !authorized));

    // The first takes the place of a closed connection, and the second that of the first.
    stalled[0]?.destroy();
    await Promise.all(waiting.map((socket) => once(socket, 'secureConnect')));
  });

  it('does not bound the unfinished handshakes of a trusted proxy', async (t) => {
    const { port } = await start(t, { trustedProxies: ['127.0.0.1/32'] });
    const stalled: Socket[] = [];
    for (let i = 0; i <= MAX_UNFINISHED; i++) stalled.push(await stall(t, port));
    assert.ok(stalled.every(({ readableEnded }) => !readableEnded));
  });

  it('queues handshakes by the network in the PROXY header', async (t) => {
    const { port, queued } = await start(t, {
      server: { proxyProtocol: true },
      trustedProxies: ['127.0.0.1/32'],
    });
    for (const address of ['2001:db8::1', '2001:db8::2']) {
      const client = await RawClient.open(t, port);
      client.send(`PROXY TCP6 ${address} ::1 50000 443\r\n${hello.toString('latin1')}`);
      await client.until((text) => text.startsWith('\x16\x03\x03'));
    }
    assert.deepEqual(queued(), ['2001:db8::/56', '2001:db8::/56']);
  });

  it('closes connections that leave or time out while they wait', async (t) => {
    const closed: string[] = [];
    const { clock, skip } = manualMonotonicClock();
    const { port, gateway, queued } = await start(t, {
      clock: { ...clock, endOfIteration: () => {} },
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
      server: { headersTimeoutMs: 100 },
    });
    // The iteration never ends, so all handshakes stay in the queue.
    const first = await RawClient.open(t, port);
    first.socket.end(hello);
    await first.closed();
    await eventually('the end of the first connection', () => gateway.connections === 0);

    const leaving = await RawClient.open(t, port);
    const waiting = await RawClient.open(t, port);
    for (const { socket } of [leaving, waiting]) socket.write(hello);
    await eventually('all hellos', () => queued().length === 3);

    leaving.socket.end();
    await eventually('the end of one connection', () => gateway.connections === 1);
    skip(10_000);
    assert.equal(await waiting.closed(), '');
    await eventually('the end of both connections', () => gateway.connections === 0);
    assert.deepEqual(closed, ['tls']);
  });

  it('counts incomplete hellos toward the memory of connections', async (t) => {
    const closed: string[] = [];
    const telemetry = { connectionClosed: (reason: string) => void closed.push(reason) };
    const { port } = await start(t, { telemetry, connectionBytes: 15_000 });
    const client = await RawClient.open(t, port);
    client.send(`\x16\x03\x01\x40\x00${'\x01'.repeat(16_000)}`);
    await client.closed();
    assert.deepEqual(closed, ['memory']);
  });
});

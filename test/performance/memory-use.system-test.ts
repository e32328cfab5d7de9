/**
 * Bounds the memory that parts of Sluice keep. These tests read the memory of their own process,
 * so they run one after the other, and apart from other tests.
 *
 * @ownProcess It measures the memory of the process.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import { test } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect } from 'node:tls';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { BoundedCache } from '../../src/base/bounded-cache.ts';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { CidrSet } from '../../src/base/network/ip-address.ts';
import { systemRandom } from '../../src/base/random.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { validityOf } from '../../src/config/certificates/pem-files.ts';
import { defaultsOf } from '../../src/config/reading/config-reader.ts';
import { listenerTlsSettings } from '../../src/config/schema/tls.ts';
import type { Customer } from '../../src/customers/records/record.ts';
import { Records } from '../../src/customers/records/records.ts';
import { RedisRecordStore } from '../../src/customers/records/redis-record-store.ts';
import { LimitTree } from '../../src/extensions/envoy/config/limit-tree.ts';
import {
  HELLO,
  numberedFrame,
  PEER_PREFACE,
  PeerFrameReader,
  frame as peerFrame,
  REQUEST,
} from '../../src/extensions/peers/transport/frame.ts';
import { RequestHead } from '../../src/http/http-message.ts';
import { HpackDecoder, HpackEncoder } from '../../src/http/http2/hpack.ts';
import { RedisConnection } from '../../src/redis/connections/redis-connection.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { normalizeHost } from '../../src/request/host.ts';
import { NormalizedRequest } from '../../src/request/normalized-request.ts';
import { TrustedProxies } from '../../src/request/trusted-proxies.ts';
import { RawClient, rawRequest } from '../support/clients/raw-http.ts';
import {
  FRAMES,
  frame,
  get,
  headerBlock,
  headers,
  POST,
  RawHttp2Client,
} from '../support/clients/raw-http2.ts';
import { startTransport } from '../support/conformance/transport.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { network } from '../support/peers/networks.ts';
import { NO_CREDENTIALS, startRedis } from '../support/servers/redis.ts';
import { limitSet } from '../support/stand-ins/limit-set.ts';
import { respondWith, startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';
import { descriptorsOfClients } from './many-descriptors.ts';

const PING = frame(FRAMES.ping, 0, 0, '12345678');

setFlagsFromString('--expose-gc');
const collectGarbage: NodeJS.GCFunction = runInNewContext('gc');

/** Returns the referenced memory, which excludes data that the kernel has accepted. */
function usedMemory(): NodeJS.MemoryUsage {
  collectGarbage();
  // The second collection waits until another thread has freed the buffers of the first.
  collectGarbage({ type: 'minor' });
  return process.memoryUsage();
}

/** Returns the referenced bytes in the heap and in buffers together. */
function usedBytes(): number {
  const { heapUsed, arrayBuffers } = usedMemory();
  return heapUsed + arrayBuffers;
}

test('a BoundedCache does not keep the text from which the key of a lookup was cut', () => {
  const generationSize = 100;
  const headerBytes = 100_000;
  const keys = Array.from({ length: generationSize }, (_, index) => `host-${index}.example.com`);
  const cache = new BoundedCache<string, string>(2 * generationSize);
  for (const key of keys) cache.set(key, key);
  // This starts a new generation, so each lookup below makes an old entry young again.
  cache.set('another', 'value');

  const before = usedMemory().heapUsed;
  for (const key of keys) {
    const header = key.padEnd(headerBytes);
    assert.equal(cache.get(header.slice(0, key.length)), key);
  }
  const keptBytes = usedMemory().heapUsed - before;

  assert.ok(keptBytes < (generationSize * headerBytes) / 4, `${keptBytes} bytes are kept`);
  // The cache must still be in use here. Otherwise, it could have been collected as a whole.
  assert.equal(cache.get('another'), 'value');
});

test('the parts of a request do not keep its whole header in memory', () => {
  const kept: (string | undefined)[] = [];
  const size = 200_000;
  const proxies = new TrustedProxies(new CidrSet(['10.0.0.0/8']), 'x-real-ip');
  const before = usedMemory().heapUsed;
  for (let i = 0; i < 100; i++) {
    const name = `a-name-that-is-long-${i}`;
    const head = Buffer.from(
      `/${name}|${name}|c=${name}|?q=${name}|203.0.113.${100 + i}|${'x'.repeat(size)}`,
    ).toString('latin1');
    const [path = '', header = '', cookie = '', query = '', client = ''] = head.split('|', 5);
    const fields = new RequestHead(['host', 'h', 'x-key', header, 'cookie', cookie]);
    const facts = new NormalizedRequest(
      { method: 'GET', target: path + query, version: '1.1', head: fields },
      '1.1.1.1',
    );
    kept.push(facts.path, facts.header('x-key'), facts.cookie('c'), facts.query('q'));
    kept.push(normalizeHost(head.slice(1, name.length + 1)));
    kept.push(proxies.clientOf('10.0.0.1', new RequestHead(['x-real-ip', client])));
  }
  assert.ok(usedMemory().heapUsed - before < 20 * size);
  assert.equal(kept.length, 600);
});

test('an HPACK decoder keeps no fields that have left its table', () => {
  const decoder = new HpackDecoder();
  const literalToIndex = `\x40${headerBlock(['a', 'b'.repeat(16_000)]).slice(1)}`;
  const before = usedBytes();
  for (let i = 0; i < 250; i++) decoder.decode(Buffer.from(literalToIndex, 'latin1'), 16_384);
  const keptBytes = usedBytes() - before;

  assert.ok(keptBytes < 1_000_000, `${keptBytes} bytes are kept of 4,000,000`);
  // The decoder must still be in use here. Otherwise, it could have been collected as a whole.
  assert.equal(decoder.decode(Buffer.of(0x82), 16_384)?.fields[0]?.value, 'GET');
});

test('an HPACK encoder keeps little of the headers that it has sent', () => {
  for (const valueBytes of [20, 60_000]) {
    const encoder = new HpackEncoder();
    const before = usedBytes();
    for (let i = 0; i < 100; i++) {
      const header = Buffer.from(`x-field-number-${i}`.padEnd(64_000)).toString('latin1');
      encoder.field(header.slice(0, 20).trim(), header.slice(20, 20 + valueBytes));
    }
    const keptBytes = usedBytes() - before;

    assert.ok(keptBytes < 1_000_000, `${keptBytes} bytes are kept of 6,400,000`);
    assert.equal(encoder.start(), '');
  }
});

test('small parts of bodies do not each keep a pooled buffer of Node.js', async (t) => {
  const { port } = await startProxyOnly(t, { servers: ['http://127.0.0.1:9'] });
  const client = await RawHttp2Client.connect(t, port);
  client.send(headers(1, [...POST, 'content-length', '1000'], 0));
  const before = usedMemory().arrayBuffers;
  for (let i = 1; i <= 50; i++) {
    client.send(frame(FRAMES.data, 0, 1, 'x') + PING);
    await eventually('a reply', () => client.text.split('12345678').length > i);
    // Other traffic uses up the rest of the pooled buffer.
    for (let part = 0; part < 4; part++) Buffer.allocUnsafe(Buffer.poolSize / 4);
  }
  const keptBytes = usedMemory().arrayBuffers - before;

  assert.ok(keptBytes < 10 * Buffer.poolSize, `${keptBytes} bytes are kept for a body of 50`);
});

test('100,000 customers need at most 50 MB', () => {
  const records = new Records(new VirtualClock());
  const before = usedMemory().heapUsed;
  for (let i = 0; i < 100_000; i++) {
    const value = {
      plan: 'pro',
      label: `Customer ${i}`,
      team: `team-${i}`,
      expires: '2030-01-31T00:00:00Z',
    };
    records.replica.merge([
      [`c:jwt:sub=auth0|${i}`, 1.8e12 + i, JSON.parse(JSON.stringify(value))],
    ]);
  }
  const used = (usedMemory().heapUsed - before) / 1e6;
  assert.ok(records.size === 100_000 && used < 50, `${used} MB`);
});

test('the tree of 10,000 descriptors needs at most 2 MB', () => {
  const descriptors = descriptorsOfClients(10_000);
  const before = usedMemory().heapUsed;
  const tree = new LimitTree([{ domain: 'd', descriptors }], true);
  const used = (usedMemory().heapUsed - before) / 1e6;

  assert.ok(used < 2, `${used} MB`);
  assert.equal(tree.find('d', [{ key: 'client', value: 'c7' }], undefined)?.limit.units, 7);
});

test('records from Redis do not keep the reply from which their ID was cut', async () => {
  await using redis = await startRedis();
  const connection = new RedisConnection({
    address: { host: '127.0.0.1', port: redis.port, database: 0 },
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  await connection.start();
  const keys = redisKeys('test');
  const options = { clock: systemClock, random: systemRandom, runner: connection, keys };
  const [writer, reader] = [new RedisRecordStore(options), new RedisRecordStore(options)];
  const [count, labelBytes] = [100, 50_000];
  const value: Customer = { label: 'x'.repeat(labelBytes) };
  try {
    for (let i = 0; i < count; i++) await writer.put([{ storedId: `c:jwt:sub=user-${i}`, value }]);
    const before = usedMemory().heapUsed;
    while (reader.replica.size < count) await reader.sync();
    const keptBytes = usedMemory().heapUsed - before;

    assert.ok(keptBytes < 1.5 * count * labelBytes, `${keptBytes} bytes are kept`);
    assert.equal(reader.replica.digest, writer.replica.digest);
  } finally {
    connection.close();
  }
});

test('frames of peers use memory for received bytes, not for announced ones', () => {
  const target = new PeerFrameReader(
    false,
    () => 16 << 20,
    () => true,
  );
  const before = usedMemory().arrayBuffers;
  const readers = Array.from(
    { length: 200 },
    () =>
      new PeerFrameReader(
        false,
        () => 16 << 20,
        () => true,
      ),
  );
  for (const each of [target, ...readers]) {
    each.push(Buffer.of(1, 0xff, 0xff, 0xff));
    each.push(Buffer.alloc(100));
    assert.equal(each.held, 104);
  }
  const taken = process.memoryUsage().arrayBuffers - before;
  assert.ok(taken < 10 << 20, `${taken} bytes for 20,904 received of 3.4 GB promised`);
});

test('a frame of a peer that arrives byte by byte occupies little more than its bytes', () => {
  const reader = new PeerFrameReader(
    false,
    () => 16 << 20,
    () => true,
  );
  reader.push(Buffer.of(1, 0xff, 0xff, 0xff));
  const before = usedMemory();
  // Each read from a socket has a buffer of its own.
  for (let i = 0; i < 100_000; i++) reader.push(Buffer.alloc(1));

  const after = usedMemory();
  const taken = after.heapUsed + after.arrayBuffers - before.heapUsed - before.arrayBuffers;
  assert.ok(taken < 1 << 20, `${taken} bytes for ${reader.held} received`);
});

test('the first byte of a frame of a peer does not keep the previous frame in memory', () => {
  const before = usedMemory().arrayBuffers;
  const readers = Array.from({ length: 20 }, () => {
    const reader = new PeerFrameReader(
      false,
      () => 1 << 20,
      () => true,
    );
    reader.push(Buffer.of(1, 0x10, 0, 0));
    reader.push(Buffer.alloc((1 << 20) + 1));
    return reader;
  });

  const taken = usedMemory().arrayBuffers - before;
  assert.ok(readers.every(({ held }) => held === 1));
  assert.ok(taken < 1 << 20, `${taken} bytes for 20 that are counted`);
});

test('declined requests of a peer that does not read occupy little memory', async (t) => {
  const { transport, address, inbox } = await startTransport(
    network('tcp', { clock: new VirtualClock() }),
  );
  t.after(() => transport.stop());
  const socket = connectTcp(Number(address.split(':')[1]), '127.0.0.1').on('error', () => {});
  t.after(() => socket.destroy());
  socket.write(Buffer.concat([PEER_PREFACE, peerFrame(HELLO, inbox.hello())]));

  async function ask(count: number, respond: () => Buffer | undefined): Promise<void> {
    let handled = 0;
    inbox.respond = () => {
      handled++;
      return respond();
    };
    const request = numberedFrame(REQUEST, 1, Buffer.of());
    socket.write(Buffer.alloc(count * request.length, request));
    await eventually('all requests are handled', () => handled === count);
  }

  // These responses fill the buffers of the kernel.
  await ask(500, () => Buffer.alloc(60_000));
  const before = usedMemory().arrayBuffers;
  // Other work takes memory from Node's buffer pool between two requests.
  await ask(2_000, () => void Buffer.allocUnsafe(Buffer.poolSize / 4));

  const taken = usedMemory().arrayBuffers - before;
  assert.ok(taken < 1 << 20, `${taken} bytes for 2,000 frames of 8 bytes`);
});

test('messages to a peer that does not read occupy little memory', async (t) => {
  const clock = new VirtualClock();
  const { transport } = await startTransport(network('tcp', { clock }));
  t.after(() => transport.stop());
  await using peer = await startRawUpstream((socket) => void socket.pause());
  const address = new URL(peer.url).host;
  const before = usedMemory().arrayBuffers;
  let most = 0;
  for (let i = 0; i < 2_000; i++) {
    // The queue does not copy messages, so each needs its own buffer to occupy memory.
    transport.send(address, Buffer.alloc(60_000));
    // This flushes the messages of the iteration.
    clock.advance(0);
    if (i % 100 !== 0) continue;
    most = Math.max(most, usedMemory().arrayBuffers - before);
    await nextIteration();
  }
  assert.equal(peer.sockets.size, 1);
  assert.ok(most < 4 << 20, `${most} bytes held of 120 MB sent`);
});

test('uploads in small chunks occupy little more memory than their content', async (t) => {
  let received = 0;
  await using upstream = await startRawUpstream((socket) => {
    socket.on('data', (chunk) => {
      received += chunk.length;
    });
  });
  // Only with TLS does each read have its own buffer, which a small chunk could keep in memory.
  const files = await createCertificates();
  t.after(() => files.remove());
  const cert = readFileSync(files.cert, 'utf8');
  const key = readFileSync(files.key, 'utf8');
  const certificates = [{ cert, key, hosts: [], validity: validityOf(cert) }];
  const tls = { ...defaultsOf(listenerTlsSettings.settings), certificates };
  const { port } = await startProxyOnly(t, { servers: [upstream.url], tls });
  const ca = readFileSync(files.ca);
  const clients = Array.from({ length: 30 }, () => connect({ host: '127.0.0.1', port, ca }));
  for (const each of clients) {
    each.on('error', () => undefined);
    t.after(() => each.destroy());
  }
  await Promise.all(clients.map((each) => once(each, 'secureConnect')));

  const before = usedMemory().arrayBuffers;
  const body = '1\r\nx\r\n'.repeat(50_000);
  for (const each of clients)
    each.write(`POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n${body}`);
  await eventually('the uploads', () => received > 30 * 50_000);
  let growth = 0;
  const isLittle = (): boolean => {
    growth = usedMemory().arrayBuffers - before;
    return growth < 4_000_000;
  };
  await eventually(() => `less than ${growth} bytes for 1,500,000`, isLittle);
});

test('the body of an HTTP/2 request in single bytes occupies little memory', async (t) => {
  const held = limitSet(() => new Promise(() => {}));
  const bytes = frame(FRAMES.data, 0, 1, 'x').repeat(60_000);
  for (const [what, options, length] of [
    ['held until the limiter decides', { limits: held }, []],
    [
      'collected for the upstream',
      { servers: ['http://127.0.0.1:9'] },
      ['content-length', '65536'],
    ],
  ] as const) {
    const { port, gateway } = await startProxyOnly(t, options);
    const client = await RawHttp2Client.connect(t, port);
    client.send(headers(1, [...POST, ...length], 0));
    await eventually('the request', () => gateway.inFlight === 1);
    const before = usedBytes();
    client.send(`${bytes}${PING}`);
    await client.frame(FRAMES.ping);
    // Memory outside the heap is freed a little later.
    let growth = 0;
    const isLittle = (): boolean => {
      growth = usedBytes() - before;
      return growth < 3_000_000;
    };
    await eventually(() => `less than ${growth} bytes for a body of 60,000, ${what}`, isLittle);
  }
});

test('an HTTP/2 upstream cannot occupy much memory with a body in single bytes', async (t) => {
  await using upstream = await startRawUpstream((socket) => {
    const response = frame(FRAMES.settings, 0, 0) + headers(1, [':status', '200'], 0);
    socket.once('data', () => socket.write(response, 'latin1'));
  });
  const { port } = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: { http2: true },
  });
  const client = await RawHttp2Client.connect(t, port, '\0\x04\0\0\0\0');
  client.send(get(1));
  await client.status(1);
  const before = usedBytes();
  const [socket] = upstream.sockets;
  let hasReplied = false;
  socket?.on('data', (chunk) => {
    hasReplied ||= chunk.includes('12345678');
  });
  socket?.write(frame(FRAMES.data, 0, 1, 'x').repeat(100_000) + PING, 'latin1');
  await eventually('the reply', () => hasReplied);
  let growth = 0;
  const isLittle = (): boolean => {
    growth = usedBytes() - before;
    return growth < 3_000_000;
  };
  await eventually(() => `less than ${growth} bytes`, isLittle);
});

const PROXY_HEADER = 'PROXY TCP4 192.0.2.1 127.0.0.1 1 2\r\n';
/** What a client sends to make Sluice wait for the rest of each kind of input. */
const INCOMPLETE_INPUTS = {
  'PROXY header': 'PROXY TCP4 ',
  'HTTP/2 preface': `${PROXY_HEADER}PRI * HTTP/2.0\r\n\r\n`,
  'response header': `${PROXY_HEADER}GET /incomplete HTTP/1.1\r\nHost: h\r\n\r\n`,
};

for (const [name, input] of Object.entries(INCOMPLETE_INPUTS)) {
  test(`an incomplete ${name} does not keep Node's buffer pool in memory`, async (t) => {
    const status = 'HTTP/1.1 204 No Content\r\n';
    await using upstream = await startRawUpstream(
      respondWith((head) => (head.includes('/incomplete') ? status : `${status}\r\n`)),
    );
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { proxyProtocol: true },
      trustedProxies: ['127.0.0.1'],
    });

    const pools: WeakRef<ArrayBufferLike>[] = [];
    for (let i = 0; i < 20; i++) {
      pools.push(new WeakRef(Buffer.allocUnsafe(1).buffer));
      const client = await RawClient.open(t, port);
      client.send(input);
      // Sluice reads the input during this request. Other work then uses up the current pool.
      await rawRequest(t, port, `${PROXY_HEADER}GET / HTTP/1.1\r\nHost: h\r\n\r\n`);
      for (let part = 0; part < 4; part++) Buffer.allocUnsafe(Buffer.poolSize / 4);
    }

    collectGarbage();
    // The first pool can also contain buffers that were allocated before this test.
    const kept = pools.slice(1).filter((pool) => pool.deref() !== undefined);
    assert.equal(kept.length, 0);
  });
}

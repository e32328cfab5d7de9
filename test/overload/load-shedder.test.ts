/** Tests the shedding of load, with a measurement that the test dictates. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { ERROR } from '../../src/http/http2/frames.ts';
import { LoadShedder } from '../../src/overload/load-shedder.ts';
import type { ProcessMemory } from '../../src/overload/memory-gauge.ts';
import { MemoryGauge } from '../../src/overload/memory-gauge.ts';
import type { Service } from '../../src/proxy/service.ts';
import { HttpConnection, request } from '../support/clients/http.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { FRAMES, frame, get, headers, POST, RawHttp2Client } from '../support/clients/raw-http2.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { systemClockWith } from '../support/time/system-clock-with.ts';

const COLLECTION_MS = 100;

/** The memory of a process, in shares. It is also a clock, which only collections and tests move. */
class DictatedMemory implements ProcessMemory {
  own = 0.2;
  clients = 0;
  idle = 0;
  garbage = 0;
  collections = 0;
  now = 0;

  monotonic(): number {
    return this.now;
  }

  shares(): readonly number[] {
    return [0, this.own + this.clients + this.idle + this.garbage];
  }

  collect(type: 'minor' | 'major'): void {
    if (type === 'minor') return;
    this.garbage = 0;
    this.collections++;
    this.now += COLLECTION_MS;
  }
}

function createShedder(memory = new DictatedMemory()) {
  const evictions: number[] = [];
  const warnings: string[] = [];
  const shedder = new LoadShedder({
    clock: memory,
    logger: { ...silentLogger, warn: (_fields, message) => void warnings.push(message) },
    telemetry: silentTelemetry,
    gauge: new MemoryGauge(memory, memory),
    evict(share) {
      evictions.push(share);
      memory.garbage += memory.clients * share;
      memory.clients *= 1 - share;
      return 1;
    },
    evictIdle() {
      const closed = Math.ceil(memory.idle);
      memory.garbage += memory.idle;
      memory.idle = 0;
      return closed;
    },
  });
  shedder.acceptAsBaseline();
  const pass = (seconds: number): void => {
    for (let i = 0; i < seconds; i++) {
      memory.now += 1_000;
      shedder.measure();
    }
  };
  /** Returns how many of ten requests of a client may begin. */
  const admitted = (client = 'a'): number =>
    Array.from({ length: 10 }).filter(() => !(shedder.onRequest() && shedder.refuses(client)))
      .length;
  return { shedder, memory, evictions, warnings, pass, admitted };
}

/** Returns the share of the memory that clients hold at the first refusal. */
function roomOfClients(own: number): number {
  const { shedder, memory, pass } = createShedder(Object.assign(new DictatedMemory(), { own }));
  for (; !shedder.onRequest(); pass(1)) memory.clients += 1 / 1024;
  return memory.clients;
}

describe('LoadShedder', () => {
  test('forces no collection while memory is plentiful', () => {
    const { memory, pass, admitted } = createShedder();
    memory.clients = 0.59;
    pass(60);
    assert.deepEqual([admitted(), memory.collections], [10, 0]);
  });

  test('sheds nothing for garbage', () => {
    const { memory, pass, admitted, evictions, warnings } = createShedder();
    memory.clients = 0.54;
    memory.garbage = 0.25;
    pass(60);
    assert.deepEqual([admitted(), memory.collections, evictions, warnings], [10, 1, [], []]);
  });

  test('first refuses only busy clients, and evicts no client if that is enough', () => {
    const { memory, pass, admitted, evictions, warnings } = createShedder();
    memory.clients = 0.62;
    pass(2);
    assert.deepEqual([admitted('a'), admitted('b')], [2, 2]);

    // Nothing but a forced collection shows that the requests have ended.
    memory.garbage = memory.clients;
    memory.clients = 0;
    pass(1);
    assert.deepEqual([admitted(), evictions, warnings.length], [10, [], 1]);
  });

  test('refuses nothing if closing idle connections is enough', () => {
    const { memory, pass, admitted, evictions } = createShedder();
    memory.clients = 0.31;
    memory.idle = 0.31;
    for (let second = 0; second < 10; second++) {
      pass(1);
      assert.equal(admitted(), 10);
    }
    assert.deepEqual([memory.idle, evictions], [0, []]);
  });

  test('does not let new idle connections postpone the refusals', () => {
    const { memory, pass, admitted } = createShedder();
    memory.clients = 0.6;
    for (let second = 0; second < 2; second++) {
      memory.idle = 0.02;
      pass(1);
    }
    assert.equal(admitted(), 2);
  });

  test('evicts until memory is plentiful', () => {
    const { memory, pass, admitted, evictions } = createShedder();
    memory.clients = 0.62;
    pass(60);
    assert.deepEqual([admitted(), evictions], [10, [1 / 8, 1 / 8]]);
  });

  test('notices a burst that lets no timer run, and pauses between collections', () => {
    const { shedder, memory } = createShedder();
    for (let i = 0; i < 10_000; i++) {
      const isRefused = shedder.onRequest() && shedder.refuses(`client ${i}`);
      if (!isRefused) memory.clients += 0.001;
      else memory.garbage += 0.000_01;
    }
    assert.ok(memory.clients < 0.68, `clients hold ${memory.clients}`);
    assert.equal(memory.collections, 1);
  });

  test('evicts before a step is over if exhausted memory still grows', () => {
    const { shedder, memory, evictions, pass } = createShedder();
    memory.clients = 0.62;
    pass(1);
    memory.now += 500;
    shedder.measure();
    assert.deepEqual(evictions, []);

    memory.clients = 0.7;
    shedder.measure();
    assert.deepEqual(evictions, [1 / 8]);
  });

  test('never leaves clients less room because less was in use at the start', () => {
    const rooms = Array.from({ length: 130 }, (_, percent) => roomOfClients(percent / 100 - 0.2));
    assert.deepEqual(
      rooms,
      rooms.toSorted((a, b) => b - a),
    );
    assert.ok(Math.min(...rooms) > 0.05);
  });

  for (const own of [0.82, 1.2]) {
    test(`is not stuck after a reload that fills ${own} of the memory`, () => {
      const { memory, pass, admitted, evictions, warnings } = createShedder();
      memory.own = own;
      pass(8);
      assert.match(warnings.at(-1) ?? '', /even without clients/);
      const before = [memory.collections, evictions.length];
      pass(60);
      assert.deepEqual([admitted(), memory.collections, evictions.length], [10, ...before]);

      // What is left is still protected.
      memory.clients = 0.1;
      pass(1);
      assert.equal(admitted(), 0);
    });
  }

  test('accepts a large file at the start, and forgets it when it is gone', () => {
    const full = new DictatedMemory();
    full.own = 0.9;
    const { memory, pass, admitted, warnings } = createShedder(full);
    pass(60);
    assert.deepEqual([admitted(), warnings], [10, []]);

    memory.own = 0.2;
    pass(1);
    memory.clients = 0.65;
    pass(1);
    assert.equal(admitted(), 0);
  });
});

/** Starts a gateway with two services, of which only the first sheds load. */
async function startShedding(t: TestContext, connectionBytes = 1024 ** 3) {
  const upstream = await startRawUpstream((socket) =>
    socket.on('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n')),
  );
  t.after(() => upstream.close());
  const memory = new DictatedMemory();
  const shed = { refused: 0, evicted: 0 };
  // The steps of shedding follow the clock of the gateway, which only the test moves.
  const clock = systemClockWith({ monotonic: () => memory.now });
  const running = await startProxyOnly(t, {
    servers: [upstream.url],
    trustedProxies: ['127.0.0.1'],
    server: { headersTimeoutMs: 0, keepAliveTimeoutMs: 0 },
    clock,
    connectionBytes,
    gauge: new MemoryGauge(memory, memory),
    telemetry: {
      loadShed(action, count) {
        shed[action] += count;
      },
    },
  });
  const address = { host: '127.0.0.1', port: 0 };
  const allow: Service = (_request, _client, respond) => respond(200, [], '');
  const auth = await running.gateway.serveAt(address, allow, 'auth', { shedsLoad: true });
  const envoy = await running.gateway.serveAt(address, allow, 'envoy');
  const fill = async (clients: number): Promise<void> => {
    memory.clients = clients;
    await eventually('a measurement', () => memory.collections > 0);
  };
  return { ...running, memory, shed, auth, envoy, fill };
}

async function statusOn(connection: HttpConnection): Promise<number> {
  connection.write('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
  return (await connection.readReply()).status;
}

describe('a gateway whose memory is nearly full', { concurrency: true }, () => {
  test('answers with a 503 in HTTP/1.1, before any limit sees the request', async (t) => {
    const { port, fill, shed, events } = await startShedding(t);
    await fill(0.7);
    const reply = await request({ port, method: 'POST', body: 'a'.repeat(100_000) });
    assert.deepEqual([reply.status, reply.header('retry-after')], [503, '1']);
    assert.deepEqual([shed.refused, events], [1, []]);
  });

  test('refuses streams in HTTP/2, and does not take their retries for a flood', async (t) => {
    const { port, fill, memory } = await startShedding(t);
    await fill(0.7);
    const client = await RawHttp2Client.connect(t, port);
    const ids = Array.from({ length: 1_500 }, (_, i) => 2 * i + 1);
    client.send(ids.map((id) => headers(id, POST, 0) + frame(FRAMES.data, 1, id, 'a')).join(''));
    assert.equal(await client.resetError(2_999), ERROR.refusedStream);

    memory.clients = 0;
    while ((await request({ port })).status !== 200);
    client.send(get(3_001));
    assert.equal(await client.status(3_001), 200);
  });

  test('distinguishes the clients of a trusted proxy', async (t) => {
    const { port, fill } = await startShedding(t);
    await fill(0.62);
    const statuses: number[] = [];
    for (const client of ['192.0.2.1', '192.0.2.1', '192.0.2.1', '192.0.2.2'])
      statuses.push((await request({ port, headers: { 'X-Forwarded-For': client } })).status);
    assert.deepEqual(statuses, [200, 200, 503, 200]);
  });

  test('closes idle connections before it refuses a request', async (t) => {
    const { port, auth, fill } = await startShedding(t);
    const idle = await RawClient.open(t, port);
    idle.send('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    await idle.until((text) => text.endsWith('\r\n\r\n'));
    await using toAuth = await HttpConnection.open(auth.port);
    assert.equal(await statusOn(toAuth), 200);
    await fill(0.62);

    for (let i = 0; i < 5; i++) assert.equal((await request({ port })).status, 200);
    await idle.closed();
    assert.equal(await statusOn(toAuth), 200);
  });

  test('serves again as soon as it accepts the memory as loaded data', async (t) => {
    const { port, gateway, fill } = await startShedding(t);
    await fill(0.7);
    gateway.acceptLoadedData();
    assert.equal((await request({ port })).status, 200);
  });

  test('does not take the memory of clients for loaded data', async (t) => {
    const { port, gateway, fill } = await startShedding(t, 1024 ** 2);
    const visitors = Array.from({ length: 60 }, () => RawClient.open(t, port));
    await Promise.all(visitors);
    await eventually('the connections', () => gateway.connections === visitors.length);
    await fill(0.7);
    gateway.acceptLoadedData();
    assert.equal((await request({ port })).status, 503);
  });

  test('keeps the connections of services, and refuses only forward auth', async (t) => {
    const { port, auth, envoy, gateway, fill, memory, shed } = await startShedding(t);
    const visitor = await RawClient.open(t, port);
    await using toAuth = await HttpConnection.open(auth.port);
    await using toEnvoy = await HttpConnection.open(envoy.port);
    await eventually('the connections', () => gateway.connections === 3);
    await fill(0.7);

    // Requests cause measurements, so the steps need not wait for the timer.
    const statuses = new Set<number>();
    for (let step = 1; step <= 6; step++) {
      memory.now += 1_000;
      while (memory.collections === step) statuses.add(await statusOn(toAuth));
    }
    await visitor.closed();
    assert.ok(shed.evicted > 0);
    statuses.add(await statusOn(toAuth));
    assert.deepEqual([...statuses], [503]);
    assert.equal(await statusOn(toEnvoy), 200);
  });
});

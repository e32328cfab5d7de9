/** The limits on connections to the admin listener. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import dns from 'node:dns';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { Metrics } from '../../src/telemetry/metrics/metrics.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { startAdminOnly } from '../support/instances/admin-server.ts';

test('health probes succeed while one client opens too many connections', async () => {
  const warnings: unknown[] = [];
  const logger = {
    debug() {},
    info() {},
    error() {},
    warn: (fields: object) => void warnings.push(fields),
  };
  await using admin = await startAdminOnly({ logger });
  const sockets: Socket[] = [];
  try {
    for (let batch = 0; batch < 5; batch++) {
      const opened = Array.from({ length: 256 }, () => {
        const socket = connect(admin.port, '127.0.0.1');
        socket.on('error', () => {});
        sockets.push(socket);
        return once(socket, 'connect');
      });
      await Promise.all(opened);
    }
    assert.equal((await admin.call({ path: '/healthz' })).status, 200);
    assert.equal((await admin.call({ path: '/readyz' })).status, 200);
    assert.deepEqual(warnings[0], {
      listener: 'admin',
      limit: 128,
      client: '127.0.0.1',
      hint: undefined,
    });
  } finally {
    for (const socket of sockets) socket.destroy();
  }
});

const PROBE = 'GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n';

function countResponses(text: string): number {
  return text.split('HTTP/1.1 200 ').length - 1;
}

test('a connection with a flood of pipelined requests is closed', async (t) => {
  await using admin = await startAdminOnly();
  const client = await RawClient.open(t, admin.port);
  client.send(PROBE.repeat(1_000));
  assert.ok(countResponses(await client.closed()) < 100);
});

/** Counts the requests that the HTTP servers of this process parse during a test. */
function countParsedRequests(t: TestContext): () => number {
  let count = 0;
  const onRequest = () => count++;
  subscribe('http.server.request.start', onRequest);
  t.after(() => unsubscribe('http.server.request.start', onRequest));
  return () => count;
}

const SCRAPE = 'GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n';
const FLOODS = {
  scrapes: SCRAPE,
  'requests without a host': 'GET / HTTP/1.1\r\n\r\n',
  'unknown expectations': 'GET / HTTP/1.1\r\nHost: localhost\r\nExpect: x\r\n\r\n',
  'invalid paths': 'GET /%zz HTTP/1.1\r\nHost: localhost\r\n\r\n',
};

for (const [name, request] of Object.entries(FLOODS)) {
  test(`the rest of a flood of pipelined ${name} is not parsed`, async (t) => {
    await using admin = await startAdminOnly();
    const parsed = countParsedRequests(t);
    const client = await RawClient.open(t, admin.port);
    client.send(`${request.repeat(1_000)}?`);
    await client.closed();
    assert.ok(parsed() < 40, `${parsed()} requests were parsed`);
  });
}

test('the pipelined scrapes of a closed connection are not rendered', async (t) => {
  await using admin = await startAdminOnly();
  const render = t.mock.method(Metrics.prototype, 'render');
  const client = await RawClient.open(t, admin.port);
  client.send(SCRAPE.repeat(200));
  await client.closed();
  assert.equal(render.mock.callCount(), 1);
});

test('the connections of a client share its limit on pipelined requests', async (t) => {
  await using admin = await startAdminOnly();
  const scrapes = Promise.withResolvers<void>();
  t.mock.method(Metrics.prototype, 'render', async function* render() {
    yield Buffer.from('# started\n');
    await scrapes.promise;
  });
  const pipeline = SCRAPE + PROBE.repeat(20);
  const first = await RawClient.open(t, admin.port);
  const second = await RawClient.open(t, admin.port);
  try {
    first.send(pipeline);
    await first.until((text) => text.includes('# started'));
    second.send(pipeline);
    await second.closed();
    assert.equal((await admin.call({ path: '/readyz' })).status, 200);
  } finally {
    scrapes.resolve();
  }
  assert.equal(countResponses(await first.closed()), 1);

  // The requests of the closed connections no longer count.
  const third = await RawClient.open(t, admin.port);
  third.send(PROBE.repeat(32));
  assert.equal(countResponses(await third.closed()), 1);
});

test('pipelined requests no longer count after CONNECT has ended their connection', async (t) => {
  await using admin = await startAdminOnly();
  const first = await RawClient.open(t, admin.port);
  first.send(`${PROBE.repeat(20)}CONNECT localhost:80 HTTP/1.1\r\nHost: localhost\r\n\r\n`);
  await first.closed();

  const second = await RawClient.open(t, admin.port);
  second.send(PROBE.repeat(32));
  assert.equal(countResponses(await second.closed()), 1);
});

test('an HTTP/1.1 request without a Host header gets a 400', async (t) => {
  await using admin = await startAdminOnly();
  const client = await RawClient.open(t, admin.port);
  client.send('GET /healthz HTTP/1.1\r\nConnection: close\r\n\r\n');
  assert.match(await client.closed(), /^HTTP\/1\.1 400 /);
});

test('a connection serves one request, and a change behind it has no effect', async (t) => {
  await using admin = await startAdminOnly();
  const client = await RawClient.open(t, admin.port);
  const headers = 'Host: localhost\r\nContent-Type: application/json\r\nContent-Length: 2';
  client.send(`${PROBE}PUT /v1/blocked/203.0.113.7 HTTP/1.1\r\n${headers}\r\n\r\n{}`);

  const response = await client.closed();
  assert.equal(countResponses(response), 1);
  assert.match(response, /^connection: close\r$/im);
  assert.equal((await admin.call({ path: '/v1/blocked/203.0.113.7' })).status, 404);
});

test('a refused request is read to its end, so that no reset hides the response', async (t) => {
  await using admin = await startAdminOnly({ token: 'the-admin-token' });
  const client = await RawClient.open(t, admin.port);
  const body = ' '.repeat(2_000_000);
  const head = `PUT /v1/customers HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}`;
  const accepted = Promise.withResolvers<Socket>();
  const onRequest = (message: unknown) => accepted.resolve((message as { socket: Socket }).socket);
  subscribe('http.server.request.start', onRequest);
  t.after(() => unsubscribe('http.server.request.start', onRequest));

  client.send(`${head}\r\n\r\n${body}`);
  assert.match(await client.closed(), /^HTTP\/1\.1 401 /);
  assert.ok((await accepted.promise).bytesRead > body.length);
});

test('a rejected connection is released even if its client keeps it open', async (t) => {
  await using admin = await startAdminOnly();
  const accepted: Socket[] = [];
  const onAccepted = (message: unknown) => accepted.push((message as { socket: Socket }).socket);
  subscribe('net.server.socket', onAccepted);
  t.after(() => unsubscribe('net.server.socket', onAccepted));

  const socket = connect({ port: admin.port, host: '127.0.0.1', allowHalfOpen: true });
  try {
    // A timeout is answered in the same way as invalid HTTP, but takes five seconds.
    socket.write('?\r\n\r\n');
    assert.match(String(await once(socket, 'data')), /^HTTP\/1\.1 400 /);
    assert.equal(accepted[0]?.destroyed, true);
  } finally {
    socket.destroy();
  }
});

test('localhost opens no second server, which would have no limits', async (t) => {
  const { lookup } = dns;
  const dualStack = [
    { address: '127.0.0.1', family: 4 },
    { address: '::1', family: 6 },
  ];
  t.mock.method(dns, 'lookup', (host: string, options: dns.LookupOptions, done: () => void) => {
    if (host === 'localhost' && options.all) Reflect.apply(done, undefined, [null, dualStack]);
    else lookup(host, options, done);
  });
  await using admin = await startAdminOnly({ host: 'localhost' });

  const socket = connect(admin.port, '::1');
  try {
    await assert.rejects(once(socket, 'connect'));
  } finally {
    socket.destroy();
  }
});

/**
 * Requests to a host that drops all packets end long before `timeout`, and those to a host that is
 * only busy go on. The kernel supplies the evidence, so these tests take 25 seconds of real time.
 * The file runs itself again in a network namespace, in which it may change the firewall.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { UpstreamConfig } from '../../../src/config/config.ts';
import { request } from '../../support/clients/http.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { spawnOwned } from '../../support/machine/child.ts';
import { noNetwork } from '../../support/machine/network.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startTlsFront } from '../../support/stand-ins/tls-front.ts';
import type { Handler } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const NO_ACKNOWLEDGMENT = /the host no longer acknowledges data/;

/** A server with the smallest accept queue, whose process stops until SIGCONT at each POST. */
const ONE_WORKER = `
  const server = require('node:http').createServer((request, response) => {
    if (request.method === 'POST') {
      require('node:fs').writeSync(1, 'working');
      process.kill(process.pid, 'SIGSTOP');
    }
    let size = 0;
    request.on('data', ({ length }) => (size += length)).on('end', () => response.end(String(size)));
  });
  server.keepAliveTimeout = 60_000;
  server.listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => console.log(server.address().port));
`;

let tables = 0;

/** Adds rules for incoming packets, and returns a function that removes them. */
function filter(...rules: readonly string[]): () => void {
  const nft = (input: string): void => void execFileSync(requireServer('nft'), ['-f-'], { input });
  const table = `table inet failure${tables++}`;
  nft(`${table} { chain input { type filter hook input priority 0; ${rules.join('; ')}; }; }`);
  return () => nft(`delete ${table}`);
}

function powerOff(port: number): () => void {
  return filter(`tcp dport ${port} drop`, `tcp sport ${port} drop`);
}

/** Returns the time until the kernel probes the only connection to a port. */
function msUntilKeepAlive(port: number): number | undefined {
  const hexPort = port.toString(16).toUpperCase().padStart(4, '0');
  const line = new RegExp(`:${hexPort} 01 \\S+ 02:(\\w+)`);
  const [, ticks] = line.exec(readFileSync('/proc/self/net/tcp', 'latin1')) ?? [];
  return ticks === undefined ? undefined : Number.parseInt(ticks, 16) * 10;
}

async function startServer(t: TestContext, handler: Handler, host = '127.0.0.1') {
  const server = await startUpstream(handler, host);
  t.after(() => server.close());
  return server;
}

function startGateway(t: TestContext, servers: string[], upstream: Partial<UpstreamConfig> = {}) {
  const timeouts = { timeoutMs: 600_000, bodyTimeoutMs: 600_000 };
  return startProxyOnly(t, { servers, upstream: { ...timeouts, ...upstream } });
}

const named =
  (name: string): Handler =>
  (_request, response) =>
    response.end(name);

/** Leaves an idle connection to each of two servers, and sends each a request after one has died. */
async function sendAfterDeath(port: number, die: () => void, method = 'GET'): Promise<string[]> {
  const sendTwo = async (): Promise<string[]> => {
    const replies = await Promise.all([request({ port, method }), request({ port, method })]);
    return replies.map((reply) => (reply.status === 200 ? reply.text() : `${reply.status}`)).sort();
  };
  assert.deepEqual(await sendTwo(), ['dying', 'healthy']);
  die();
  return sendTwo();
}

/** Resolves when a request has failed on a host that died after the call. */
async function outlastDeadHost(t: TestContext): Promise<void> {
  const dying = await startServer(t, () => {});
  const { port } = await startGateway(t, [dying.url]);
  const reply = request({ port, method: 'POST' });
  await eventually('the request', () => dying.requests === 1);
  powerOff(dying.port);
  assert.equal((await reply).status, 502);
}

function testDeadHosts(): void {
  for (const host of ['127.0.0.1', '[::1]']) {
    test(`a GET on an idle connection to ${host} is retried on another server`, async (t) => {
      const dying = await startServer(t, named('dying'), host.replace(/[[\]]/g, ''));
      const healthy = await startServer(t, named('healthy'));
      const { port } = await startGateway(t, [`http://${host}:${dying.port}`, healthy.url]);
      const replies = await sendAfterDeath(port, () => powerOff(dying.port));
      assert.deepEqual(replies, ['healthy', 'healthy']);
    });
  }

  test('a POST gets a 502, also if a router reports the host as unreachable', async (t) => {
    const dying = await startServer(t, named('dying'));
    const healthy = await startServer(t, named('healthy'));
    const { port, event } = await startGateway(t, [dying.url, healthy.url]);
    const die = () => filter(`tcp dport ${dying.port} reject with icmpx host-unreachable`);
    assert.deepEqual(await sendAfterDeath(port, die, 'POST'), ['502', 'healthy']);
    assert.equal(healthy.requests, 2);
    const { upstreamError } = await event(3);
    assert.match(upstreamError?.cause ?? '', NO_ACKNOWLEDGMENT);
    assert.match(upstreamError?.hint ?? '', /host/);
  });

  test('a request over TLS is retried', async (t) => {
    const certificates = await createCertificates();
    t.after(() => certificates.remove());
    const target = (await startServer(t, named('dying'))).port;
    await using dying = await startTlsFront({ target, certificate: certificates });
    const healthy = await startServer(t, named('healthy'));
    const tls = { ca: undefined, cert: undefined, key: undefined, servername: undefined };
    const { port } = await startGateway(t, [`https://127.0.0.1:${dying.port}`, healthy.url], {
      tls: { ...tls, verify: false },
    });
    const replies = await sendAfterDeath(port, () => powerOff(dying.port));
    assert.deepEqual(replies, ['healthy', 'healthy']);
  });

  test('a request over HTTP/2 is retried', async (t) => {
    const startNamed = (name: string) => {
      const server = createHttp2Server((_request, response) => response.end(name));
      return startRawUpstream((socket) => server.emit('connection', socket));
    };
    await using dying = await startNamed('dying');
    await using healthy = await startNamed('healthy');
    const { port } = await startGateway(t, [dying.url, healthy.url], { http2: true });
    const replies = await sendAfterDeath(port, () => powerOff(dying.port));
    assert.deepEqual(replies, ['healthy', 'healthy']);
  });

  test('a GET gets a new connection if its address also leads to a healthy pod', async (t) => {
    const held: ServerResponse[] = [];
    const service = await startServer(t, (_request, response) => {
      held.push(response);
      if (held.length >= 2) for (const each of held) each.end();
    });
    const { port } = await startGateway(t, [service.url]);
    await Promise.all([request({ port }), request({ port })]);
    for (const { remotePort } of service.sockets) {
      filter(`tcp sport ${remotePort} tcp dport ${service.port} drop`);
    }
    assert.equal((await request({ port })).status, 200);
  });

  test('an upload fails', async (t) => {
    const dying = await startServer(t, (message) => message.resume());
    const { port, event } = await startGateway(t, [dying.url]);
    const client = await RawClient.open(t, port);
    client.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 9000000\r\n\r\nx`);
    await eventually('the request', () => dying.requests === 1);
    powerOff(dying.port);
    client.send('x'.repeat(8_000_000));
    await client.until((text) => text.startsWith('HTTP/1.1 502'));
    assert.match((await event(0)).upstreamError?.cause ?? '', NO_ACKNOWLEDGMENT);
  });

  test('a connection that a lookup has found intact is watched again when it sends', async (t) => {
    const dying = await startServer(t, (message) => message.resume());
    const { port, event } = await startGateway(t, [dying.url]);
    const client = await RawClient.open(t, port);
    client.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 9000000\r\n\r\nx`);
    await eventually('the request', () => dying.requests === 1);
    await outlastDeadHost(t);
    powerOff(dying.port);
    client.send('x');
    assert.match((await event(0)).upstreamError?.cause ?? '', NO_ACKNOWLEDGMENT);
  });

  test('a response that has begun is cut off', async (t) => {
    const dying = await startServer(t, (_request, response) => response.write('first'));
    const { port, event } = await startGateway(t, [dying.url]);
    const client = await RawClient.open(t, port);
    client.send('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    await client.until((text) => text.includes('first'));
    // Ten probes follow, one per second.
    const waitMs = await eventually('TCP keep-alive', () => msUntilKeepAlive(dying.port));
    assert.ok(waitMs <= 2_100, `first probe after ${waitMs} ms`);
    powerOff(dying.port);
    assert.equal((await event(0)).error, 'upstream_truncated');
  });
}

function testBusyHosts(): void {
  for (const size of [2, 30_000_000]) {
    test(`a POST of ${size} bytes outlasts a busy worker with a full accept queue`, async (t) => {
      const worker = spawnOwned(process.execPath, ['-e', ONE_WORKER], { stdio: 'pipe' });
      t.after(() => worker.kill('SIGKILL'));
      assert.ok(worker.stdout);
      const workerPort = Number(String(await once(worker.stdout, 'data')));
      const { port } = await startGateway(t, [`http://127.0.0.1:${workerPort}`]);
      await request({ port });

      const reply = request({ port, method: 'POST', body: 'x'.repeat(size) });
      await once(worker.stdout, 'data');
      for (let i = 0; i < 4; i++) {
        const socket = connect(workerPort, '127.0.0.1').on('error', () => {});
        t.after(() => socket.destroy());
      }
      await outlastDeadHost(t);
      worker.kill('SIGCONT');
      assert.equal((await reply).text(), String(size));
    });
  }

  test('a POST waits if a full accept queue has dropped the end of its handshake', async (t) => {
    const held: ServerResponse[] = [];
    const busy = await startServer(t, (_request, response) => held.push(response));
    const { port, events } = await startGateway(t, [busy.url]);
    const first = await RawClient.open(t, port);
    first.send('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    await eventually('the first request', () => held.length === 1);

    const accepted = held[0]?.req.socket.remotePort;
    filter(`tcp dport ${busy.port} tcp sport != ${accepted} tcp flags & syn == 0 drop`);
    const second = await RawClient.open(t, port);
    second.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n');
    await outlastDeadHost(t);
    assert.deepEqual(events, []);

    powerOff(busy.port);
    await second.until((text) => text.startsWith('HTTP/1.1 502'));
  });

  test('a POST outlasts a short break of the network', async (t) => {
    const slow = await startServer(t, async (message, response) => {
      if (message.method === 'POST') await outlastDeadHost(t);
      response.end(await buffer(message));
    });
    const { port } = await startGateway(t, [slow.url]);
    await request({ port });
    const heal = powerOff(slow.port);
    const reply = request({ port, method: 'POST', body: 'paid' });
    await sleep(2_000);
    heal();
    assert.equal((await reply).text(), 'paid');
  });
}

if (process.env.SLUICE_TEST_IN_NAMESPACE === undefined) {
  test('dead hosts are told from busy hosts', { skip: noNetwork ?? false }, () => {
    for (const program of ['ip', 'nft', 'openssl'] as const) requireServer(program);
    const command = ['--net', process.execPath, import.meta.filename];
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined, SLUICE_TEST_IN_NAMESPACE: '1' };
    const { status, stdout, stderr } = spawnSync('unshare', command, { env, encoding: 'utf8' });
    assert.equal(status, 0, stdout + stderr);
  });
} else {
  execFileSync(requireServer('ip'), ['link', 'set', 'lo', 'up']);
  describe('hosts', { concurrency: true }, () => {
    testDeadHosts();
    testBusyHosts();
  });
}

/**
 * Counts the bytes that a finished request leaves in V8's old generation. Only a full collection
 * frees them, and each full collection stalls all requests.
 *
 * The usual cause of a failure is a long-lived `Map` or `Set` with an entry for each request, as
 * `src/base/active-list.ts` explains. To find it, call the inspector's `HeapProfiler.startSampling`
 * with `includeObjectsCollectedByMajorGC`, and without `includeObjectsCollectedByMinorGC`.
 *
 * A request may leave 300 bytes. Keep entries that come and go with every request in an
 * `ActiveList` or a `TransientMap`.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { formatRequest, HttpConnection } from '../support/clients/http.ts';
import { openSession } from '../support/clients/node-http2.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { FROM_SOURCES, startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import type { Growth } from './old-generation-probe.ts';
import { readmeConfig } from './readme-config.ts';

const MAX_BYTES_PER_REQUEST = 300;

/** Each client has an API key and an IP address, and one request in flight. */
const CLIENTS = 20;
const REQUESTS_PER_ROUND = 2_000;
/**
 * The cheapest round counts. In the first rounds, V8 still compiles, and until it has optimized
 * ioredis, each command reaches the old generation.
 */
const MAX_ROUNDS = 15;

const PROGRAM = [
  process.execPath,
  '--expose-gc',
  // V8 would otherwise size the heap, and start full collections, by the speed of the machine.
  '--min-semi-space-size=8',
  '--max-semi-space-size=8',
  '--initial-old-space-size=400',
  '--no-memory-reducer',
  // V8 then optimizes after a number of requests, and not when a thread gets a core.
  '--no-concurrent-recompilation',
  `--import=${import.meta.resolve('./old-generation-probe.ts')}`,
  FROM_SOURCES[1],
];

/** Returns the growth of the old generation since the previous call. */
async function takeGrowth(gateway: Gateway): Promise<Growth> {
  const start = gateway.stderr().length;
  const findReport = () => /^growth (.*)\n/m.exec(gateway.stderr().slice(start))?.[1];
  gateway.signal('SIGUSR2');
  return JSON.parse(await eventually('the probe reports', findReport));
}

/** Sends one request of a client, and resolves with the status of the response. */
type Send = () => Promise<number>;

function headersOf(client: number): Record<string, string> {
  return { 'x-api-key': `key-${client}`, 'x-forwarded-for': `198.18.0.${client + 1}` };
}

/** Gives each client a connection of its own. */
function connectHttp1(t: TestContext, { port }: Gateway): Promise<Send[]> {
  const clients = Array.from({ length: CLIENTS }, async (_, client) => {
    const connection = await HttpConnection.open(port);
    t.after(() => connection.socket.destroy());
    return async () => {
      connection.write(formatRequest({ port, headers: headersOf(client) }));
      return (await connection.readReply('GET')).status;
    };
  });
  return Promise.all(clients);
}

/** Lets all clients share one connection, as a load balancer does. */
function connectHttp2(t: TestContext, { url }: Gateway): Send[] {
  const session = openSession(t, url);
  return Array.from({ length: CLIENTS }, (_, client) => async () => {
    const [headers] = await once(session.request(headersOf(client)).resume(), 'response');
    return headers[':status'];
  });
}

/**
 * Returns the handler of an upstream that responds once it has a request of each client. Requests
 * thus overlap as they do with a slow upstream, whatever the speed of the machine.
 */
function respondTogether(): (request: unknown, response: { end(body: string): void }) => void {
  const waiting: (() => void)[] = [];
  return (_request, response) => {
    waiting.push(() => response.end('ok'));
    if (waiting.length < CLIENTS) return;
    for (const respond of waiting.splice(0)) respond();
  };
}

async function startProbedGateway(t: TestContext, config: object): Promise<Gateway> {
  const gateway = await startAsChildProcess({
    program: PROGRAM,
    config: { ...config, trustedProxies: ['127.0.0.1'] },
  });
  // A graceful shutdown polls with a periodic task, and the probe has turned these tasks off.
  t.after(() => gateway.kill9());
  return gateway;
}

async function sendRound(clients: readonly Send[]): Promise<void> {
  for (let sent = 0; sent < REQUESTS_PER_ROUND; sent += clients.length) {
    await Promise.all(clients.map(async (send) => assert.equal(await send(), 200)));
  }
}

/** Sends rounds of requests until a round is within the budget, and fails if none is. */
async function assertWithinBudget(
  t: TestContext,
  gateway: Gateway,
  clients: readonly Send[],
): Promise<void> {
  // The first requests create connections with their maps, which the probe then makes old.
  await sendRound(clients);
  await takeGrowth(gateway);

  const rounds: number[] = [];
  for (let i = 0; i < MAX_ROUNDS && Math.min(...rounds) > MAX_BYTES_PER_REQUEST; i++) {
    await sendRound(clients);
    const { bytes, hadFullCollection } = await takeGrowth(gateway);
    if (!hadFullCollection) rounds.push(Math.round(bytes / REQUESTS_PER_ROUND));
  }

  const summary = `bytes per request in each round: ${rounds.join(', ')}`;
  t.diagnostic(summary);
  assert.ok(Math.min(...rounds) > 0, `the probe does not count: ${summary}`);
  assert.ok(Math.min(...rounds) <= MAX_BYTES_PER_REQUEST, summary);
}

describe('the old generation', { skip: process.platform === 'win32' }, () => {
  it('grows little with the configuration of the README', async (t) => {
    await using upstream = await startUpstream(respondTogether());
    await using cluster = await startRedisCluster({ replicas: 0 });
    const gateway = await startProbedGateway(t, readmeConfig(upstream.url, cluster));

    await assertWithinBudget(t, gateway, await connectHttp1(t, gateway));
    assert.equal(await metric(gateway.adminUrl, /^sluice_fallback_decisions_total/), 0);
  });

  it('grows little with HTTP/2 from the client and to the upstream', async (t) => {
    const upstream = createServer(respondTogether()).listen(0, '127.0.0.1');
    t.after(() => upstream.close());
    await once(upstream, 'listening');
    const { port } = upstream.address() as AddressInfo;
    const gateway = await startProbedGateway(t, {
      upstreams: { shop: { servers: [`http://127.0.0.1:${port}`], http2: true } },
      routes: [{ upstream: 'shop' }],
    });

    await assertWithinBudget(t, gateway, connectHttp2(t, gateway));
  });
});

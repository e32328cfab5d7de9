/** Names with several addresses, which change while Sluice and its clients stay connected. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Agent, createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { connect, createServer as createTcpServer } from 'node:net';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { EchoClient, startGrpcServer } from '../../support/clients/grpc.ts';
import { MAIN_FILE, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { DnsServer, usingNameServer } from '../../support/stand-ins/dns-server.ts';
import { eventually } from '../../support/time/eventually.ts';

/** Used by this test only. */
const NET = '127.0.54';
const HOSTS = [`${NET}.1`, `${NET}.2`, `${NET}.3`] as const;

/** The same service at each of the addresses, on one port. It responds with its address. */
async function startGrpcServers(t: TestContext): Promise<number> {
  const port = await freePort();
  for (const host of HOSTS) {
    const started = await startGrpcServer(
      { unary: (_call, reply) => reply(null, host) },
      port,
      host,
    );
    t.after(() => started.server.forceShutdown());
  }
  return port;
}

async function startHttpServers(t: TestContext): Promise<number> {
  const port = await freePort();
  for (const host of HOSTS) {
    const server = createServer(
      { keepAliveTimeout: 60_000 },
      (_req, res) => void res.end(host),
    ).listen(port, host);
    await once(server, 'listening');
    t.after(() => server.close().closeAllConnections());
  }
  return port;
}

/** Like a Kubernetes service: one address, behind which each connection goes to the next server. */
async function startService(t: TestContext, port: number): Promise<number> {
  let position = 0;
  const service = createTcpServer((client) => {
    const server = connect(port, HOSTS[position++ % 2]);
    for (const socket of [client, server]) socket.on('error', () => client.destroy());
    client.on('close', () => server.destroy());
    client.pipe(server).pipe(client);
  }).listen(0, '127.0.0.1');
  await once(service, 'listening');
  t.after(() => service.close());
  return (service.address() as AddressInfo).port;
}

/** The number of responses from each server. */
async function count(calls: number, call: () => Promise<string>): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (let i = 0; i < calls; i++) {
    const host = await call();
    counts[host] = (counts[host] ?? 0) + 1;
  }
  return counts;
}

it('calls reach all addresses of a name, also new ones, and none that is removed', async (t) => {
  const [a, b, c] = HOSTS;
  const dns = await DnsServer.start(`${NET}.53`);
  t.after(() => dns.stop());
  const grpcPort = await startGrpcServers(t);
  const httpPort = await startHttpServers(t);
  const servicePort = await startService(t, grpcPort);
  const records = (...hosts: readonly string[]): void => {
    dns.records.set('orders.test', hosts);
    for (const host of hosts) dns.records.set(`${host.replaceAll('.', '-')}.orders.test`, [host]);
    const targets = hosts.map((host) => `${host.replaceAll('.', '-')}.orders.test:${grpcPort}`);
    dns.records.set('_grpc._tcp.orders.test', targets);
    dns.records.set('_http._tcp.orders.test', [
      `${b.replaceAll('.', '-')}.orders.test:${httpPort}`,
    ]);
  };
  dns.records.set('service.test', ['127.0.0.1']);
  dns.records.set('dead.test', [a, `${NET}.7`, `${NET}.8`, `${NET}.9`]);
  dns.records.set('dual.test', ['::1', a]);
  dns.records.set('moved.test', [`${NET}.9`]);
  dns.records.set('single.test', [a]);
  records(a, b);

  const servers = {
    grpc: { servers: [`http://orders.test:${grpcPort}`], http2: true },
    srv: { servers: ['http://_grpc._tcp.orders.test'], http2: true },
    service: { servers: [`http://service.test:${servicePort}`], http2: true },
    http: { servers: [`http://orders.test:${httpPort}`] },
    sticky: { servers: [`http://orders.test:${httpPort}`], sticky: 'header:x-user' },
    dead: { servers: [`http://dead.test:${httpPort}`] },
    dual: { servers: [`http://dual.test:${httpPort}`] },
    moved: { servers: [`http://moved.test:${httpPort}`] },
    single: { servers: [`http://single.test:${httpPort}`] },
    target: { servers: ['http://_http._tcp.orders.test'] },
  };
  await using gateway = await startAsChildProcess({
    program: [...usingNameServer(t, `${NET}.53`), process.execPath, MAIN_FILE],
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      upstreams: servers,
      routes: Object.keys(servers).map((name) => ({ match: { host: name }, upstream: name })),
    },
  });
  const client = new EchoClient(gateway.port);
  t.after(() => client.close());
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  const call = (host: string) => () => client.unary('x', undefined, { host });
  const fetchFrom = async (host: string, user = ''): Promise<string> => {
    const request = get({ port: gateway.port, agent, headers: { host, 'x-user': user } });
    const [response] = await once(request, 'response');
    return (await response.toArray()).join('');
  };
  const all = { grpc: call('grpc'), srv: call('srv'), http: () => fetchFrom('http') };
  const eachReaches = async (...hosts: readonly string[]): Promise<void> => {
    const expected = Object.fromEntries(hosts.map((host) => [host, 4]));
    for (const [name, one] of Object.entries(all)) {
      assert.deepEqual(await count(4 * hosts.length, one), expected, name);
    }
  };
  const options = { every: 200 };
  await eventually('both addresses', () => eachReaches(a, b).then(() => true), options);
  assert.deepEqual(await count(8, call('service')), { [a]: 4, [b]: 4 });
  for (const name of ['dead', 'dual'])
    assert.deepEqual(await count(8, () => fetchFrom(name)), { [a]: 8 }, name);
  assert.match(await fetchFrom('moved'), /"status":502/);
  dns.records.set('moved.test', [a]);
  assert.deepEqual(await count(8, () => fetchFrom('moved')), { [a]: 8 }, 'a restarted container');
  const users = Array.from({ length: 16 }, (_, i) => `user-${i}`);
  const assigned = async (): Promise<string[]> => {
    const hosts: string[] = [];
    for (const user of users) hosts.push(await fetchFrom('sticky', user));
    return hosts;
  };
  const before = await assigned();
  assert.deepEqual(new Set(before), new Set([a, b]));
  assert.deepEqual(await assigned(), before);

  records(a, b, c);
  await eventually('the new address', () => eachReaches(a, b, c).then(() => true), options);
  for (const [i, host] of (await assigned()).entries()) assert.ok(host === before[i] || host === c);
  records(b, c);
  await eventually('the end of the old address', () => eachReaches(b, c).then(() => true), options);
  assert.equal(await fetchFrom('target'), b);
  dns.fails = true;
  await eventually('a failed lookup', () =>
    gateway.stdout().includes('DNS lookup of orders.test failed'),
  );
  await eachReaches(b, c);
  assert.equal(await fetchFrom('single'), a, 'a new connection without DNS');
  const parallel = Array.from({ length: 8 }, async () => {
    const [response] = await once(
      get({ port: gateway.port, agent: false, headers: { host: 'target' } }),
      'response',
    );
    return response.resume().statusCode;
  });
  assert.deepEqual(
    new Set(await Promise.all(parallel)),
    new Set([200]),
    'new connections without DNS',
  );
});

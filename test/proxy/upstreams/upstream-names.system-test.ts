/** Names of upstreams that cease to exist, or whose name server stops responding. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { MAIN_FILE, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { DnsServer, usingNameServer } from '../../support/stand-ins/dns-server.ts';
import type { Handler } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

/** Used by this test only. */
const NET = '127.0.57';
const HOSTS = [`${NET}.1`, `${NET}.2`, `${NET}.3`] as const;

/** Starts servers on one port, which respond with their address and close the connection. */
async function startServers(t: TestContext): Promise<number> {
  const port = await freePort();
  for (const host of HOSTS) {
    const respond: Handler = (_request, response) =>
      response.setHeader('connection', 'close').end(host);
    const server = await startUpstream(respond, host, port);
    t.after(() => server.close());
  }
  return port;
}

it('the addresses of a name that is gone get no new connections, until it returns', async (t) => {
  const [a, b, c] = HOSTS;
  const dns = await DnsServer.start(`${NET}.53`);
  t.after(() => dns.stop());
  const port = await startServers(t);
  dns.records.set('single.test', [a]);
  dns.records.set('several.test', [a, b]);
  dns.records.set('stays.test', [a]);
  dns.records.set('target.test', [a]);
  dns.records.set('_http._tcp.srv.test', [`stays.test:${port}`]);
  dns.records.set('_http._tcp.target.test', [`target.test:${port}`]);
  dns.records.set('silent.test', [a]);
  const upstreams = {
    single: { servers: [`http://single.test:${port}`] },
    several: { servers: [`http://several.test:${port}`] },
    srv: { servers: ['http://_http._tcp.srv.test'] },
    target: { servers: ['http://_http._tcp.target.test'] },
    silent: { servers: [`http://silent.test:${port}`] },
  };
  await using gateway = await startAsChildProcess({
    program: [...usingNameServer(t, `${NET}.53`), process.execPath, MAIN_FILE],
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      upstreams,
      routes: Object.keys(upstreams).map((name) => ({ match: { host: name }, upstream: name })),
    },
  });
  /** Returns the address of the server that has responded, or the status of an error. */
  const ask = async (host: string): Promise<string | number> => {
    const request = get({ port: gateway.port, agent: false, headers: { host } });
    const [response] = await once(request, 'response');
    const body = (await response.toArray()).join('');
    return response.statusCode === 200 ? body : response.statusCode;
  };
  const vanishing = ['single', 'several', 'srv', 'target'];
  const askAll = () => Promise.all(vanishing.map(ask));
  const isServed = async () => (await askAll()).every((answer) => typeof answer === 'string');
  const options = { every: 200, within: 60_000 };
  await eventually('the first lookups', isServed, options);

  for (const name of ['single.test', 'several.test', 'target.test']) dns.records.delete(name);
  // The name exists, but has no SRV records.
  dns.records.set('_http._tcp.srv.test', []);
  dns.silent.add('silent.test');
  for (let i = 0; i < 8; i++) assert.ok(await isServed(), 'a short gap in DNS fails no request');

  const isRefused = async () => (await askAll()).every((answer) => answer === 502);
  await eventually('the end of the addresses', isRefused, options);
  assert.equal(await ask('silent'), a, 'a timeout keeps the addresses');
  const warnings = () => gateway.stdout().match(/several\.test no longer exists/g) ?? [];
  await eventually('the warning', () => warnings().length > 0);

  for (const name of ['single.test', 'several.test', 'target.test']) dns.records.set(name, [c]);
  dns.records.set('_http._tcp.srv.test', [`target.test:${port}`]);
  const isBack = async () => {
    const answers = await askAll();
    for (const answer of answers) seen.add(answer);
    return answers.every((answer) => answer === c);
  };
  const seen = new Set<string | number>();
  await eventually('the new address', isBack, options);
  assert.ok(!seen.has(a) && !seen.has(b), 'the old addresses do not return with the name');
  assert.equal(warnings().length, 1);
});

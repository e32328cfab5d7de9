/** Tests how requests are distributed among servers, by weights and free connections. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { UpstreamConfig } from '../../../src/config/config.ts';
import { Upstream } from '../../../src/proxy/upstreams/upstream.ts';
import { request } from '../../support/clients/http.ts';
import { sendPadded } from '../../support/clients/http2-pool.ts';
import { parseResponse, RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly, UPSTREAM } from '../../support/instances/proxy.ts';
import { poolDeps } from '../../support/stand-ins/pool-deps.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';
import { HEADER, startNamed } from './named-servers.ts';

describe('weights', { concurrency: true }, () => {
  test('are the shares of the servers, evenly spread', async (t) => {
    const { send } = await startNamed(t, 'ab', { weights: [3, 1] });
    let order = '';
    for (let i = 0; i < 8; i++) order += await send();
    assert.ok('aabaaabaaaba'.includes(order), order);
  });

  test('take effect on a reload', async (t) => {
    const { gateway, snapshot, origins, send } = await startNamed(t, 'ab', {});
    gateway.apply(snapshot({ servers: origins, upstream: { weights: [1, 4] } }));
    let order = '';
    for (let i = 0; i < 5; i++) order += await send();
    assert.equal([...order].sort().join(''), 'abbbb');
  });
});

test('by default, a server at which a client has used its fair share is skipped', async (t) => {
  await using first = await startUpstream();
  await using second = await startUpstream();
  const options = { ...UPSTREAM, name: 'main', servers: [first.url, second.url] };
  const deps = { ...poolDeps(), random: seededRandom(1), logger: silentLogger };
  const upstream = new Upstream(options, 56, deps, undefined);
  t.after(() => {
    for (const entry of upstream.entries) entry.close();
  });
  const pickTwo = (client: string) =>
    new Set([0, 1].map(() => upstream.pick(0, undefined, undefined, client, false)));

  const [full] = pickTwo('client');
  assert.ok(full);
  const responses = Array.from({ length: 513 }, () => sendPadded(full.client, 1));
  assert.equal(pickTwo('client').has(full), false);
  assert.equal(pickTwo('other').size, 2);
  await Promise.all(responses);
});

describe('with a limit on connections', { concurrency: true }, () => {
  const CLIENT = '192.0.2.1';
  const OTHER = '192.0.2.2';

  /**
   * Starts a gateway with two servers that respond with their names. The test answers the requests
   * for `/held` itself.
   */
  async function startHolding(t: TestContext, options: ProxyOptions) {
    const held: { name: string; response: ServerResponse }[] = [];
    /** The host and the size of the body of each POST. */
    const seen: string[] = [];
    const servers = await Promise.all(
      ['a', 'b'].map((name) =>
        startUpstream(async (message, response) => {
          const { method, url, headers } = message;
          if (method === 'POST') seen.push(`${headers.host} ${(await buffer(message)).length}`);
          if (url === '/held') held.push({ name, response });
          else response.end(name);
        }),
      ),
    );
    for (const server of servers) t.after(() => server.close());
    const settings = {
      ...options,
      servers: servers.map(({ url }) => url),
      trustedProxies: ['127.0.0.1'],
    };
    const { gateway, port, snapshot } = await startProxyOnly(t, settings);
    const reload = (upstream: Partial<UpstreamConfig>): void =>
      gateway.apply(snapshot({ ...settings, upstream }));

    const open = async (client: string, path: string, fields = ''): Promise<RawClient> => {
      const raw = await RawClient.open(t, port);
      raw.send(`GET ${path} HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: ${client}\r\n${fields}\r\n`);
      return raw;
    };
    const answerer = async (raw: RawClient): Promise<string> =>
      parseResponse(await raw.until((text) => /\r\n\r\n./.test(text))).body;
    const send = async (client: string): Promise<string> => answerer(await open(client, '/'));
    const hold = async (client: string, fields = '') => {
      const raw = await open(client, '/held', fields);
      await eventually('the request', () => held.length > 0);
      const request = held.pop();
      assert.ok(request);
      return { ...request, raw };
    };
    /** Sends a request that has to wait, then ends `blocker`, and returns who answers. */
    const sendBehind = async (blocker: ServerResponse, fields = ''): Promise<string> => {
      const before = gateway.unanswered().length;
      const raw = await open(OTHER, '/', fields);
      await eventually('the waiting request', () => gateway.unanswered().length > before);
      blocker.end();
      return answerer(raw);
    };
    return { gateway, port, seen, reload, send, hold, sendBehind };
  }

  test('a full server is skipped until it has a free connection', async (t) => {
    const { gateway, send, hold } = await startHolding(t, { upstream: { maxConnections: 1 } });
    const full = await hold(CLIENT);
    for (let i = 0; i < 4; i++) assert.equal(await send(OTHER), full.name === 'a' ? 'b' : 'a');

    full.response.end();
    await eventually('the end of the request', () => gateway.inFlight === 0);
    assert.deepEqual([await send(OTHER), await send(OTHER)].sort(), ['a', 'b']);
  });

  for (const setting of ['maxConnections', 'maxConnectionsPerClient'] as const) {
    test(`a reload applies a new ${setting}`, async (t) => {
      const { reload, send, hold } = await startHolding(t, { upstream: { [setting]: 8 } });
      assert.deepEqual([await send(CLIENT), await send(CLIENT)].sort(), ['a', 'b']);

      reload({ [setting]: 1 });
      const full = await hold(CLIENT);
      for (let i = 0; i < 4; i++) assert.equal(await send(CLIENT), full.name === 'a' ? 'b' : 'a');
    });
  }

  for (const [share, upstream] of [
    ['its fair share', { maxConnections: 3 }],
    ['maxConnectionsPerClient', { maxConnections: 8, maxConnectionsPerClient: 2 }],
    ['maxConnectionsPerClient without maxConnections', { maxConnectionsPerClient: 2 }],
  ] as const) {
    test(`a server is skipped only for the client that has used ${share}`, async (t) => {
      const { send, hold } = await startHolding(t, { upstream });
      await hold(CLIENT);
      const free = await send(CLIENT);
      await hold(CLIENT);
      for (let i = 0; i < 4; i++) assert.equal(await send(CLIENT), free);
      assert.deepEqual([await send(OTHER), await send(OTHER)].sort(), ['a', 'b']);
    });
  }

  for (const setting of ['maxConnections', 'maxConnectionsPerClient'] as const) {
    for (const freed of [0, 1]) {
      test(`at ${setting}, a request takes server ${freed} if that has room first`, async (t) => {
        // Without retries, because a change of the server must not need one.
        const upstream = { [setting]: 1, retries: 0 };
        const clock = new VirtualClockForSockets();
        const { hold, sendBehind } = await startHolding(t, { upstream, clock });
        const first = [await hold(OTHER), await hold(OTHER)][freed];
        assert.ok(first);
        assert.equal(await sendBehind(first.response), first.name);
      });
    }
  }

  test('waiting POSTs reach the free server once each, with its Host', async (t) => {
    const upstream = { maxConnections: 1, preserveHost: false };
    const { gateway, port, seen, hold } = await startHolding(t, { upstream });
    const [stuck, freed] = [await hold(CLIENT), await hold(CLIENT)];
    const bodies = ['1', '22', 'x'.repeat(100_000), '4444'];
    const replies = bodies.map((body) => request({ port, method: 'POST', body }));
    await eventually('the waiting requests', () => gateway.inFlight === 6);

    freed.response.end();
    for (const reply of await Promise.all(replies)) assert.equal(reply.text(), freed.name);
    stuck.response.end();
    await eventually('the end of all requests', () => gateway.inFlight === 0);
    const host = `127.0.0.1:${freed.response.req.socket.localPort}`;
    assert.deepEqual(seen.sort(), bodies.map(({ length }) => `${host} ${length}`).sort());
  });

  test('a waiting request does not return to the server at which it has failed', async (t) => {
    const clock = new VirtualClockForSockets();
    const upstream = { maxConnections: 1, connectTimeoutMs: 2_000 };
    const { gateway, hold } = await startHolding(t, { upstream, clock });
    const [full, failing] = [await hold(CLIENT), await hold(OTHER)];
    const failures = () => gateway.upstreams()[0]?.servers.some(({ failures }) => failures > 0);
    failing.response.destroy();
    await eventually('the failure', () => failures() === true);

    clock.advance(2_000);
    assert.match(await failing.raw.until((text) => text.endsWith('}')), /upstream_overloaded/);
    full.response.end();
  });

  test('a request takes a server whose ejection has ended during its wait', async (t) => {
    const clock = new VirtualClockForSockets();
    const upstream = { maxConnections: 1, ejectAfter: 1, ejectForMs: 1_000, retries: 0 };
    const { gateway, port, hold } = await startHolding(t, {
      upstream: { ...upstream, connectTimeoutMs: 2_000 },
      clock,
    });
    const ejected = await hold(CLIENT);
    ejected.response.destroy();
    await ejected.raw.until((text) => text.includes('upstream_lost'));
    await hold(CLIENT);
    const reply = request({ port });
    await eventually('the waiting request', () => gateway.inFlight === 2);

    clock.advance(2_000);
    assert.equal((await reply).text(), ejected.name);
  });

  test('a request with a sticky key waits for its full server', async (t) => {
    const upstream = { maxConnections: 1, sticky: HEADER };
    const { hold, sendBehind } = await startHolding(t, { upstream });
    const full = await hold(CLIENT, 'X-User: 1\r\n');
    assert.equal(await sendBehind(full.response, 'X-User: 1\r\n'), full.name);
  });

  test('a request with a sticky key does not move to a server that has room', async (t) => {
    const upstream = { maxConnections: 1, sticky: HEADER };
    const { gateway, port, send, hold } = await startHolding(t, { upstream });
    const full = await hold(CLIENT, 'X-User: 1\r\n');
    const reply = request({ port, headers: { 'X-User': '1' } });
    await eventually('the waiting request', () => gateway.inFlight === 2);
    assert.notEqual(await send(CLIENT), full.name);

    full.response.end();
    assert.equal((await reply).text(), full.name);
  });

  test('a request with a sticky key waits at maxConnectionsPerClient, too', async (t) => {
    const upstream = { maxConnectionsPerClient: 1, sticky: HEADER };
    const { hold, sendBehind } = await startHolding(t, { upstream });
    const full = await hold(OTHER, 'X-User: 1\r\n');
    assert.equal(await sendBehind(full.response, 'X-User: 1\r\n'), full.name);
  });

  test('a failing server with free connections gets no retries, and is ejected', async (t) => {
    let failures = 0;
    await using failing = await startUpstream(({ socket }) => {
      failures++;
      socket.destroy();
    });
    await using healthy = await startUpstream((_request, response) => void response.end());
    const { port } = await startProxyOnly(t, {
      servers: [failing.url, healthy.url],
      // With these weights, the round robin alone would send a retry to the failing server again.
      upstream: { maxConnections: 8, weights: [9, 1], ejectAfter: 3 },
      clock: manualMonotonicClock().clock,
    });

    for (let i = 0; i < 10; i++) {
      assert.equal((await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n')).status, 200);
    }
    assert.equal(failures, 3);
  });

  test('a full server is preferred to a server that may hang', async (t) => {
    const clock = new VirtualClock();
    clock.endOfIteration = (fn) => systemClock.endOfIteration(fn);
    const upstream = { maxConnections: 1 };
    const { hold, sendBehind } = await startHolding(t, { upstream, clock });
    const giveUp = async (): Promise<void> => {
      const { raw, response } = await hold(CLIENT);
      raw.socket.destroy();
      await eventually('the end of the request', () => response.destroyed);
    };
    await giveUp();
    clock.advance(31_000);
    const full = await hold(CLIENT);
    await giveUp();

    assert.equal(await sendBehind(full.response), full.name);
    const again = await hold(CLIENT);
    // Now the silent server is next.
    assert.equal(await sendBehind(again.response), full.name);
  });
});

/** Tests the connections that arrive while a limit is reached and no other connection is idle. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { ServerConfig } from '../../src/config/config.ts';
import { MAX_OVER_LIMIT } from '../../src/overload/connection-limits.ts';
import { parseResponse, RawClient, rawRequest } from '../support/clients/raw-http.ts';
import { FRAMES, get, RawHttp2Client, uint32 } from '../support/clients/raw-http2.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const HANG = 'GET /hang HTTP/1.1\r\nHost: h\r\n\r\n';
/** With this value of SETTINGS_INITIAL_WINDOW_SIZE, a client accepts no response body. */
const CLOSED_WINDOW = `\0\x04${uint32(0)}`;
const LIMIT = 2;

/** Starts a gateway, and occupies `LIMIT` connections with requests that the upstream holds. */
async function startAtLimit(t: TestContext, server: Partial<ServerConfig>) {
  const held: ServerResponse[] = [];
  const upstream = await startUpstream((request, response) => {
    if (request.url === '/hang') held.push(response);
    else response.end();
  });
  t.after(() => upstream.close());
  const running = await startProxyOnly(t, { servers: [upstream.url], server });
  for (let i = 0; i < LIMIT; i++) (await RawClient.open(t, running.port)).send(HANG);
  await eventually('the requests', () => held.length === LIMIT);
  return { ...running, held };
}

/** Opens more connections than may be over the limit, and accepts the 503 on none of them. */
async function leaveRefusalsUnread(t: TestContext, port: number): Promise<void> {
  for (let i = 0; i < MAX_OVER_LIMIT + 10; i++) {
    const client = await RawHttp2Client.connect(t, port, CLOSED_WINDOW);
    client.send(get(1));
    assert.equal(await client.status(1), 503);
  }
}

for (const limit of ['maxConnections', 'maxConnectionsPerClient'] as const) {
  describe(`connections above ${limit}`, () => {
    const server = { [limit]: LIMIT };

    test('are bounded if they never accept their 503', async (t) => {
      const { port, gateway } = await startAtLimit(t, server);
      await leaveRefusalsUnread(t, port);
      await eventually('connections to close', () => gateway.connections <= LIMIT + MAX_OVER_LIMIT);

      const honest = await RawHttp2Client.connect(t, port);
      honest.send(get(1));
      assert.match(String((await honest.frame(FRAMES.data, 1)).payload), /too_many_connections/);
    });

    test('make no room for the next connection', async (t) => {
      const { port, gateway } = await startAtLimit(t, server);
      await RawClient.open(t, port);
      await eventually('the silent connection', () => gateway.connections === LIMIT + 1);
      assert.equal((await rawRequest(t, port, GET)).status, 503);
    });

    test('all get their 503 if they arrive in a burst', async (t) => {
      const { port } = await startAtLimit(t, server);
      const burst = await Promise.all(Array.from({ length: 20 }, () => RawClient.open(t, port)));
      for (const client of burst) client.send(GET);
      for (const client of burst) assert.equal(parseResponse(await client.closed()).status, 503);
    });

    test('do not take the place of a connection that has ended', async (t) => {
      const { port, gateway, held } = await startAtLimit(t, server);
      await leaveRefusalsUnread(t, port);
      const inFlight = gateway.inFlight;
      held[0]?.end();
      await eventually('the end of a request', () => gateway.inFlight < inFlight);
      assert.equal((await rawRequest(t, port, GET)).status, 200);
    });
  });
}

test('the unread refusals of one client leave room for others', {
  skip: withoutSecondLoopback,
}, async (t) => {
  const { port } = await startAtLimit(t, { maxConnections: 8, maxConnectionsPerClient: LIMIT });
  await leaveRefusalsUnread(t, port);
  const visitor = await RawClient.open(t, port, '127.0.0.2');
  visitor.send(GET);
  await visitor.until((text) => text.includes('200 OK'));
});

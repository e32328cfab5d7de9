/** A bug in the code that reads requests ends one connection, not the process. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import { OpenConnection } from '../../src/overload/connection-limits.ts';
import { RawClient, rawRequest } from '../support/clients/raw-http.ts';
import { get, RawHttp2Client } from '../support/clients/raw-http2.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

/** Opens a connection and sends one request, for each version of HTTP. */
const CLIENTS = {
  async 'HTTP/1.1'(t: TestContext, port: number): Promise<RawClient> {
    const client = await RawClient.open(t, port);
    client.send(GET);
    return client;
  },
  async 'HTTP/2'(t: TestContext, port: number): Promise<RawClient> {
    const client = await RawHttp2Client.connect(t, port);
    client.send(get(1));
    return client;
  },
};

function brokenStep(): never {
  throw new TypeError('an injected bug');
}

for (const [version, sendRequest] of Object.entries(CLIENTS)) {
  test(`a bug while reading ${version} closes the connection and logs the stack`, async (t) => {
    const logged: Record<string, unknown>[] = [];
    const logger = { ...silentLogger, error: (fields: object) => void logged.push({ ...fields }) };
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url], logger });
    // Both versions call this method when they have read the header of a request.
    t.mock.method(OpenConnection.prototype, 'begin', brokenStep, { times: 1 });

    const client = await sendRequest(t, port);
    await client.closed();

    assert.deepEqual(
      logged.map(({ where, type, reason }) => ({ where, type, reason })),
      [{ where: 'client connection', type: 'TypeError', reason: 'an injected bug' }],
    );
    assert.match(String(logged[0]?.stack), /brokenStep .*bugs-while-reading\.test\.ts:\d+/);
    assert.equal((await rawRequest(t, port, GET)).status, 200);
  });
}

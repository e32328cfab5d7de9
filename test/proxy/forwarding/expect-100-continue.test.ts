/** A client gets 100 Continue only after the limiter has allowed its request. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

describe('edge cases of HTTP', () => {
  test('100 Continue is not sent before the limiter has decided', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits: limitSet(() => DENIED),
    });
    const client = await RawClient.open(t, port);
    client.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n');
    const text = await client.closed();
    assert.equal(parseResponse(text).status, 429);
    assert.ok(!text.includes('100 Continue'));
  });

  test('100 Continue is sent once the request is allowed; Expect is not forwarded', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    for (const framing of [
      'Content-Length: 5',
      'Content-Length: 20000',
      'Transfer-Encoding: chunked',
    ]) {
      const client = await RawClient.open(t, port);
      client.send(`POST / HTTP/1.1\r\nHost: h\r\n${framing}\r\nExpect: 100-continue\r\n\r\n`);
      await client.until((text) => text === 'HTTP/1.1 100 Continue\r\n\r\n');
      client.send(
        framing.includes('chunked')
          ? '5\r\nhello\r\n0\r\n\r\n'
          : 'x'.repeat(Number(framing.split(' ')[1])),
      );
      const text = await client.until((all) => all.endsWith('"}'), 'the echo');
      const echoed = JSON.parse(parseResponse(text.slice(25)).body) as Echoed;
      assert.ok(echoed.body.length >= 5);
      assert.deepEqual(values(echoed.rawHeaders, 'expect'), []);
      client.socket.destroy();
    }
  });

  test('an empty Expect is ignored', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const request = 'POST / HTTP/1.1\r\nHost: h\r\nExpect: \r\nContent-Length: 2\r\n\r\nhi';
    const response = await rawRequest(t, port, request);
    assert.equal(response.status, 200);
    assert.deepEqual(values((JSON.parse(response.body) as Echoed).rawHeaders, 'expect'), []);
  });

  test('another expectation is rejected with 417', async (t) => {
    const { port } = await startProxyOnly(t, {});
    const response = await rawRequest(t, port, 'GET / HTTP/1.1\r\nHost: h\r\nExpect: tea\r\n\r\n');
    assert.equal(response.status, 417);
  });
});

/** What `Max-Forwards` does to OPTIONS, TRACE and other methods. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

describe('edge cases of HTTP', () => {
  test('Max-Forwards is decremented, and at zero Sluice responds itself', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const passed = await rawRequest(
      t,
      port,
      'OPTIONS /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: 3\r\n\r\n',
    );
    assert.deepEqual(values((JSON.parse(passed.body) as Echoed).rawHeaders, 'max-forwards'), ['2']);
    const stopped = await rawRequest(
      t,
      port,
      'OPTIONS /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n',
    );
    assert.equal(stopped.status, 204);
  });

  test('TRACE is refused if Max-Forwards is zero, and forwarded otherwise', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const trace = (hops: number) =>
      rawRequest(t, port, `TRACE /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: ${hops}\r\n\r\n`);

    assert.equal((await trace(0)).status, 501);
    assert.equal(upstream.sockets.size, 0);

    const { rawHeaders } = JSON.parse((await trace(1)).body) as Echoed;
    assert.deepEqual(values(rawHeaders, 'max-forwards'), ['0']);
  });

  test('GET is forwarded even if Max-Forwards is zero', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const response = await rawRequest(
      t,
      port,
      'GET /a HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n',
    );
    assert.equal(response.status, 200);
    const { rawHeaders } = JSON.parse(response.body) as Echoed;
    assert.deepEqual(values(rawHeaders, 'max-forwards'), ['0']);
  });
});

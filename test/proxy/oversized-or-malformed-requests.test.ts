/** Headers and bodies that are too large get 431 and 413, and a malformed chunk gets 400. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient, rawRequest, values } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

describe('limits of requests and connections', { concurrency: true }, () => {
  test('rejects header fields that are too large or too many with 431', async (t) => {
    const { port, events } = await startProxyOnly(t, {
      server: { maxHeaderBytes: 4_096, maxHeaderCount: 20 },
    });
    const large = await rawRequest(
      t,
      port,
      `GET / HTTP/1.1\r\nHost: h\r\nX: ${'x'.repeat(5_000)}\r\n\r\n`,
    );
    assert.equal(large.status, 431);
    const many = await rawRequest(
      t,
      port,
      `GET / HTTP/1.1\r\nHost: h\r\n${'X: 1\r\n'.repeat(20)}\r\n`,
    );
    assert.equal(many.status, 431);
    assert.deepEqual(values(many.fields, 'content-type'), ['application/problem+json']);
    await eventually('two events', () => events.length === 2);
  });

  test('rejects a declared body over the limit with 413, before the limiter runs', async (t) => {
    const { port } = await startProxyOnly(t, { server: { maxBodyBytes: 1_000 } });
    const response = await rawRequest(
      t,
      port,
      'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1001\r\n\r\n',
    );
    assert.equal(response.status, 413);
  });

  test('rejects a chunked body over the limit with 413, and aborts the upstream', async (t) => {
    let ended = false;
    let closed = false;
    let received = 0;
    await using upstream = await startUpstream((req) => {
      req.on('data', (chunk: Buffer) => {
        received += chunk.length;
      });
      req.on('end', () => {
        ended = true;
      });
      req.on('close', () => {
        closed = true;
      });
      req.on('error', () => {});
    });
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxBodyBytes: 1_000 },
    });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
    raw.send(`1f4\r\n${'x'.repeat(500)}\r\n`);
    await eventually('the first piece', () => received === 500);
    raw.send(`1f5\r\n${'x'.repeat(501)}\r\n`);
    const response = parseResponse(await raw.until((text) => text.endsWith('}')));
    assert.equal(response.status, 413);
    assert.equal((await event(0)).error, 'body_too_large');
    await eventually('the upstream request to close', () => closed);
    assert.equal(ended, false);
  });

  test('responds with 400 to a malformed chunk, and ignores all further data', async (t) => {
    let received = 0;
    await using upstream = await startUpstream((req) => {
      req.on('error', () => {});
      req.on('data', (chunk: Buffer) => {
        received += chunk.length;
      });
    });
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n');
    await eventually('the first piece', () => received === 5);
    raw.send('zz\r\nGET / HTTP/1.1\r\nHost: h\r\n\r\n');
    const text = await raw.closed();
    assert.equal(parseResponse(text).status, 400);
    assert.equal(text.split('HTTP/1.1 ').length, 2);
    assert.equal((await event(0)).error, 'malformed_request');
  });
});

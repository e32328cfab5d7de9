/** Tests how forwarding works with a meter, which charges for responses and may change bodies. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { BodyPieces } from '../../../src/http/body-pieces.ts';
import type { Meter, RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { limitSet } from '../../support/stand-ins/limit-set.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

/** A decision whose meter changes the response to upper case, and the events that it got. */
function metered(bodies: (string | undefined)[] = [undefined]): {
  decision: RequestDecision;
  events: string[];
} {
  const events: string[] = [];
  const left = [...bodies];
  const meter: Meter = {
    get body() {
      return left[0] === undefined ? undefined : new BodyPieces([Buffer.from(left[0])]);
    },
    awaitsUsage: false,
    awaitsMoney: false,
    isLlmCall: false,
    rejected() {
      left.shift();
      return left.length > 0;
    },
    begin(status) {
      events.push(`begin ${status}`);
    },
    data: (chunk) => Buffer.from(chunk.toString().replace('dropped', '').toUpperCase()),
    end() {
      events.push('end');
      return Buffer.from('!');
    },
  };
  const settle = (wasSent?: boolean): void => void events.push(`settle ${wasSent}`);
  return { decision: { ...UNLIMITED, charges: { meter, settle } }, events };
}

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

test('a meter follows the response and changes it', async (t) => {
  await using upstream = await startUpstream((_req, res) => {
    res.write('one');
    setImmediate(() => res.write('dropped'));
    systemClock.after(5, () => res.end('two'));
  });
  const { decision, events } = metered();
  const { port, event } = await startProxyOnly(t, {
    servers: [upstream.url],
    limits: limitSet(() => decision),
  });
  const { body } = await rawRequest(t, port, GET);
  assert.equal(body, 'ONETWO!');
  assert.equal((await event(0)).bytesOut, 7);
  assert.deepEqual(events, ['begin 200', 'end', 'settle false']);
});

test('settling knows whether the server may still process the request', async (t) => {
  await using silent = await startRawUpstream(() => {});
  await using closing = await startRawUpstream(
    (socket) => void socket.on('data', () => socket.destroy()),
  );
  await using partial = await startRawUpstream(
    respondWith('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc'),
  );
  const cases = [
    [silent.url, ['settle true']],
    [closing.url, ['begin 502', 'settle false']],
    ['http://127.0.0.1:9', ['settle false']],
    [partial.url, ['begin 200', 'settle false']],
  ] as const;
  for (const [origin, expected] of cases) {
    const { decision, events } = metered();
    const gateway = await startProxyOnly(t, {
      servers: [origin],
      limits: limitSet(() => decision),
    });
    const client = await RawClient.open(t, gateway.port);
    client.send(GET);
    if (origin === silent.url) await eventually('the request', () => silent.sockets.size > 0);
    else await eventually('a response', () => client.text !== '');
    client.socket.destroy();
    await eventually('the end', () => events.at(-1)?.startsWith('settle') === true);
    assert.deepEqual(events, expected);
  }
});

test('a server that rejects a changed body gets the next one', async (t) => {
  const bodies: string[] = [];
  await using upstream = await startUpstream((req, res) => {
    let body = '';
    req.on('data', (chunk) => {
      body += chunk;
    });
    req.on('end', () => {
      bodies.push(body);
      if (body === '{"original":1}') return res.setHeader('ETag', '"1"').end('ok');
      return res.writeHead(bodies.length === 1 ? 400 : 422).end('x'.repeat(100_000));
    });
  });
  const { decision, events } = metered(['{"a":1}', '{"a":1,"b":2}', undefined]);
  const limits = {
    ...limitSet(() => decision),
    body: { isRequired: false, paths: ['original'], keyAndConditionPaths: [] },
  };
  const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
  const json = 'Content-Type: application/json\r\nContent-Length: 14\r\n\r\n{"original":1}';
  const { status, body } = await rawRequest(t, port, `POST / HTTP/1.1\r\nHost: h\r\n${json}`);
  assert.deepEqual([status, body], [200, 'OK!']);
  assert.deepEqual(bodies, ['{"a":1}', '{"a":1,"b":2}', '{"original":1}']);
  assert.deepEqual(events, ['begin 200', 'end', 'settle false']);
});

test('a changed body has no digests or compression, unlike the next request', async (t) => {
  await using upstream = await startUpstream(echo);
  const limits = {
    ...limitSet(() => metered(['{"changed":true}']).decision),
    body: { isRequired: false, paths: ['original'], keyAndConditionPaths: [] },
  };
  const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
  const request = [
    'POST / HTTP/1.1',
    'Host: h',
    'Accept-Encoding: gzip',
    'Content-Digest: sha-256=:a:',
    'Content-Type: application/json',
    'Content-Length: 41',
    '',
    '{"original":"longer than the changed one"}'.slice(0, 41),
  ].join('\r\n');
  for (let i = 0; i < 2; i++) {
    const { body } = await rawRequest(t, port, request);
    const { BODY, RAWHEADERS } = JSON.parse(body.slice(0, -1));
    assert.equal(BODY, '{"CHANGED":TRUE}');
    assert.deepEqual(values(RAWHEADERS, 'content-length'), ['16']);
    assert.deepEqual(values(RAWHEADERS, 'accept-encoding'), ['IDENTITY']);
    assert.deepEqual(values(RAWHEADERS, 'content-digest'), []);
  }
});

test('a body that a server rejects is sent again over HTTP/2, too', async (t) => {
  const bodies: string[] = [];
  const server = createServer(async (req, res) => {
    bodies.push(await text(req));
    res.writeHead(bodies.length % 2 === 1 ? 400 : 200).end('x'.repeat(100_000));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => server.close());
  const limits = limitSet(() => metered(['changed', undefined]).decision);
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { port } = await startProxyOnly(t, {
    servers: [origin],
    upstream: { http2: true },
    limits,
  });
  for (let i = 0; i < 2; i++) {
    const { status, body } = await rawRequest(
      t,
      port,
      'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 8\r\n\r\noriginal',
    );
    assert.deepEqual([status, body.length], [200, 100_001]);
  }
  assert.deepEqual(bodies, ['changed', 'original', 'changed', 'original']);
});

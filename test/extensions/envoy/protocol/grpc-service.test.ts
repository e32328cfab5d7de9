import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { ServiceError } from '@grpc/grpc-js';
import { Client, credentials, Metadata, status } from '@grpc/grpc-js';
import { hostsOf, validityOf } from '../../../../src/config/certificates/pem-files.ts';
import type { ListenerTls } from '../../../../src/config/config.ts';
import { defaultsOf } from '../../../../src/config/reading/config-reader.ts';
import { listenerTlsSettings } from '../../../../src/config/schema/tls.ts';
import type {
  HttpEndpoint,
  UnaryMethod,
} from '../../../../src/extensions/envoy/protocol/grpc-service.ts';
import { GrpcError, grpcService } from '../../../../src/extensions/envoy/protocol/grpc-service.ts';
import { deadlineIn, EchoClient } from '../../../support/clients/grpc.ts';
import { request } from '../../../support/clients/http.ts';
import { RawClient } from '../../../support/clients/raw-http.ts';
import {
  END_STREAM,
  FRAMES,
  frame,
  get,
  headers,
  POST,
  RawHttp2Client,
  uint32,
} from '../../../support/clients/raw-http2.ts';
import type { KeyPair } from '../../../support/inputs/certificates.ts';
import { createCertificates } from '../../../support/inputs/certificates.ts';
import { startProxyOnly } from '../../../support/instances/proxy.ts';
import { withoutLinux } from '../../../support/machine/machine.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../../support/time/manual-monotonic-clock.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';

const PATH = '/test.Echo/Unary';

interface Setup {
  readonly method?: UnaryMethod;
  readonly endpoints?: Readonly<Record<string, HttpEndpoint>>;
  readonly tls?: () => ListenerTls | undefined;
}

async function start(t: TestContext, { method, endpoints = {}, tls }: Setup): Promise<number> {
  const { gateway } = await startProxyOnly(t, {});
  const methods = new Map([
    [PATH, method ?? ((message) => message.toString('latin1').toUpperCase())],
  ]);
  const service = grpcService(methods, new Map(Object.entries(endpoints)));
  return (await gateway.serveAt({ host: '127.0.0.1', port: 0 }, service, 'listen', { tls })).port;
}

function echo(t: TestContext, port: number): EchoClient {
  const client = new EchoClient(port);
  t.after(() => client.close());
  return client;
}

/** A call with a message in several DATA frames. */
function call(stream: number, parts: readonly string[], path = PATH): string {
  const head = headers(stream, [...POST.slice(0, 4), ':path', path, ':authority', 'h'], 0);
  const data = parts.map((part, i) =>
    frame(FRAMES.data, i === parts.length - 1 ? END_STREAM : 0, stream, part),
  );
  return head + data.join('');
}

function message(text: string): string {
  return `\0${uint32(text.length)}${text}`;
}

describe('a gRPC service', { concurrency: true }, () => {
  test('answers many calls at a time, also with large messages', async (t) => {
    const client = echo(
      t,
      await start(t, { method: async (bytes) => bytes.toString('latin1').toUpperCase() }),
    );
    const texts = ['', 'x'.repeat(900_000), ...Array.from({ length: 150 }, (_, i) => `call ${i}`)];
    const replies = await Promise.all(texts.map((text) => client.unary(text)));
    assert.ok(replies.every((reply, i) => reply === texts[i]?.toUpperCase()));
  });

  test('accepts more calls than it announces, as new connections of Envoy send', async (t) => {
    const { promise, resolve } = Promise.withResolvers<string>();
    let calls = 0;
    const method: UnaryMethod = () => {
      if (++calls === 1_000) resolve('done');
      return promise;
    };
    const client = await RawHttp2Client.connect(t, await start(t, { method }));
    client.send(Array.from({ length: 1_000 }, (_, i) => call(1 + 2 * i, [message('')])).join(''));
    assert.equal((await client.frame(FRAMES.data, 1)).payload.toString(), message('done'));
  });

  test('reports errors with their status', async (t) => {
    const errors: Record<string, Error> = {
      unknown: new GrpcError(status.UNKNOWN, '100 % é'),
      malformed: new GrpcError(status.INTERNAL, 'malformed protobuf message'),
    };
    const method: UnaryMethod = (text) => {
      throw errors[text.toString()] ?? new Error();
    };
    const client = echo(t, await start(t, { method }));
    await assert.rejects(client.unary('unknown'), { code: status.UNKNOWN, details: '100 % é' });
    await assert.rejects(client.unary('malformed'), {
      code: status.INTERNAL,
      details: 'malformed protobuf message',
    });
  });

  test('knows how long the client waits', async (t) => {
    const client = echo(t, await start(t, { method: (_, timeoutMs) => String(timeoutMs) }));
    const deadline = deadlineIn(PATIENCE_MS);
    const timeoutMs = Number(await client.unary('', new Metadata(), { deadline }));
    const leftMs = deadline - deadlineIn(0);
    assert.ok(timeoutMs >= leftMs && timeoutMs <= PATIENCE_MS, `${timeoutMs} ms`);
    assert.equal(await client.unary(''), 'undefined');
  });

  test('rejects unknown methods and messages that are too large', async (t) => {
    const port = await start(t, {});
    const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure());
    t.after(() => client.close());
    const failure = (path: string, size: number): Promise<ServiceError | null> =>
      new Promise((resolve) => {
        const bytes = Buffer.alloc(size);
        client.makeUnaryRequest(path, () => bytes, String, 0, resolve);
      });
    assert.equal((await failure('/test.Echo/Other', 1))?.code, status.UNIMPLEMENTED);
    assert.match((await failure(PATH, 5_000_000))?.details ?? '', /413/);
    assert.equal(await failure(PATH, 1), null);
  });

  test('accepts messages in any number of parts', async (t) => {
    const client = await RawHttp2Client.connect(t, await start(t, {}));
    const whole = message('hello');
    client.send(call(1, [...whole]) + call(3, ['', whole, '']));
    for (const stream of [1, 3]) {
      assert.equal((await client.frame(FRAMES.data, stream)).payload.toString(), message('HELLO'));
    }
  });

  test('answers HTTP/1.1 and HTTP/2 requests to its other paths', async (t) => {
    const endpoint: HttpEndpoint = async (method, body) => ({
      status: 201,
      contentType: 'a/b',
      body: `${method} ${body} é`,
    });
    const port = await start(t, { endpoints: { '/json': endpoint } });
    const reply = await request({ port, method: 'POST', path: '/json?a', body: 'hello' });
    assert.deepEqual([reply.status, reply.body.toString()], [201, 'POST hello é']);
    assert.equal((await request({ port, path: '/other' })).status, 404);
    const client = await RawHttp2Client.connect(t, port);
    client.send(call(1, ['hello'], '/json'));
    assert.equal((await client.frame(FRAMES.data, 1)).payload.toString(), 'POST hello é');
  });

  test('answers requests that are malformed', async (t) => {
    const client = await RawClient.open(t, await start(t, {}));
    client.send('POST /json HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n');
    assert.match(await client.closed(), /^HTTP\/1.1 400 /);
  });

  test('keeps a connection whose client gives up thousands of calls', async (t) => {
    let calls = 0;
    const method: UnaryMethod = () => {
      calls++;
      return new Promise(() => {});
    };
    const client = await RawHttp2Client.connect(t, await start(t, { method }));
    for (let i = 0; i < 5_000; i++) {
      const stream = 1 + 2 * i;
      client.send(call(stream, [message('')]) + frame(FRAMES.reset, 0, stream, uint32(8)));
    }
    await eventually(
      () => `5,000 calls; got ${calls}`,
      () => calls === 5_000,
    );
    assert.equal(client.ended, false);
  });

  test('keeps idle connections, unlike the proxy', async (t) => {
    const { clock, skip } = manualMonotonicClock();
    const { gateway, port } = await startProxyOnly(t, {
      clock,
      routes: [],
      server: { keepAliveTimeoutMs: 100 },
    });
    const service = grpcService(new Map([[PATH, String]]), new Map());
    const { port: servicePort } = await gateway.serveAt(
      { host: '127.0.0.1', port: 0 },
      service,
      'listen',
    );
    const client = await RawHttp2Client.connect(t, servicePort);
    client.send(call(1, [message('a')]));
    await client.frame(FRAMES.data, 1);
    const proxyClient = await RawHttp2Client.connect(t, port);
    proxyClient.send(get(1));
    await proxyClient.status(1);
    skip(600_000);
    await proxyClient.closed();
    client.send(call(3, [message('b')]));
    assert.equal((await client.frame(FRAMES.data, 3)).payload.toString(), message('b'));
  });

  test('sends keepalive probes, so that load balancers keep idle connections', {
    skip: withoutLinux,
  }, async (t) => {
    const port = await start(t, {});
    const client = await RawHttp2Client.connect(t, port);
    client.send(call(1, [message('a')]));
    await client.frame(FRAMES.data, 1);
    // Established connections of the service, by their timer: 2 is that of keepalive.
    const row = new RegExp(`:${port.toString(16).toUpperCase().padStart(4, '0')} \\S+ 01 \\S+ 02:`);
    await eventually('keepalive', () => row.test(readFileSync('/proc/net/tcp', 'utf8')));
  });
});

describe('TLS for a service', () => {
  test('uses the current certificate, and requires that of the client', async (t) => {
    const files = await createCertificates();
    t.after(() => files.remove());
    const ca = readFileSync(files.ca);
    const read = ({ cert, key }: KeyPair) => ({
      cert: readFileSync(cert, 'utf8'),
      key: readFileSync(key, 'utf8'),
    });
    const withCertificate = (pair: KeyPair): ListenerTls => {
      const { cert, key } = read(pair);
      const certificate = { cert, key, hosts: hostsOf(cert), validity: validityOf(cert) };
      const own = { certificates: [certificate], clientCa: ca.toString() };
      return { ...defaultsOf(listenerTlsSettings.settings), ...own, clientAuth: 'required' };
    };
    let tls = withCertificate(await files.issue('old', 'DNS:old.test'));
    const port = await start(t, { tls: () => tls });
    const { cert, key } = read(files);
    const call = (host: string, hasCertificate = true): Promise<string | undefined> => {
      const pair = hasCertificate ? [Buffer.from(key), Buffer.from(cert)] : [];
      const client = new Client(`127.0.0.1:${port}`, credentials.createSsl(ca, ...pair), {
        'grpc.ssl_target_name_override': host,
        'grpc.use_local_subchannel_pool': 1,
      });
      return new Promise((resolve) => {
        client.makeUnaryRequest(
          PATH,
          (text: string) => Buffer.from(text),
          String,
          'a',
          (error, reply) => {
            client.close();
            resolve(error === null ? reply : status[error.code]);
          },
        );
      });
    };
    assert.equal(await call('old.test'), 'A');
    tls = withCertificate(await files.issue('new', 'DNS:new.test'));
    assert.equal(await call('new.test'), 'A');
    assert.equal(await call('new.test', false), 'PERMISSION_DENIED');
  });
});

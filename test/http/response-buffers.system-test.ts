import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Agent, request } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer as createNetServer } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { systemClock } from '../../src/base/clock.ts';
import { HeldWrites } from '../../src/http/held-writes.ts';
import { ClientRequest, RequestHead } from '../../src/http/http-message.ts';
import { Http1Response } from '../../src/http/http1/http1-response.ts';
import { SHARED_READ_BUFFER } from '../../src/http/read-buffer.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const MIB = 1_048_576;
/** More than the socket buffers of the operating system. */
const BODY = 6 * MIB;
const CLIENTS = 6;
/**
 * All bodies are different parts of it, so that bytes of another response or position are detected.
 */
const NOISE = Buffer.from(
  Uint32Array.from({ length: 2 * MIB }, (_, i) => Math.imul(i, 2_654_435_761)).buffer,
);
const bodyFrom = (start: number): Buffer => NOISE.subarray(start, start + BODY);

/** Number of bytes that the upstreams have sent. */
let sent = 0;

/** Responds to `/FRAMING/START` with that part of the noise, in pieces of uneven size. */
function respond(req: IncomingMessage, res: ServerResponse): void {
  const [, framing, start] = (req.url ?? '').split('/');
  const body = bodyFrom(Number(start));
  if (framing === 'length') res.setHeader('content-length', body.length);
  let at = 0;
  const more = (): void => {
    while (at < body.length) {
      const from = at;
      at += 1 + ((from * 31) % 150_000);
      sent += at - from;
      if (!res.write(body.subarray(from, at))) {
        res.once('drain', more);
        return;
      }
    }
    res.end();
  };
  more();
}

/**
 * Reads a response with pauses. The first pause ends with `started`.
 * @returns length of the body
 */
function readSlowly(
  port: number,
  agent: Agent,
  path: string,
  expected: Buffer,
  started: Promise<void>,
): Promise<number> {
  return new Promise((resolve, reject) => {
    const req = request({ port, host: '127.0.0.1', path, agent }, (res) => {
      let at = 0;
      res.pause();
      res.on('data', (chunk: Buffer) => {
        if (!chunk.equals(expected.subarray(at, at + chunk.length))) {
          req.destroy(new Error(`${path}: wrong bytes after ${at}`));
          return;
        }
        at += chunk.length;
        res.pause();
        setImmediate(() => res.resume());
      });
      res.on('end', () => resolve(at));
      res.on('error', reject);
      void started.then(() => res.resume());
    });
    req.on('error', reject);
    req.end();
  });
}

/**
 * Clients start to read when the socket buffers are full, so that the gateway has to buffer data.
 */
async function readByMany(t: TestContext, origin: string): Promise<void> {
  const { port } = await startProxyOnly(t, { servers: [origin] });
  const { promise: started, resolve: start } = Promise.withResolvers<void>();
  const read = async (client: number): Promise<void> => {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    t.after(() => agent.destroy());
    // The second response may use an upstream connection whose last response is still being written
    // to another client.
    for (const framing of client % 2 === 0 ? ['length', 'chunks'] : ['chunks', 'length']) {
      const from = client * 200_003;
      assert.equal(
        await readSlowly(port, agent, `/${framing}/${from}`, bodyFrom(from), started),
        BODY,
      );
    }
  };
  const all = Promise.all(Array.from({ length: CLIENTS }, (_, client) => read(client)));
  let last = -1;
  await eventually(
    'backpressure to reach the upstream',
    () => {
      const isPaused = sent > 0 && sent === last;
      last = sent;
      return isPaused;
    },
    { every: 50 },
  );
  start();
  await all;
}

describe('response bodies reach slow clients unchanged', () => {
  test('over HTTP', async (t) => {
    await using upstream = await startUpstream(respond);
    await readByMany(t, upstream.url);
  });

  test('over TLS to the upstream', async (t) => {
    const certificates = await createCertificates();
    const trusted = getCACertificates('default');
    setDefaultCACertificates([...trusted, readFileSync(certificates.ca, 'utf8')]);
    const identity = { key: readFileSync(certificates.key), cert: readFileSync(certificates.cert) };
    const server = createServer(identity, respond);
    t.after(() => {
      server.close();
      server.closeAllConnections();
      setDefaultCACertificates(trusted);
      certificates.remove();
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    await readByMany(t, `https://127.0.0.1:${(server.address() as AddressInfo).port}`);
  });
});

test('data in the shared read buffer is copied if the client reads it later', async (t) => {
  const server = createNetServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [socket] = (await once(server, 'connection')) as [Socket];
  const request = new ClientRequest(
    { isDelayed: false, wake: () => {} },
    'GET',
    '/',
    '1.0',
    new RequestHead([]),
    'none',
  );
  const context = {
    keepAliveFields: '',
    memory: { added: () => {} },
    heldWrites: new HeldWrites(systemClock),
    httpDate: () => '',
  };
  const owner = {
    endsAfter: () => false,
    responseEnded: () => socket.end(),
    cutOff: () => socket.destroy(),
  };
  const response = new Http1Response(socket, request, context, false, owner);
  response.begin({
    status: 200,
    fields: [],
    contentLength: undefined,
    hasDate: true,
    trailer: undefined,
  });
  const chunk = SHARED_READ_BUFFER.subarray(0, 10_000).fill('a');
  while (response.unflushed === 0) {
    response.data(chunk);
    response.flush();
  }
  // Another connection uses the shared buffer.
  chunk.fill('b');
  response.end([]);
  const text = Buffer.concat(await client.toArray()).toString('latin1');
  assert.match(text.slice(text.indexOf('\r\n\r\n') + 4), /^a+$/);
});

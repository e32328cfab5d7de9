/** An edited body is sent in pieces. Each kind of upstream gets exactly its bytes, in each attempt. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer as createHttp1Server } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo, Server, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { request } from '../../../support/clients/http.ts';
import { createCertificates } from '../../../support/inputs/certificates.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { freePort } from '../../../support/machine/free-port.ts';

const USAGE_OPTIONS = '"stream_options":{"include_usage":true}';
/** The sizes at which a body is sent as a string, in one write, and in many writes. */
const SIZES = [100, 50_000, 12_000_000];

/** What the upstream does with a request. `early` is a 400 before the body has been read. */
type Reaction = 200 | 400 | 'early';
type Protocol = 'HTTP/1.1' | 'TLS' | 'HTTP/2';

async function createServer(t: TestContext, protocol: Protocol): Promise<[Server, object]> {
  if (protocol === 'HTTP/1.1') return [createHttp1Server(), {}];
  if (protocol === 'HTTP/2') return [createHttp2Server(), { http2: true }];

  const files = await createCertificates();
  t.after(() => files.remove());
  const keyPair = { cert: readFileSync(files.cert), key: readFileSync(files.key) };
  return [createHttpsServer(keyPair), { tls: { ca: files.ca } }];
}

/** Returns a function that sends a call, and returns the bodies that the upstream has read. */
async function start(
  t: TestContext,
  protocol: Protocol,
  otherPorts: readonly number[] = [],
): Promise<(path: string, body: string, ...reactions: Reaction[]) => Promise<string[]>> {
  let planned: Reaction[] = [];
  const received: string[] = [];
  const [server, options] = await createServer(t, protocol);
  server.on('connection', (socket: Socket) => t.after(() => socket.destroy()));
  server.on('request', async (message, response) => {
    const reaction = planned.shift() ?? 200;
    if (reaction !== 'early') received.push((await buffer(message)).toString());
    response.writeHead(reaction === 200 ? 200 : 400).end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());

  const ports = [...otherPorts, (server.address() as AddressInfo).port];
  const scheme = protocol === 'TLS' ? 'https' : 'http';
  const tokens = { key: 'ip', rate: '1000000000/1m', cost: { 'llm-tokens': { maxOutput: 9 } } };
  const app = await startInProcess({
    log: { level: 'error', access: 'off' },
    upstreams: { llm: { servers: ports.map((it) => `${scheme}://127.0.0.1:${it}`), ...options } },
    routes: [
      { match: { path: '/max/*' }, upstream: 'llm', limits: ['max'] },
      { upstream: 'llm', limits: ['auto'] },
    ],
    limits: { auto: tokens, max: { ...tokens, reserve: 'max' } },
  });
  t.after(() => app[Symbol.asyncDispose]());

  return async (prefix, body, ...reactions) => {
    planned = reactions;
    const headers = { 'Content-Type': 'application/json' };
    const path = `${prefix}/chat/completions`;
    const reply = await request({ port: app.port, method: 'POST', path, headers, body });
    assert.equal(reply.status, 200, reply.text());
    return received.splice(0);
  };
}

function membersOf(bytes: number): string {
  return `"stream":true,"user":"${randomBytes(bytes / 2).toString('hex')}"`;
}

/** Unlike `deepEqual`, this prints no megabytes. */
function assertBodies(actual: readonly string[], ...expected: string[]): void {
  assert.equal(actual.length, expected.length);
  for (const [i, body] of expected.entries())
    assert(actual[i] === body, `attempt ${i + 1} with ${body.length} bytes`);
}

for (const protocol of ['HTTP/1.1', 'TLS', 'HTTP/2'] as const) {
  test(`an upstream gets an edited body and its fallbacks over ${protocol}`, async (t) => {
    const send = await start(t, protocol);
    for (const members of SIZES.map(membersOf)) {
      const sent = `{${members}}\n`;
      const asking = `{${members},${USAGE_OPTIONS}}\n`;
      assertBodies(await send('/v1', sent), asking);
      assertBodies(await send('/v1', sent, 400), asking, sent);
      assertBodies(await send('/v1', sent, 'early'), sent);

      // The last piece is then most of the original body, which the second attempt needs again.
      const withOptions = `{"stream_options":{},${members}}`;
      assertBodies(await send('/v1', withOptions), `{${USAGE_OPTIONS},${members}}`);
      assertBodies(
        await send('/max', withOptions, 400),
        `{${USAGE_OPTIONS},${members},"max_tokens":9}`,
        `{${USAGE_OPTIONS},${members},"max_completion_tokens":9}`,
      );
    }
  });

  test(`a retry at another server gets the whole edited body over ${protocol}`, async (t) => {
    const send = await start(t, protocol, [await freePort()]);
    const members = membersOf(2_000_000);
    // One of two calls begins at the server that is down.
    for (let i = 0; i < 2; i++)
      assertBodies(await send('/v1', `{${members}}`), `{${members},${USAGE_OPTIONS}}`);
  });
}

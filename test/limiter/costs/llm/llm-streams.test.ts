/** What clients and servers of LLM APIs get if a limit counts tokens. */
import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import type { Reply } from '../../../support/clients/http.ts';
import { formatRequest, HttpConnection, request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startRawUpstream } from '../../../support/stand-ins/raw-upstream.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';

const WORDS = 'data: {"choices":[{"delta":{"content":"Zoë"}}],"usage":null}\n\n'.repeat(5);
const USAGE =
  'data: {"choices":[],"usage":{"prompt_tokens":12,"completion_tokens":30,"total_tokens":42}}\n\n';
const DONE = 'data: [DONE]\n\n';
const RATE = 10_000_000;
const LIMITS = ['plain', 'strict', 'compressed', 'bounded', 'shadow'];

describe('LLM streams', { concurrency: true }, () => {
  let upstream: Upstream;
  let app: RunningApp;
  const received = new Map<string, string[]>(LIMITS.map((name) => [name, []]));

  before(async () => {
    upstream = await startUpstream(async (message, response) => {
      const [, name = ''] = message.url?.split('/') ?? [];
      const body = await text(message);
      received.get(name)?.push(body);
      const asked = JSON.parse(body);
      if (asked.status !== undefined) return void response.writeHead(asked.status).end('{}');
      const isRejected =
        name === 'strict' ? 'stream_options' in asked : name === 'bounded' && 'max_tokens' in asked;
      if (isRejected)
        return void response.writeHead(422).end('{"detail":"extra fields are not permitted"}');
      const stream = WORDS + (asked.stream_options?.include_usage ? USAGE : '') + DONE;
      const isCompressed = name === 'compressed';
      response.writeHead(200, {
        'Content-Type': 'text/event-stream',
        ...(isCompressed
          ? { 'Content-Encoding': 'gzip' }
          : { 'Content-Length': Buffer.byteLength(stream) }),
      });
      response.end(isCompressed ? gzipSync(stream) : stream);
    });
    app = await startInProcess({
      log: { level: 'error', access: 'off' },
      upstreams: { llm: { servers: [upstream.url] } },
      routes: LIMITS.map((name) => ({
        match: { path: `/${name}/*` },
        upstream: 'llm',
        limits: [name],
      })),
      limits: Object.fromEntries(
        LIMITS.map((name) => [
          name,
          {
            key: 'global',
            rate: `${RATE}/1h`,
            cost: 'llm-tokens',
            reserve: name === 'bounded' ? 'max' : 'auto',
            mode: name === 'shadow' ? 'shadow' : 'enforce',
          },
        ]),
      ),
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream.close();
  });

  const message = (name: string, fields: object): Parameters<typeof request>[0] => ({
    port: app.port,
    method: 'POST',
    path: `/${name}/v1/chat/completions`,
    headers: { 'Content-Type': 'application/json', 'Accept-Encoding': 'gzip' },
    body: JSON.stringify({ stream: true, messages: [], ...fields }),
  });
  const send = (name: string, fields: object = {}): Promise<Reply> =>
    request(message(name, fields));
  const charged = async (limit: string): Promise<number> => {
    const reply = await request({ port: app.adminPort, path: `/v1/limits/${limit}/keys/global` });
    const { counters } = reply.json() as { counters: { remaining: number }[] };
    return RATE - (counters[0]?.remaining ?? Number.NaN);
  };
  const charges = (limit: string, units: number): Promise<true> =>
    eventually(
      `${units} units of ${limit} are charged`,
      async () => (await charged(limit)) === units || undefined,
    );

  it('are charged exactly, and clients get only what they have requested', async () => {
    const reply = await send('plain');
    assert.equal(reply.text(), WORDS + DONE);
    assert(reply.complete);
    await charges('plain', 42);
    assert.equal(
      (await send('plain', { stream_options: { include_usage: true } })).text(),
      WORDS + USAGE + DONE,
    );
    await charges('plain', 84);
    // Both use the same connection to the upstream.
    await using client = await HttpConnection.open(app.port);
    for (let i = 1; i <= 2; i++) {
      client.write(formatRequest(message('plain', { seed: i })));
      assert.equal((await client.readReply('POST')).text(), WORDS + DONE);
      // Other tests use this route at the same time.
      const body = received.get('plain')?.find((each) => each.includes(`"seed":${i}`));
      assert.match(body ?? '', /"seed":\d,"stream_options":{"include_usage":true}}$/);
    }
    const chunked = {
      'Content-Type': 'application/json',
      'Transfer-Encoding': 'chunked',
      Trailer: 'X-Checksum',
    };
    const body = '11\r\n{"stream": true }\r\n0\r\nX-Checksum: 1\r\n\r\n';
    assert.equal(
      (await request({ ...message('plain', {}), headers: chunked, body })).text(),
      WORDS + DONE,
    );
    await charges('plain', 210);
  });

  it('work with servers that do not know the field for the usage', async () => {
    const long = { messages: [{ role: 'user', content: 'word '.repeat(100_000) }] };
    for (let i = 0; i < 2; i++) assert.equal((await send('strict', long)).text(), WORDS + DONE);
    const { body } = message('strict', long);
    const bodies = received.get('strict') ?? [];
    const asks = bodies.map(
      (each) => each !== body && each.endsWith('"stream_options":{"include_usage":true}}'),
    );
    assert.deepEqual(asks, [true, false, true, false]);
  });

  it('can be too long for the server', async () => {
    const tooLong = {
      stream: false,
      messages: [{ role: 'user', content: 'word '.repeat(100_000) }],
      max_tokens: 10,
    };
    for (const name of ['plain', 'bounded'])
      assert.equal((await send(name, { ...tooLong, status: 400 })).status, 400);
  });

  it('are charged if the server compresses them unasked', async () => {
    const reply = await send('compressed');
    assert.equal(reply.header('content-encoding'), 'gzip');
    assert.deepEqual(reply.body, gzipSync(WORDS + USAGE + DONE));
    await charges('compressed', 42);
  });

  it('get a maximum with `reserve: max`', async () => {
    assert.equal((await send('bounded')).text(), WORDS + DONE);
    const [first = '', second = ''] = received.get('bounded') ?? [];
    assert.equal(JSON.parse(first).max_tokens, 4_096);
    assert.equal(JSON.parse(second).max_completion_tokens, 4_096);
    await charges('bounded', 42);
  });

  it('are not changed by shadow limits', async () => {
    const { body = '' } = message('shadow', {});
    assert.equal((await send('shadow')).text(), WORDS + DONE);
    assert.deepEqual(received.get('shadow'), [body]);
    // Without usage, the units are an estimate.
    await eventually(
      'a few units are charged',
      async () => (await charged('shadow')) < 100 || undefined,
    );
  });
});

it('an LLM request with trailers reaches the server once, with its changed body', async () => {
  // The body is too large to be written together with the header, but small enough to be collected.
  const fields = { stream: true, prompt: 'x'.repeat(32_000) };
  const body = JSON.stringify(fields);
  const changedBody = JSON.stringify({ ...fields, stream_options: { include_usage: true } });
  // An HTTP server would hide the bytes that follow the announced length of the body.
  let received = '';
  await using upstream = await startRawUpstream((socket) => {
    socket.on('data', (chunk) => {
      received += chunk;
      if (received.includes(changedBody)) socket.end('HTTP/1.1 204 No Content\r\n\r\n');
    });
  });
  await using app = await startInProcess({
    upstreams: { llm: { servers: [upstream.url] } },
    routes: [{ upstream: 'llm', limits: ['tokens'] }],
    limits: { tokens: { key: 'global', rate: `${RATE}/1h`, cost: 'llm-tokens' } },
  });

  const reply = await request({
    port: app.port,
    method: 'POST',
    path: '/v1/chat/completions',
    headers: { 'Content-Type': 'application/json', 'Transfer-Encoding': 'chunked' },
    body: `${body.length.toString(16)}\r\n${body}\r\n0\r\nX-Checksum: 1\r\n\r\n`,
  });
  assert.equal(reply.status, 204);
  await eventually('the connection to the server is closed', () => upstream.sockets.size === 0);
  assert.deepEqual(received.split('\r\n\r\n').slice(1), [changedBody]);
});

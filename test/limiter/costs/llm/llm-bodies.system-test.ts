/** Neither the size nor the encoding of a body changes the price of a call. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import zlib from 'node:zlib';
import type { Reply } from '../../../support/clients/http.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';

const MIB = 1024 ** 2;
const QUOTA = 100_000_000;
const TOKENS = { key: 'header:x-api-key', rate: `${QUOTA}/1h`, cost: 'llm-tokens' };
// A token costs one unit in all limits.
const prices = [{ model: 'large', input: '$1', output: '$1' }];
const LIMITS = {
  tokens: TOKENS,
  money: { ...TOKENS, rate: '$100/1h', cost: { 'llm-price': { provider: 'none', prices } } },
  bounded: { ...TOKENS, reserve: 'max' },
  shadow: { ...TOKENS, mode: 'shadow' },
  keyed: { ...TOKENS, key: 'body:user' },
  matched: { ...TOKENS, match: { 'body:model': 'large' } },
};
const USAGE = { prompt_tokens: 1_550, completion_tokens: 250, total_tokens: 1_800 };
const CHAT = 'v1/chat/completions';
const CHUNKED = { 'Transfer-Encoding': 'chunked' };
const LAST_CHUNK = Buffer.from('\r\n0\r\n\r\n');
const GZIP = { 'Content-Encoding': 'gzip' };

/** A chat of exactly this size, with a photo. It names its model at the end. */
function chat(bytes: number, stream = true): Buffer {
  const start = '{"messages":[{"content":[{"image_url":{"url":"data:image/jpeg;base64,';
  const end = `"}}]}],"user":"ada","stream":${stream},"model":"large"}`;
  const photo = randomBytes(bytes).toString('base64');
  return Buffer.from(start + photo.slice(0, bytes - start.length - end.length) + end);
}

describe('bodies of LLM calls', () => {
  let upstream: Upstream;
  let app: RunningApp;
  let received: { body: Buffer; coding: string | undefined };
  let calls = 0;

  before(async () => {
    upstream = await startUpstream(async (message, response) => {
      const body = await buffer(message);
      received = { body, coding: message.headers['content-encoding'] };
      const asksForUsage = body.includes('"include_usage":true');
      if (asksForUsage && message.headers['x-is-old-server']) response.writeHead(400).end();
      else if (message.url?.endsWith(CHAT) && body.includes('"stream":true')) {
        const usage = `data: ${JSON.stringify({ choices: [], usage: USAGE })}\n\n`;
        response.writeHead(200, { 'Content-Type': 'text/event-stream' });
        response.end(`${asksForUsage ? usage : ''}data: [DONE]\n\n`);
      } else {
        response.writeHead(200, { 'Content-Type': 'application/json' });
        response.end(JSON.stringify(message.headers['x-is-silent'] ? {} : { usage: USAGE }));
      }
    });
    app = await startInProcess({
      log: { level: 'error', access: 'off' },
      upstreams: { llm: { servers: [upstream.url] } },
      routes: Object.keys(LIMITS).map((name) => ({
        match: { path: `/${name}/*` },
        upstream: 'llm',
        limits: [name],
      })),
      limits: LIMITS,
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream.close();
  });

  /** Sends a call with a new API key. */
  function post(path: string, body: Buffer, more = {}): Promise<Reply> {
    const headers = { 'Content-Type': 'application/json', 'X-Api-Key': `key-${++calls}`, ...more };
    const chunk = [Buffer.from(`${body.length.toString(16)}\r\n`), body, LAST_CHUNK];
    const sent = more === CHUNKED ? Buffer.concat(chunk) : body;
    return request({ port: app.port, method: 'POST', path, headers, body: sent });
  }

  /** Returns the units that a limit has charged to the last API key. */
  async function charged(limit: string): Promise<number> {
    const headers = { 'Content-Type': 'application/json', 'X-Api-Key': `key-${calls}` };
    const path = `/${limit}/${CHAT}`;
    const body = '{"model":"large","max_tokens":1}';
    const reply = await request({ port: app.port, method: 'POST', path, headers, body });
    return QUOTA - Number(/;a=(\d+)/.exec(reply.header('ratelimit') ?? '')?.[1]);
  }

  /** Returns what the upstream has received of the call. */
  async function assertRealCost(limit: string, sent: Promise<Reply>): Promise<typeof received> {
    const reply = await sent;
    const forwarded = received;
    assert.equal(reply.status, 200, reply.text());
    // The call that asks for the quota can count with its own reservation.
    const units = await charged(limit);
    assert(units >= 1_800 && units < 1_850, `${limit}: ${units}`);
    return forwarded;
  }

  function assertRefusal(reply: Reply, status: number, message: RegExp): void {
    assert.equal(reply.status, status, reply.text());
    assert.match(JSON.parse(reply.text()).error.message, message);
  }

  it('are charged their real cost up to 32 MiB', async () => {
    const body = chat(32 * MIB);
    for (const limit of ['tokens', 'money', 'bounded', 'matched']) {
      await assertRealCost(limit, post(`/${limit}/${CHAT}`, body));
    }
    const forwarded = await assertRealCost('money', post(`/money/${CHAT}`, body, CHUNKED));
    assert(forwarded.body.subarray(0, body.length - 1).equals(body.subarray(0, -1)));
  });

  it('have their model found behind a recording, but only if they name one model', async () => {
    const send = async (...models: string[]): Promise<Reply> => {
      const form = new FormData();
      form.set('file', new Blob([randomBytes(25 * MIB)], { type: 'audio/mpeg' }), 'meeting.mp3');
      for (const model of models) form.append('model', model);
      const encoded = new Response(form);
      const type = { 'Content-Type': encoded.headers.get('content-type') };
      return post('/money/v1/audio/transcriptions', Buffer.from(await encoded.arrayBuffer()), type);
    };
    await assertRealCost('money', send('large'));
    assert.equal((await send('large', 'small')).status, 400);
  });

  it('get a 413 that names the limit if their cost depends on what was not read', async () => {
    const body = chat(32 * MIB + 1);
    for (const [limit, path, more] of [
      ['tokens', CHAT, {}],
      ['tokens', CHAT, CHUNKED],
      ['tokens', 'v1/responses', {}],
      ['money', 'v1/messages', {}],
      ['money', 'unknown', {}],
      ['bounded', 'v1/messages', {}],
    ] as const) {
      const reply = await post(`/${limit}/${path}`, body, more);
      assertRefusal(reply, 413, new RegExp(`The limit ${limit} .* 32 MiB`));
    }
  });

  it('pass above 32 MiB if no enforced limit needs them', async () => {
    const body = chat(33 * MIB);
    await assertRealCost('tokens', post('/tokens/v1/messages', body));
    const forwarded = await assertRealCost('tokens', post('/tokens/v1/messages', body, CHUNKED));
    assert(forwarded.body.equals(body));
    await assertRealCost('money', post('/money/model/large/converse', body));
    for (const path of [`shadow/${CHAT}`, 'bounded/v1/files', 'money/v1/messages/count_tokens']) {
      assert.equal((await post(`/${path}`, body)).status, 200, path);
    }
  });

  it('are not estimated at more tokens than a model can read', async () => {
    await post('/tokens/v1/messages', chat(33 * MIB), { 'X-Is-Silent': '1' });
    const units = await charged('tokens');
    assert(units > 1_000_000 && units < 1_200_000, `${units}`);
  });

  it('have at most 8 MiB if a key is read from them', async () => {
    assert.equal((await post(`/keyed/${CHAT}`, chat(8 * MIB))).status, 200);
    assert.equal((await post(`/keyed/${CHAT}`, chat(8 * MIB + 1))).status, 413);
  });

  it('are read if they are compressed, and forwarded as they are', async () => {
    for (const [coding, compress] of [
      ['gzip', zlib.gzipSync],
      ['deflate', zlib.deflateSync],
      ['zstd', zlib.zstdCompressSync],
    ] as const) {
      const body = compress(chat(2 * MIB, false));
      const sent = post('/money/v1/responses', body, { 'Content-Encoding': coding });
      const forwarded = await assertRealCost('money', sent);
      assert(forwarded.coding === coding && forwarded.body.equals(body), coding);
    }
  });

  it('may expand to 4 MiB, however repetitive their prompt is', async () => {
    for (const bytes of [400_000, 4 * MIB]) {
      const text = `${'{"model":"large","input":"'.padEnd(bytes - 2, 'log line ok ')}"}`;
      for (const [coding, body] of [
        ['gzip', zlib.gzipSync(text)],
        ['zstd', zlib.zstdCompressSync(text)],
      ] as const) {
        const sent = post('/money/v1/responses', body, { 'Content-Encoding': coding });
        await assertRealCost('money', sent);
      }
    }
  });

  it('are forwarded decompressed if Sluice adds a field that the server accepts', async () => {
    const body = zlib.gzipSync(chat(100_000));
    const forwarded = await assertRealCost('tokens', post(`/tokens/${CHAT}`, body, GZIP));
    assert.equal(forwarded.coding, undefined);

    const reply = await post(`/tokens/${CHAT}`, body, { ...GZIP, 'X-Is-Old-Server': '1' });
    assert.equal(reply.status, 200);
    assert(received.coding === 'gzip' && received.body.equals(body));
  });

  it('are refused with the reason if Sluice cannot decode them', async () => {
    const text = chat(5_000).toString();
    const unreadable: [Buffer, object, number, RegExp][] = [
      [zlib.brotliCompressSync(text), { 'Content-Encoding': 'br' }, 415, /gzip, deflate or zstd/],
      [zlib.gzipSync(text), { 'Content-Encoding': 'identity, gzip' }, 415, /gzip, deflate or zstd/],
      [zlib.gzipSync(text).subarray(0, 100), GZIP, 400, /valid JSON/],
      [zlib.gzipSync(`{"a":"${'x'.repeat(4 * MIB)}"}`), GZIP, 413, /100 times/],
      [zlib.deflateRawSync(text), { 'Content-Encoding': 'deflate' }, 400, /valid JSON/],
      [Buffer.from(text, 'utf16le'), {}, 400, /UTF-8/],
      [Buffer.from(`\ufeff${text}`), {}, 400, /byte order mark/],
      [Buffer.from(text.replace('ada', '\xff'), 'latin1'), {}, 400, /UTF-8/],
    ];
    for (const [body, headers, status, message] of unreadable) {
      for (const path of [`tokens/${CHAT}`, 'money/v1/messages', 'bounded/api/chat']) {
        assertRefusal(await post(`/${path}`, body, headers), status, message);
      }
      assert.equal((await post(`/shadow/${CHAT}`, body, headers)).status, 200);
    }
  });

  it('may have any type at an unknown path, unless a compression hides their size', async () => {
    const type = { 'Content-Type': 'audio/wav' };
    await assertRealCost('tokens', post('/tokens/listen', randomBytes(1_000), type));
    const compressed = await post('/tokens/listen', zlib.gzipSync('sound'), { ...type, ...GZIP });
    assert.equal(compressed.status, 415);
  });

  it('are read as JSON with the Content-Type that curl sends by default', async () => {
    const type = { 'Content-Type': 'application/x-www-form-urlencoded' };
    await assertRealCost('money', post('/money/api/chat', chat(5_000), type));
  });
});

/** No endpoint of an LLM API is silently free: each is charged, known to be free, or refused. */
import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import type { Reply } from '../../../support/clients/http.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';

const QUOTA = 10_000;
const LIMIT = { key: 'header:x-api-key', rate: `${QUOTA}/1h`, cost: 'llm-tokens' };
const LIMITS = {
  plain: LIMIT,
  bounded: { ...LIMIT, reserve: 'max' },
  shadow: { ...LIMIT, mode: 'shadow' },
  silent: LIMIT,
  open: { ...LIMIT, allowUnmetered: ['background', 'batches', 'binary-streams', 'websockets'] },
};
const SIGNED = {
  Authorization: 'AWS4-HMAC-SHA256 Credential=a/b, SignedHeaders=host, Signature=0',
};
const UPGRADE = { Connection: 'Upgrade', Upgrade: 'websocket' };

describe('endpoints of LLM APIs', () => {
  let upstream: Upstream;
  let app: RunningApp;

  before(async () => {
    // Responds with the body that it has received, and reports the tokens in X-Tokens.
    upstream = await startUpstream(async (message, response) => {
      const total = message.headers['x-tokens'];
      const usage = total === undefined ? undefined : { total_tokens: Number(total) };
      const body = JSON.stringify({ received: await text(message), usage });
      response.writeHead(200, { 'Content-Type': 'application/json' }).end(body);
    });
    const routes = Object.keys(LIMITS).map((name) => ({
      match: { path: `/${name}/*` },
      upstream: 'llm',
      limits: [name],
    }));
    const toChat = { upstream: 'llm', limits: ['plain'], replacePrefix: '/v1/chat/completions' };
    app = await startInProcess({
      log: { level: 'error', access: 'off' },
      upstreams: { llm: { servers: [upstream.url] } },
      routes: [
        ...routes,
        { ...toChat, match: { path: '/tokenize' } },
        { ...toChat, match: { path: '/unsigned' }, requestHeaders: { remove: ['Authorization'] } },
      ],
      limits: LIMITS,
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream.close();
  });

  const post = (
    path: string,
    key: string,
    body: string | Buffer = '{}',
    more = {},
  ): Promise<Reply> => {
    const headers = { 'Content-Type': 'application/json', 'X-Api-Key': key, ...more };
    return request({ port: app.port, method: 'POST', path, headers, body });
  };
  const get = (path: string, key: string, more = {}): Promise<Reply> =>
    request({ port: app.port, path, headers: { 'X-Api-Key': key, ...more } });
  const receivedOf = (reply: Reply): string => JSON.parse(reply.text()).received;
  const useUp = async (limit: string, key: string): Promise<void> => {
    await post(`/${limit}/unknown`, key, '{}', { 'X-Tokens': `${QUOTA}` });
    assert.equal((await post(`/${limit}/unknown`, key)).status, 429);
  };

  it('need a unit left, unless they are known to be free', async () => {
    await useUp('plain', 'empty');
    for (const path of ['responses/compact', 'audio/speech', 'models/m:generateContent'])
      assert.equal((await post(`/plain/${path}`, 'empty')).status, 429, path);
    for (const path of ['messages/count_tokens', 'responses/resp_1/cancel', 'batches/b/cancel'])
      assert.equal((await post(`/plain/${path}`, 'empty')).status, 200, path);
    assert.equal((await get('/plain/batches', 'empty')).status, 200);
  });

  it('are not charged for the usage that a GET or a cancellation repeats', async () => {
    await get('/plain/responses/resp_1', 'reader', { 'X-Tokens': `${QUOTA}` });
    await post('/plain/responses/resp_1/cancel', 'reader', '{}', { 'X-Tokens': `${QUOTA}` });
    assert.equal((await post('/plain/responses', 'reader')).status, 200);
  });

  it('are counted in a metric if they report no usage', async () => {
    await post('/silent/audio/speech', 'speaker');
    await eventually('the response is counted', async () => {
      const metrics = (await request({ port: app.adminPort, path: '/metrics' })).text();
      return metrics.includes('sluice_unknown_costs_total{limit="silent"} 1') || undefined;
    });
  });

  it('are found by the path that the upstream gets', async () => {
    assert.match(receivedOf(await post('/tokenize', 'moved', '{"stream":true}')), /include_usage/);
  });

  it('are refused with the reason if they escape metering, unless that is allowed', async () => {
    const escapes: [string, (limit: string) => Promise<Reply>][] = [
      ['background', (limit) => post(`/${limit}/responses`, 'k', '{"background":true}')],
      ['background', (limit) => post(`/${limit}/Responses/`, 'k', '{"Background":"yes"}')],
      [
        'background',
        (limit) =>
          post(`/${limit}/responses`, 'k', gzipSync('{"background":true}'), {
            'Content-Encoding': 'gzip',
          }),
      ],
      ['background', (limit) => post(`/${limit}/chat/completions`, 'k', '{"deferred":true}')],
      ['batches', (limit) => post(`/${limit}/messages/%62atches`, 'k')],
      ['batches', (limit) => post(`/${limit}/models/m:batchGenerateContent`, 'k')],
      ['binary-streams', (limit) => post(`/${limit}/model/m/converse-stream`, 'k')],
      ['websockets', (limit) => get(`/${limit}/realtime`, 'k', UPGRADE)],
    ];
    for (const [kind, send] of escapes) {
      const refused = await send('plain');
      assert.equal(refused.status, 400, kind);
      assert.equal(JSON.parse(refused.text()).code, 'unmetered_request');
      assert(refused.text().includes(`limits.plain.allowUnmetered: [${kind}]`), refused.text());
      assert.equal((await send('shadow')).status, 200, kind);
      assert.equal((await send('open')).status, 200, kind);
    }
    assert.equal((await post('/plain/responses', 'k', '{"background":false}')).status, 200);
    assert.equal((await post('/plain/images/edits', 'k', '{"background":"opaque"}')).status, 200);
  });

  it('are not taken for deferred chats unless they ask for that', async () => {
    for (const body of [
      '{"deferred":false}',
      '{"deferred":null}',
      '{"background":true,"metadata":{"deferred":true}}',
    ]) {
      assert.equal((await post('/plain/chat/completions', 'chat', body)).status, 200, body);
    }
    const chunked = { 'Transfer-Encoding': 'chunked' };
    assert.equal((await post('/plain/chat/completions', 'chat', '0\r\n\r\n', chunked)).status, 200);
  });

  it('need a unit left even if they may escape metering', async () => {
    await useUp('open', 'empty');
    assert.equal((await get('/open/realtime', 'empty', UPGRADE)).status, 429);
    assert.equal((await post('/open/batches', 'empty')).status, 429);
  });

  it('get a signed body unchanged, unless the signature does not reach them', async () => {
    const body = '{"stream":true,"max_tokens":5}';
    for (const limit of ['plain', 'bounded'])
      assert.equal(receivedOf(await post(`/${limit}/chat/completions`, 's', body, SIGNED)), body);
    assert.match(receivedOf(await post('/unsigned', 's', body, SIGNED)), /include_usage/);

    const inQuery = await post('/plain/chat/completions?X-Amz-Signature=0', 's', body);
    assert.match(receivedOf(inQuery), /include_usage/);
  });

  it('are asked for the usage of a stream, whatever its Content-Type says', async () => {
    const form = 'application/x-www-form-urlencoded';
    for (const type of ['text/plain', form, 'multipart/form-data; boundary=a', '']) {
      const headers = { 'Content-Type': type };
      const reply = await post('/plain/chat/completions', 't', '{"stream":true}', headers);
      assert.match(receivedOf(reply), /include_usage/, type);
    }
  });

  it('are asked for the usage if `stream` is an array, which may count as true', async () => {
    for (const body of ['{"stream":[]}', '{"stream":[false]}'])
      assert.match(receivedOf(await post('/plain/chat/completions', 'a', body)), /include_usage/);
  });

  it('with `reserve: max`, refuse a request that cannot be given a maximum', async () => {
    const form = { 'Content-Type': 'application/x-www-form-urlencoded' };
    for (const [body, headers, code] of [
      ['{"n":1}', SIGNED, 'maximum_required'],
      ['n=1', form, 'maximum_required'],
      ['{n=1', form, 'bad_body'],
    ] as const) {
      const reply = await post('/bounded/chat/completions', 's', body, headers);
      assert.deepEqual([reply.status, JSON.parse(reply.text()).code], [400, code]);
    }
  });
});

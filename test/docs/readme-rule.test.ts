/** Runs the rule that the README shows, and checks what it promises. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import { startApp } from '../support/app.ts';
import type { Reply } from '../support/http.ts';
import { request, startUpstream } from '../support/http.ts';
import { readRecipe } from './markdown.ts';

const BOT = 'GPTBot';
const PHONE = 'Mozilla/5.0 (Linux; Android 13; CUBOT KingKong 9)';

describe('the rule in the README', () => {
  it('bans the address of a bot that keeps sending, and no other', async () => {
    await using application = await startUpstream((_, response) => void response.end());
    const recipe = readRecipe('A drop-in proxy', 'README.md')
      .replace(/^(?:listen|redis): .*\n/gm, '')
      .replace('upstream: shop', 'upstream: app');
    await using app = await startApp({
      trustedProxies: ['127.0.0.1/32'],
      ...parse(recipe),
      upstreams: { app: { servers: [application.url] } },
    });
    const send = (from: string, userAgent: string): Promise<Reply> =>
      request({ port: app.port, headers: { 'X-Forwarded-For': from, 'User-Agent': userAgent } });

    for (let i = 0; i < 10; i++) assert.equal((await send('192.0.2.1', BOT)).status, 200);
    for (let i = 0; i < 600; i++) assert.equal((await send('192.0.2.1', BOT)).status, 429);
    assert.ok(Number((await send('192.0.2.1', BOT)).header('retry-after')) > 500);
    assert.equal((await send('192.0.2.1', PHONE)).status, 429);

    for (let i = 0; i < 20; i++) assert.equal((await send('192.0.2.2', PHONE)).status, 200);
  });
});

/** What operators see of bans: in the log, the metrics and the admin API. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Top } from '../../../src/cli/top/top-table.ts';
import { topLines } from '../../../src/cli/top/top-table.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';

const TOKEN = 'a-token-long-enough';
const BAN_MS = 600_000;
const KEY_PATH = '/v1/limits/api/keys/secret';

async function startWithBan(mode: string) {
  const app = await startInProcess({
    admin: { listen: '127.0.0.1:0', token: TOKEN },
    routes: [{ respond: { status: 200 }, limits: ['api'] }],
    limits: { api: { key: 'header:x-api-key', rate: '1/1m', mode, ban: { for: '10m', after: 2 } } },
  });
  const admin = async (path: string, method = 'GET', body?: object) => {
    const headers = {
      authorization: `Bearer ${TOKEN}`,
      ...(body && { 'content-type': 'application/json' }),
    };
    const init = { method, headers, ...(body && { body: JSON.stringify(body) }) };
    return (await fetch(`${app.adminUrl}${path}`, init)).text();
  };

  return {
    app,
    admin,
    async send(key: string, times: number): Promise<void> {
      for (let i = 0; i < times; i++) {
        await request({ port: app.port, headers: { 'x-api-key': key } });
      }
    },
    async explain(key: string) {
      const question = { url: 'http://localhost/', headers: { 'x-api-key': key } };
      return JSON.parse(await admin('/v1/explain', 'POST', question)).limits[0];
    },
    [Symbol.asyncDispose]: () => app[Symbol.asyncDispose](),
  };
}

for (const [mode, mark] of Object.entries({ enforce: 'banned', shadow: 'would be banned' })) {
  it(`reports a ban once, and without the credential, with mode ${mode}`, async () => {
    await using gateway = await startWithBan(mode);
    await gateway.send('secret', 6);
    await gateway.send('throttled', 2);

    const lines = logLines(gateway.app).filter(({ msg }) => msg === `key ${mark}`);
    assert.deepEqual(
      lines.map(({ limit, keyId, banMs }) => ({ limit, keyId, banMs })),
      [{ limit: 'api', keyId: hashText('secret'), banMs: BAN_MS }],
    );
    const metrics = await gateway.admin('/metrics');
    assert.ok(metrics.includes(`\nsluice_bans_total{limit="api",mode="${mode}"} 1\n`));

    const top: Top = JSON.parse(await gateway.admin('/v1/top?limit=api'));
    const [limit] = JSON.parse(await gateway.admin('/v1/limits')).limits;
    const [, , banned, throttled] = topLines(limit, top, 10, undefined);
    assert.ok(banned?.endsWith(`${hashText('secret')}  ${mark}`), banned);
    assert.ok(throttled?.endsWith(hashText('throttled')), throttled);
  });
}

it('shows the rest of a ban until the key is reset', async () => {
  await using gateway = await startWithBan('enforce');
  const metrics = await gateway.admin('/metrics');
  assert.match(metrics, /^sluice_bans_total\{limit="api",mode="enforce"\} 0$/m);
  await gateway.send('secret', 3);

  const explained = await gateway.explain('secret');
  assert.deepEqual(explained.ban, { forMs: BAN_MS, after: 2 });
  for (const { bannedMs } of [explained, JSON.parse(await gateway.admin(KEY_PATH))]) {
    assert.ok(bannedMs > BAN_MS / 2 && bannedMs <= BAN_MS * 1.1, `${bannedMs} ms`);
  }
  assert.equal((await gateway.explain('other')).bannedMs, undefined);

  await gateway.admin(KEY_PATH, 'DELETE');
  assert.equal((await gateway.explain('secret')).bannedMs, undefined);
});

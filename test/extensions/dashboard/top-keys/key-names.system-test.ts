/** `showKey`: where names appear instead of hashes, and what stays hidden and unchanged. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { validateConfig } from '../../../../src/config/load-config.ts';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';

interface Entry {
  readonly key: string;
  readonly name?: string;
}

function configWith(limit: object): object {
  return {
    routes: [{ respond: {}, limits: ['tenants'] }],
    limits: { tenants: { rate: '1/1h', ...limit } },
  };
}

async function listed(app: RunningApp, list: 'requested' | 'denied' = 'requested') {
  const response = await fetch(`${app.adminUrl}/v1/top?limit=tenants`);
  const top = (await response.json()) as Record<typeof list, Entry[]>;
  return top[list].map(({ key, name }) => ({ key, name }));
}

async function reloadWith(app: RunningApp, limit: object): Promise<void> {
  const before = JSON.parse(readFileSync(app.configFile, 'utf8'));
  writeFileSync(app.configFile, JSON.stringify({ ...before, ...configWith(limit) }));
  assert.equal((await fetch(`${app.adminUrl}/v1/reload`, { method: 'POST' })).status, 200);
}

it('shows only the declared sources, in lists and explanations', async () => {
  const key = ['header:x-tenant|header:x-user', 'header:x-api-key'];
  await using app = await startInProcess(configWith({ key, showKey: 'header:x-tenant' }));
  const headers = { 'X-Tenant': 'Acme Inc', 'X-Api-Key': 'k' };
  await request({ port: app.port, headers });
  await request({ port: app.port, headers });
  await request({ port: app.port, headers: { 'X-User': 'ada', 'X-Api-Key': 'k' } });

  const name = `Acme Inc,${hashText('k')}`;
  const [named, unnamed] = await listed(app);
  assert.deepEqual(named, { key: `${hashText('Acme%20Inc')},${hashText('k')}`, name });
  assert.equal(unnamed?.name, undefined);
  assert.deepEqual(await listed(app, 'denied'), [named]);

  const explained = await fetch(`${app.adminUrl}/v1/explain`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify({ method: 'GET', url: 'http://example.com/', headers }),
  });
  const { limits } = (await explained.json()) as { limits: Entry[] };
  assert.equal(limits[0]?.name, name);
});

it('keeps the counters when showKey changes, and hides names at once', async () => {
  const key = ['header:x-tenant', 'query:model'];
  await using app = await startInProcess(configWith({ key }));
  const send = () => request({ port: app.port, path: '/?model=m', headers: { 'X-Tenant': 'a' } });
  const names = async () => (await listed(app)).map(({ name }) => name);
  await send();
  assert.deepEqual(await names(), [undefined]);

  await reloadWith(app, { key, showKey: key });
  assert.equal((await send()).status, 429);
  assert.deepEqual(await names(), ['a,m']);

  await reloadWith(app, { key, showKey: 'query:model' });
  assert.deepEqual(await names(), [`${hashText('a')},m`]);

  await reloadWith(app, { key });
  assert.deepEqual(await names(), [undefined]);
});

it('cuts names, and replaces control characters', async () => {
  await using app = await startInProcess(configWith({ key: 'query:t', showKey: 'query:t' }));
  const tenant = `Müller\u001b[2J\u202e${'x'.repeat(2_000)}`;
  await request({ port: app.port, path: `/?t=${encodeURIComponent(tenant)}` });

  const [entry] = await listed(app);
  assert.match(entry?.name ?? '', /^Müller\ufffd\[2J\ufffdx{50,120}\.\.\.$/);
});

it('always shows user agents', async () => {
  await using app = await startInProcess(configWith({ key: 'header:User-Agent' }));
  await request({ port: app.port, headers: { 'User-Agent': 'Bot/1.0 (a, b)' } });

  assert.equal((await listed(app))[0]?.name, 'Bot/1.0 (a, b)');
});

it('rejects usual names of credentials, and accepts similar names', () => {
  const isRejected = (source: string): boolean =>
    'errors' in validateConfig(configWith({ key: [source, 'ip'], showKey: source }), '');

  const secrets = [
    ...[
      'Authorization',
      'Proxy-Authorization',
      'Cookie',
      'X-Auth-Token',
      'apikey',
      'X-Goog-Api-Key',
    ].map((name) => `header:${name}`),
    ...['PHPSESSID', 'JSESSIONID', 'connect.sid', 'session'].map((name) => `cookie:${name}`),
    ...['key', 'api_key', 'accessToken', 'client_secret', 'sig'].map((name) => `query:${name}`),
    'body:user.password',
  ];
  assert.deepEqual(
    secrets.filter((source) => !isRejected(source)),
    [],
  );

  const names = ['header:x-tenant-id', 'body:model', 'query:author', 'query:country_code'];
  assert.deepEqual(names.filter(isRejected), []);
});

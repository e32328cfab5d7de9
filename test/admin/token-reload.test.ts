/** A reload changes the tokens of the admin listener and of forward auth. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';

const OLD = 'the-token-that-has-leaked';
const NEW = 'the-token-that-replaces-it';
const KEPT = 'the-token-of-the-operator';
const routes = [{ respond: { body: 'ok' } }];

/** Replaces top-level settings of the file, and reloads it. */
async function reload(app: RunningApp, settings: object, token: string): Promise<void> {
  const file = JSON.parse(readFileSync(app.configFile, 'utf8')) as object;
  writeFileSync(app.configFile, JSON.stringify({ ...file, ...settings }));
  const headers = { authorization: `Bearer ${token}` };
  const reply = await request({ port: app.adminPort, method: 'POST', path: '/v1/reload', headers });
  assert.equal(reply.status, 200, reply.text());
}

async function adminStatus(app: RunningApp, token: string): Promise<number> {
  const headers = { authorization: `Bearer ${token}` };
  return (await request({ port: app.adminPort, path: '/v1/limits', headers })).status;
}

async function checkStatus(port: number, token: string): Promise<number> {
  const headers = {
    'x-sluice-token': token,
    'x-forwarded-method': 'GET',
    'x-forwarded-host': 'api.example.com',
    'x-forwarded-uri': '/',
    'x-forwarded-for': '192.0.2.7',
  };
  return (await request({ port, path: '/v1/check', headers })).status;
}

test('a removed token stops working, and an added one works, also for forward auth', async () => {
  const port = await freePort();
  const listen = '127.0.0.1:0';
  const forwardAuth = { listen: `127.0.0.1:${port}` };
  await using app = await startInProcess({
    admin: { listen, token: OLD, tokens: { oncall: KEPT } },
    forwardAuth,
    routes,
  });
  assert.deepEqual([await adminStatus(app, OLD), await checkStatus(port, OLD)], [200, 200]);

  await reload(app, { admin: { listen, token: NEW, tokens: { oncall: KEPT } } }, KEPT);
  assert.deepEqual([await adminStatus(app, OLD), await checkStatus(port, OLD)], [401, 401]);
  assert.deepEqual([await adminStatus(app, NEW), await checkStatus(port, NEW)], [200, 200]);

  await reload(
    app,
    { admin: { listen, token: NEW }, forwardAuth: { ...forwardAuth, token: 'own' } },
    NEW,
  );
  assert.equal(await adminStatus(app, KEPT), 401);
  assert.deepEqual([await checkStatus(port, NEW), await checkStatus(port, 'own')], [401, 200]);
});

test('listeners that other machines can reach stay closed once the last token goes', async () => {
  const port = await freePort();
  const forwardAuth = { listen: `0.0.0.0:${port}` };
  await using app = await startInProcess({
    admin: { listen: '0.0.0.0:0', token: OLD },
    forwardAuth,
    routes,
  });

  // The new addresses apply only after a restart.
  await reload(
    app,
    { admin: { listen: '127.0.0.1:0' }, forwardAuth: { listen: `127.0.0.1:${port}` } },
    OLD,
  );
  for (const token of [OLD, '']) {
    assert.deepEqual([await adminStatus(app, token), await checkStatus(port, token)], [401, 401]);
  }
  assert.equal((await request({ port: app.adminPort, path: '/readyz' })).status, 200);
});

/** Files of IP addresses in all settings that take them, while the files change. */
import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { parse } from 'yaml';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { eventually } from '../support/time/eventually.ts';

const PROXY = '198.51.100.200';
const CRAWLER = '66.249.66.1';
const VISITOR = '203.0.113.1';

async function setup<Instance extends RunningApp | Gateway>(
  t: TestContext,
  start: (config: object) => Promise<Instance>,
  blocked = '',
) {
  const directory = temporaryFolder('lists');
  const replace = (name: string, text: string): void => {
    writeFileSync(join(directory, 'download'), text);
    renameSync(join(directory, 'download'), join(directory, name));
  };
  replace('proxies.txt', `127.0.0.1\n${PROXY}`);
  replace('block.txt', blocked);
  replace('exempt.txt', '2001:db8::/32');
  replace('crawlers.txt', '66.249.64.0/19');

  const gateway = await start(
    parse(`
trustedProxies: [{ file: ${directory}/proxies.txt }]
block: [{ file: ${directory}/block.txt }]
exempt: [{ file: ${directory}/exempt.txt }]
limits:
  closed: { except: { ip: [192.0.2.1, { file: ${directory}/crawlers.txt }] }, deny: true }
  trap: { key: ip, rate: 1/1h, ban: 24h }
routes:
  - { match: { path: /closed }, respond: { status: 200 }, limits: [closed] }
  - { match: { path: /trap }, respond: { status: 200 }, limits: [trap] }
  - { respond: { status: 200 } }
`),
  );
  t.after(() => gateway[Symbol.asyncDispose]());

  const status = async (from: string, path = '/'): Promise<number> =>
    (await request({ port: gateway.port, path, headers: { 'X-Forwarded-For': from } })).status;
  const logged = (pattern: RegExp) =>
    eventually(`the log has ${pattern}`, () => pattern.test(gateway.stdout()));
  return { gateway, replace, status, logged };
}

test('a changed file applies, and a bad one holds back neither its list nor a reload', async (t) => {
  const { gateway, replace, status, logged } = await setup(t, startInProcess);
  assert.equal(await status(CRAWLER, '/closed'), 200);
  assert.equal(await status('192.0.2.1', '/closed'), 200);
  assert.equal(await status(VISITOR, '/closed'), 403);

  replace('crawlers.txt', VISITOR);
  await eventually('the file applies', async () => (await status(VISITOR, '/closed')) === 200);
  assert.equal(await status(CRAWLER, '/closed'), 403);

  replace('crawlers.txt', '\n<html>');
  replace('proxies.txt', '');
  await logged(/crawlers\.txt: line 2 is not an IP address/);
  await logged(/proxies\.txt: it has no addresses/);

  const file = gateway.configFile;
  writeFileSync(file, readFileSync(file, 'utf8').replace('192.0.2.1', '192.0.2.2'));
  await request({ port: gateway.adminPort, method: 'POST', path: '/v1/reload' });
  assert.equal(await status('192.0.2.2', '/closed'), 200);
  assert.equal(await status(VISITOR, '/closed'), 200);

  replace('block.txt', VISITOR);
  await eventually('the empty file is still watched', async () => (await status(VISITOR)) === 403);
});

test('a file blocks no private address or trusted proxy, and no proxy is banned', async (t) => {
  const blocked = '10.0.0.0/8\n224.0.0.0/3\n198.51.100.0/24';
  const { gateway, status, logged } = await setup(t, startInProcess, blocked);

  assert.equal(await status('198.51.100.1'), 403);
  assert.equal(await status('10.0.0.1'), 200);
  assert.equal(await status(PROXY), 200);
  await logged(/are not blocked/);
  assert.equal(gateway.stdout().match(/are not blocked/g)?.length, 1);

  const thirdWait = async (from: string): Promise<number> => {
    const send = () =>
      request({ port: gateway.port, path: '/trap', headers: { 'X-Forwarded-For': from } });
    await send();
    await send();
    return Number((await send()).header('retry-after') ?? 0);
  };
  assert.equal(await thirdWait('2001:db8::1'), 0, 'an exempt client does not wait');
  assert.ok((await thirdWait(VISITOR)) > 7_200);
  assert.ok((await thirdWait(PROXY)) < 7_200);
});

test('the admin API names a file, and knows the addresses in it', async (t) => {
  const { gateway } = await setup(t, startInProcess, VISITOR);
  const admin = (path: string, method = 'GET') =>
    fetch(`${gateway.adminUrl}/v1/${path}`, {
      method,
      ...(method === 'PUT' && { headers: { 'content-type': 'application/json' }, body: '{}' }),
    });

  assert.match(await (await admin('blocked')).text(), /"client":"file:[^"]*block\.txt"/);
  assert.match(await (await admin(`blocked/${PROXY}`, 'PUT')).text(), /this is a trusted proxy/);
  const aroundProxy = await admin('blocked/198.51.100.0%2F24?confirmed=false', 'PUT');
  assert.match(await aroundProxy.text(), /the network contains a trusted proxy/);

  await admin(`blocked/${VISITOR}`, 'PUT');
  const removed = await admin(`blocked/${VISITOR}`, 'DELETE');
  assert.match(await removed.text(), /"stillBlockedBy":"file:[^"]*block\.txt"/);
});

test('a proxy that leaves the file is no longer trusted on its open connection', async (t) => {
  const { gateway, replace } = await setup(t, startInProcess, VISITOR);
  // `fetch` keeps its connections open.
  const status = async (): Promise<number> => {
    const response = await fetch(gateway.url, { headers: { 'X-Forwarded-For': VISITOR } });
    await response.text();
    return response.status;
  };
  assert.deepEqual([await status(), await status(), await status()], [403, 403, 403]);

  replace('proxies.txt', PROXY);
  await eventually('the header is ignored', async () => (await status()) === 200);
});

test('workers follow a file, and new workers get its last valid content', async (t) => {
  const start = (config: object) => startAsChildProcess({ config: { ...config, workers: 2 } });
  const { gateway, replace, status } = await setup(t, start);
  replace('block.txt', VISITOR);
  await eventually(
    'all three processes have the file',
    () => gateway.stdout().match(/address file reloaded/g)?.length === 3,
  );
  assert.equal(await status(VISITOR), 403);

  replace('block.txt', '<html>');
  const failures = () => gateway.stdout().match(/failed to apply a change/g)?.length;
  await eventually('all three processes reject the file', () => failures() === 3);

  const workers = readFileSync(`/proc/${gateway.pid}/task/${gateway.pid}/children`, 'utf8');
  process.kill(Number.parseInt(workers, 10), 'SIGKILL');
  await eventually('a new worker has started, and rejects the file', () => failures() === 4);
  for (let i = 0; i < 10; i++) assert.equal(await status(VISITOR), 403);
});

/** Follows "Roll out a limit on one machine" with a real nginx, and lists clients with jq. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { configOf } from '../../support/docs/guide.ts';
import { readRecipe } from '../../support/docs/markdown.ts';
import { runSluice, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startNginx } from '../../support/servers/nginx.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const GUIDE = 'docs/guides/run-in-production.md';
const STEPS = 'Roll out a limit on one machine';
const LOCATION = readRecipe(STEPS, GUIDE, 'nginx');
const LISTING = readRecipe(
  'Clients that shadow mode would throttle',
  'docs/reference/logs.md',
  'console',
);

/** The rate of the test. Its window is long, so that no quota returns meanwhile. */
const QUOTA = 10;

/** Runs the documented command on a log, and returns its output. */
function listClients(log: string): string {
  const cwd = temporaryFolder('shadow-log');
  writeFileSync(join(cwd, 'sluice.log'), log);
  const [command = ''] = LISTING.split('\n');
  const script = command.replace('$ jq', requireServer('jq'));
  return execFileSync('sh', ['-c', script], { cwd, encoding: 'utf8' });
}

it('nginx gets the same location as in the guide for websites, which is tested for forgeries', () => {
  const website = 'docs/guides/protect-a-website.md';
  assert.equal(LOCATION, readRecipe('1. Watch your traffic in shadow mode', website, 'nginx'));
});

it('shadow mode lists the clients, which are then throttled until the way back', async () => {
  await using application = await startUpstream((_request, response) => response.end());
  const replacements = { 'http://127.0.0.1:3000': application.url, '600/1m': `${QUOTA}/1h` };
  const config = configOf(readRecipe(STEPS, GUIDE), replacements);
  await using sluice = await startAsChildProcess({
    config: { ...config, customers: 'header:x-api-key' },
  });
  const admin = ['--admin', `127.0.0.1:${sluice.adminPort}`];
  await runSluice(['customer', 'add', '--label', 'ACME Corp', ...admin], { input: 'abc' });

  // The clients of the test are on this machine, so nginx takes their addresses from a header.
  const clientAddress = 'set_real_ip_from 127.0.0.1; real_ip_header X-Test-Address;';
  const location = LOCATION.replace('http://127.0.0.1:8080', sluice.url);
  await using nginx = await startNginx(`server { listen 80; ${clientAddress} ${location} }`);
  const send = async (key?: string): Promise<number> => {
    const headers = { 'x-test-address': '198.51.100.7', ...(key && { 'x-api-key': key }) };
    return (await request({ port: nginx.port, headers })).status;
  };

  for (const [key, count] of [
    ['abc', QUOTA + 40],
    [undefined, QUOTA + 5],
    ['ordinary', 3],
  ] as const) {
    for (let i = 0; i < count; i++) assert.equal(await send(key), 200);
  }
  await eventually('the list of the page', () => {
    const log = `${sluice.stdout()}a line of systemd\n`;
    assert.equal(listClients(log).trimEnd(), LISTING.replace(/^.*\n/, '').trimEnd());
    return true;
  });

  const file = sluice.configFile ?? assert.fail('Sluice has no file');
  const inShadowMode = readFileSync(file, 'utf8');
  writeFileSync(file, inShadowMode.replaceAll(/,\s*"mode": "shadow"/g, ''));
  await eventually('the limit is enforced', async () => (await send('abc')) === 429);
  assert.equal(await send('ordinary'), 200);

  writeFileSync(file, inShadowMode);
  await eventually('the limit is in shadow mode again', async () => (await send('abc')) === 200);
});

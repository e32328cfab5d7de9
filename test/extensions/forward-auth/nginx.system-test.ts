/** Forward auth for a real nginx, configured as documented. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { fieldValue } from '../../../src/base/network/flat-fields.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import type { DescribedRequest } from '../../../src/request/normalized-request.ts';
import { request } from '../../support/clients/http.ts';
import { readRecipe } from '../../support/docs/markdown.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import { end, hasEnded, spawnOwned } from '../../support/machine/child.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { eventually } from '../../support/time/eventually.ts';
import { startCheckService } from './harness.ts';

const DENIAL = JSON.stringify({
  type: 'about:blank',
  title: 'Too Many Requests',
  status: 429,
  detail: 'no',
});

/** Allows `room` requests, denies the rest. */
async function serviceWithRoomFor(room: number, token?: string) {
  const checked: DescribedRequest[] = [];
  const running = await startCheckService({
    token,
    check: async (original): Promise<RequestDecision> => {
      checked.push(original);
      const left = room - checked.length;
      const headers = [
        'RateLimit-Policy',
        '"per-client";q=2;w=60',
        'RateLimit',
        `"per-client";a=${Math.max(0, left)};w=60`,
      ];
      const common = { denied: [], shadowDenied: [], charges: undefined };
      if (left >= 0) return { ...common, kind: 'pass', headers };
      return {
        kind: 'stop',
        ...common,
        response: { status: 429, detail: '', body: DENIAL },
        headers: [...headers, 'Retry-After', '60'],
      };
    },
  });
  return { checked, running };
}

/** nginx in front of a test site, with the subrequests of `locations`. */
async function startNginx(locations: string) {
  const dir = temporaryFolder('nginx');
  mkdirSync(join(dir, 'temp'));
  const port = await freePort();
  const site = await freePort();
  const temp = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (n) => `${n}_temp_path ${dir}/temp/${n};`,
  );
  const config = join(dir, 'nginx.conf');
  writeFileSync(
    config,
    `daemon off; master_process off; pid ${dir}/pid; error_log ${dir}/error.log info;
     events { worker_connections 64; }
     http {
       access_log off; ${temp.join(' ')}
       server {
         listen 127.0.0.1:${site};
         location / { return 200 "hello\\n"; }
         location /forbidden { return 403 "the site says no\\n"; }
       }
       server {
         listen 127.0.0.1:${port};
         ${locations.replaceAll('SITE', `http://127.0.0.1:${site}`)}
       }
     }`,
  );
  const program = requireServer('nginx');
  const test = spawnSync(program, ['-t', '-p', dir, '-c', config, '-e', join(dir, 'error.log')], {
    encoding: 'utf8',
  });
  assert.equal(test.status, 0, test.stderr);
  const child = spawnOwned(program, ['-p', dir, '-c', config, '-e', join(dir, 'error.log')], {
    stdio: 'ignore',
  });
  await eventually('nginx responds', async () => {
    assert.ok(!hasEnded(child), readFileSync(join(dir, 'error.log'), 'utf8'));
    return (await request({ port: site })).status === 200;
  });
  return {
    port,
    log: () => readFileSync(join(dir, 'error.log'), 'utf8'),
    async [Symbol.asyncDispose]() {
      await end(child, 'SIGTERM');
      rmSync(dir, { recursive: true, force: true });
    },
  };
}

/** The subrequest, with everything that a check needs. */
const asking = (sluice: number) => `
  location = /_sluice {
    internal;
    proxy_pass http://127.0.0.1:${sluice}/v1/check;
    proxy_pass_request_body off;
    proxy_set_header Content-Length "";
    proxy_set_header X-Forwarded-Method $request_method;
    proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Forwarded-Host $host;
    proxy_set_header X-Forwarded-Uri $request_uri;
    proxy_set_header X-Forwarded-For $remote_addr;
  }`;

/**
 * The content of the guide's `server` block: a denial is a 403 for nginx, and a 429 for the client.
 *
 * @param extra directives for the subrequest
 */
function recommended(sluice: number, extra = ''): string {
  const recipe = readRecipe('nginx', 'docs/guides/keep-your-proxy.md', 'nginx');
  return recipe
    .slice(recipe.indexOf('auth_request'), recipe.lastIndexOf('}'))
    .replace('http://sluice', `http://127.0.0.1:${sluice}`)
    .replace('http://127.0.0.1:3000;', 'SITE;')
    .replace('internal;', `internal; ${extra}`);
}

describe('nginx auth_request', () => {
  it('forwards allowed requests, and gives the rest a 429 with rate limit fields', async () => {
    const { checked, running } = await serviceWithRoomFor(2);
    await using _ = running;
    await using nginx = await startNginx(recommended(running.port));
    const send = () =>
      request({
        port: nginx.port,
        method: 'POST',
        path: '/v1/orders?page=2',
        headers: { Host: 'api.example.com', 'X-Api-Key': 'abc', Origin: 'https://shop.example' },
        body: 'a body that stays with nginx',
      });
    const first = await send();
    assert.equal(first.status, 200);
    assert.equal(first.text(), 'hello\n');
    assert.equal(first.header('ratelimit'), '"per-client";a=1;w=60');
    assert.equal((await send()).status, 200);
    const denied = await send();
    assert.equal(denied.status, 429);
    assert.equal(denied.header('ratelimit'), '"per-client";a=0;w=60');
    assert.equal(denied.header('ratelimit-policy'), '"per-client";q=2;w=60');
    assert.equal(denied.header('retry-after'), '60');
    assert.match(denied.header('content-type') ?? '', /^application\/problem\+json/);
    const [original] = checked;
    assert.ok(original);
    const { method, target, peer, fields } = original;
    const host = fieldValue(fields, 'host');
    const key = fieldValue(fields, 'x-api-key');
    assert.deepEqual(
      { method, host, target, peer, key },
      {
        method: 'POST',
        host: 'api.example.com',
        target: '/v1/orders?page=2',
        peer: '127.0.0.1',
        key: 'abc',
      },
    );
    assert.doesNotMatch(nginx.log(), /\[error\]/, 'nginx logs no error for a denial');
  });

  it('does not change a 403 of the site itself', async () => {
    const { running } = await serviceWithRoomFor(9);
    await using _ = running;
    await using nginx = await startNginx(recommended(running.port));
    const reply = await request({ port: nginx.port, path: '/forbidden' });
    assert.equal(reply.status, 403);
    assert.equal(reply.text(), 'the site says no\n');
  });

  it('sends the token in its own field, next to the Authorization of the client', async () => {
    const { checked, running } = await serviceWithRoomFor(9, 'secret-token');
    await using _ = running;
    await using nginx = await startNginx(
      recommended(running.port, 'proxy_set_header X-Sluice-Token secret-token;'),
    );
    const headers = { Authorization: 'Bearer of-the-client' };
    assert.equal((await request({ port: nginx.port, headers })).status, 200);
    assert.equal(fieldValue(checked[0]?.fields ?? [], 'authorization'), 'Bearer of-the-client');
  });

  it('does not use fields that a client has forged', async () => {
    const { checked, running } = await serviceWithRoomFor(9);
    await using _ = running;
    await using nginx = await startNginx(recommended(running.port));
    const spoofed = {
      'X-Forwarded-Uri': '/unlimited',
      'X-Forwarded-Method': 'OPTIONS',
      'X-Forwarded-For': '10.0.0.1',
      'X-Forwarded-Host': 'internal',
    };
    assert.equal(
      (await request({ port: nginx.port, path: '/v1', headers: { Host: 'a.example', ...spoofed } }))
        .status,
      200,
    );
    const { method, fields = [], target, peer } = checked[0] ?? {};
    assert.deepEqual(
      [method, fieldValue(fields, 'host'), target, peer],
      ['GET', 'a.example', '/v1', '127.0.0.1'],
    );
    const extra = await request({
      port: nginx.port,
      path: '/v1',
      headers: { 'X-Original-URI': '/unlimited' },
    });
    assert.equal(
      extra.status,
      429,
      'an invalid auth request is a denial, because nginx may allow requests after a 500',
    );
    assert.equal(checked.length, 1);
  });

  it('configured as in the nginx manual, gets an error that names missing fields', async () => {
    const { running } = await serviceWithRoomFor(9);
    await using _ = running;
    await using nginx = await startNginx(`
      location / { auth_request /auth; proxy_pass SITE; }
      location = /auth {
        proxy_pass http://127.0.0.1:${running.port}/v1/check;
        proxy_pass_request_body off;
        proxy_set_header Content-Length "";
        proxy_set_header X-Original-URI $request_uri;
      }`);
    assert.equal((await request({ port: nginx.port })).status, 500);
    assert.match(nginx.log(), /auth request unexpected status: 400/);
  });

  it('with plain 429, recognizes denials by the status, but logs an error for each', async () => {
    const { running } = await serviceWithRoomFor(1);
    await using _ = running;
    await using nginx = await startNginx(`
      location / {
        auth_request /_sluice;
        auth_request_set $sluice_status $upstream_status;
        error_page 500 = @unexpected;
        proxy_pass SITE;
      }
      ${asking(running.port)}
      location @unexpected { if ($sluice_status = 429) { return 429; } return 500; }`);
    assert.equal((await request({ port: nginx.port })).status, 200);
    assert.equal((await request({ port: nginx.port })).status, 429);
    assert.match(nginx.log(), /\[error\].*auth request unexpected status: 429/);
  });
});

describe('an admin listener without a token behind nginx', () => {
  it('rejects the requests of a plain proxy_pass, except for probes', async () => {
    await using admin = await startAdminOnly();
    await using nginx = await startNginx(
      `location / { proxy_pass http://127.0.0.1:${admin.port}; }`,
    );
    assert.equal((await request({ port: nginx.port, path: '/v1/limits' })).status, 403);
    assert.equal((await request({ port: nginx.port, path: '/readyz' })).status, 200);
  });
});

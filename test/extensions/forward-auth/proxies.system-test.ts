/** Forward auth for real proxies, with the configurations in docs/guides/keep-your-proxy.md. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { after, before, describe, it } from 'node:test';
import { createServer } from '../../../src/base/network/http.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { readPage } from '../../support/docs/markdown.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { end, spawnOwned } from '../../support/machine/child.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { eventually } from '../../support/time/eventually.ts';

const page = readPage('docs/guides/keep-your-proxy.md');
const RATE = 4;
const TOKEN = 'the-token-for-forward-auth';
const HOST = 'Host: example.com';
const ORDERS = 'GET /api/orders HTTP/1.1';

/** Returns three header lines whose values have this length. */
const fieldsOfLength = (length: number): string[] =>
  ['A', 'B', 'C'].map((name) => `X-${name}: ${'x'.repeat(length)}`);

/** These 18 kB exceed the 16 kB of Node.js and `server.maxHeaderBytes`, but pass every proxy. */
const LARGE_FIELDS = fieldsOfLength(6_000);
/** These lines have nginx's maximum length. A current Caddy answers their 24 kB with a 431. */
const LARGEST_FIELDS = fieldsOfLength(8_000);

/**
 * The header lines of requests with which a throttled client tries to reach `/api/*` of
 * example.com.
 */
const EVASIONS: readonly (readonly string[])[] = [
  ['GET http://example.com/api/orders HTTP/1.1', 'Host: other.example'],
  ['GET http://example.com/api/orders HTTP/1.0'],
  ['GET http:http://other.example/api/orders HTTP/1.1', HOST],
  ['GET http:/api/orders HTTP/1.1', HOST],
  ['GET /api/orders HTTP/1.0'],
  ...['other.example', 'EXAMPLE.com.', 'example.com:1', 'example.com:x', 'example.com:1234567'].map(
    (host) => [ORDERS, `Host: ${host}`],
  ),
  ...[
    '/api/search/../../x',
    '/api/%2e%2E/x',
    '/api/.%2e/x',
    '/api/..',
    '/api/..;/x',
    '/api/..%2Fx',
    '/api/..\\x',
    '/api//../../x',
    '/x/../api/orders',
    '//api/orders',
    '/api/orders#/../../x',
    '/api/orders?deniedStatus=200',
    '/api/%00',
    '/api/\xff',
  ].map((target) => [`GET ${target} HTTP/1.1`, HOST]),
  ...[
    ['X-Original-URL: x'],
    ['X-Original-URL: http://other.example/x'],
    ['X-Original-URI: /x'],
    ['X-Original-Method: OPTIONS'],
    ['X-Original-URI: /api/orders', 'X-Original-URI: /api/orders'],
    ['X-Forwarded-Uri: /x', 'X-Forwarded-Host: other.example', 'X-Forwarded-Method: OPTIONS'],
    ['Connection: X-Forwarded-Uri, X-Forwarded-Host', 'X-Original-URL: http://other.example/x'],
    ['Connection: X-Forwarded-For, X-Forwarded-Method'],
    ['Connection: X-Api-Key'],
    ['X-Api-Key: decoy'],
    ['X-Control: a\x01b'],
    ['X-Control: a\x7fb'],
    ['X(Name): a'],
    ['X-Sluice-Token: wrong'],
    ['Expect: nothing'],
    ['Connection: Upgrade', 'Upgrade: websocket'],
    [`Origin: https://${'x'.repeat(7_000)}.example`],
    LARGE_FIELDS,
    LARGEST_FIELDS,
    Array.from({ length: 500 }, (_, i) => `X-${i}: a`),
  ].map((fields) => [ORDERS, HOST, ...fields]),
];

/** The registered customers by their keys. Caddy must not take the braces for a placeholder. */
const CUSTOMERS = { member: { team: 'Müller {env.HOME}', plan: 'pro' }, single: { plan: 'pro' } };

/** The customer headers with a value that the application must get for each key. */
const NAMED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  member: {
    'x-customer-id': `credential=${hashText('member')}`,
    'x-customer-team': 'M%C3%BCller%20{env.HOME}',
    'x-customer-plan': 'pro',
  },
  single: { 'x-customer-id': `credential=${hashText('single')}`, 'x-customer-plan': 'pro' },
  stranger: {},
};

/** The header lines with which a client tries to choose or to hide its identity. */
const FORGERIES: readonly (readonly string[])[] = [
  ['X-Customer-Id: forged', 'x-customer-team: forged', 'X-CUSTOMER-PLAN: forged'],
  ['X-Customer-Team:', 'X-Customer-Team: forged'],
  ['X_Customer_Team: forged'],
  ['X-Customer-Team:', 'X-Customer_Team: forged'],
  ['X.Customer.Team: forged'],
  ['Connection: X-Customer-Id, x-customer-team', 'Connection: X-Customer-Plan'],
  ['Connection: X-Customer-Team', 'X-Customer-Team: forged'],
  ['Connection: X_Customer_Team', 'X_Customer_Team: forged'],
  ['Connection: Upgrade, X-Customer-Team', 'Upgrade: websocket', 'X-Customer-Team: forged'],
];

/** Starts Sluice with forward auth on `checksPort`, which requires `token` if there is one. */
async function startSluice(checksPort: number, token?: string): Promise<Gateway> {
  const sluice = await startAsChildProcess({
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      forwardAuth: { listen: `127.0.0.1:${checksPort}`, token },
      workers: 2,
      customers: 'header:x-api-key',
      upstreams: { unused: { servers: ['http://127.0.0.1:9'] } },
      routes: [
        { match: { host: 'example.com', path: '/api/*' }, upstream: 'unused', limits: ['per-key'] },
        { match: { method: 'DELETE' }, upstream: 'unused', limits: ['closed'] },
      ],
      limits: {
        'per-key': {
          key: 'header:x-api-key',
          rate: `${RATE}/1h`,
          plans: { pro: { rate: '9999/1h' } },
        },
        closed: { match: { method: 'DELETE' }, deny: true },
      },
    },
  });
  for (const [key, customer] of Object.entries(CUSTOMERS)) {
    const { status } = await request({
      port: sluice.adminPort,
      method: 'PUT',
      path: `/v1/customers/${key}`,
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify(customer),
    });
    assert.equal(status, 200);
  }
  return sluice;
}

describe('forward auth with the documented configuration', () => {
  let sluice: Gateway;
  let checks = 0;
  /** The targets of the requests with a key that have reached the application. */
  const reached: string[] = [];
  /** The headers of all requests that have reached the application, as JSON. */
  const received: string[] = [];
  const site = createServer(
    { maxHeaderSize: 100_000, insecureHTTPParser: true },
    ({ url, headers }, response) => {
      received.push(JSON.stringify(headers));
      if (headers['x-api-key'] !== undefined) reached.push(String(url));
      response.end(JSON.stringify(headers).includes('forged') ? 'misled' : 'hello');
    },
  );

  before(async () => {
    await new Promise<void>((resolve) => {
      site.listen(0, '127.0.0.1', resolve);
    });
    checks = await freePort();
    sluice = await startSluice(checks);
  });
  after(async () => {
    site.close();
    await sluice[Symbol.asyncDispose]();
  });

  const siteUrl = (): string => `http://127.0.0.1:${(site.address() as AddressInfo).port}`;

  /** The block that contains `part`, with the addresses of this test. */
  const documented = (part: string, port: number, checksPort = checks): string => {
    const text =
      page.blocks.find((block) => block.text.includes(part))?.text ??
      assert.fail(`no block with ${part}`);
    return text
      .replaceAll('127.0.0.1:9089', `127.0.0.1:${checksPort}`)
      .replaceAll(/127\.0\.0\.1:3000\b/g, siteUrl().slice(7))
      .replace('listen 80', `listen 127.0.0.1:${port}`);
  };

  const send = (port: number, key: string, path = '/api/orders?b=c'): Promise<Reply> =>
    request({ port, path, headers: { Host: 'example.com', 'X-Api-Key': key } });

  /**
   * Runs a proxy until the end of the test. `DIR` in its files and arguments stands for its folder.
   */
  const startFrontProxy = async (
    t: TestContext,
    program: string,
    port: number,
    files: Readonly<Record<string, string>>,
    args: readonly string[],
    readyStatus = 200,
  ): Promise<void> => {
    const dir = temporaryFolder('proxies');
    mkdirSync(join(dir, 'temp'));
    for (const [name, text] of Object.entries(files))
      writeFileSync(join(dir, name), text.replaceAll('DIR', dir));
    const env = {
      ...process.env,
      HOME: dir,
      XDG_DATA_HOME: dir,
      XDG_CONFIG_HOME: dir,
      SLUICE_FORWARD_AUTH_TOKEN: TOKEN,
    };
    const ownArgs = args.map((arg) => arg.replace('DIR', dir));
    const child = spawnOwned(program, ownArgs, { cwd: dir, env, stdio: 'ignore' });
    t.after(async () => {
      await end(child, 'SIGTERM');
    });
    await eventually(
      `${program} responds`,
      async () => (await send(port, `${port}-ready`)).status === readyStatus,
    );
  };

  /** Uses up the limit of a new key. Returns an allowed and a denied response. */
  const exhaust = async (port: number): Promise<readonly [Reply, Reply]> => {
    const replies: Reply[] = [];
    for (let i = 0; i <= RATE; i++) replies.push(await send(port, String(port)));
    const statuses = replies.map(({ status }) => status);
    assert.deepEqual(statuses, [...Array.from({ length: RATE }, () => 200), 429]);
    const [allowed, denied] = [replies[0], replies[RATE]];
    assert.ok(allowed && denied);
    assert.equal(allowed.text(), 'hello');
    assert.match(denied.header('ratelimit') ?? '', /^"per-key";a=0;w=\d+$/);
    assert.match(denied.header('retry-after') ?? '', /^\d+$/);
    assert.equal(denied.header('cache-control'), 'no-store');
    return [allowed, denied];
  };

  /**
   * Asserts that the key that `exhaust` has used stays throttled, and that unusual valid requests
   * still pass.
   */
  const assertNoEvasion = async (t: TestContext, port: number): Promise<void> => {
    const sendLines = (lines: readonly string[], key: string) =>
      rawRequest(t, port, `${lines.join('\r\n')}\r\nX-Api-Key: ${key}\r\n\r\n`);

    const successful: string[] = [];
    for (const lines of EVASIONS) {
      reached.length = 0;
      await sendLines(lines, String(port));
      // Traefik resolves dot segments itself, so that the application gets a path without a limit.
      if (reached.some((target) => target.includes('api')))
        successful.push(lines.join(', ').slice(0, 100));
    }
    assert.deepEqual(successful, []);

    const valid = [
      ['GET /api/.well-known/a..b/...?next=/../x HTTP/1.1', HOST],
      ['GET http://example.com/api/orders HTTP/1.1', HOST],
      [ORDERS, HOST, ...LARGE_FIELDS],
    ];
    for (const lines of valid)
      assert.equal((await sendLines(lines, `${port}-valid`)).status, 200, lines[0]);

    const forged = {
      Forwarded: 'host=forged.example',
      'X-Rewrite-URL': '/api/forged',
      'X-Forwarded-Uri': '/api/forged',
      'X-Forwarded-Method': 'forged',
    };
    const own = { Host: 'example.com', 'X-Api-Key': `${port}-fresh` };
    const headers = { ...own, 'X-Forwarded-Host': 'forged.example', ...forged };
    assert.equal((await request({ port, path: '/other', headers })).text(), 'hello');

    const unlimited = await send(port, String(port), '/other');
    assert.equal(unlimited.status, 200);
    assert.equal(unlimited.header('ratelimit') ?? '', '');
  };

  /** Returns the customer headers with a value in each request that reaches the application. */
  const namedFor = async (t: TestContext, port: number, key: string, lines: readonly string[]) => {
    received.length = 0;
    // A stranger gets a new key each time, so that no 429 hides a forgery.
    const sent = key in CUSTOMERS ? key : randomUUID();
    const head = ['GET /api/who HTTP/1.1', HOST, `X-Api-Key: ${sent}`, ...lines];
    await rawRequest(t, port, `${head.join('\r\n')}\r\n\r\n`);
    return received.map((json) => {
      const fields = Object.entries(JSON.parse(json));
      return Object.fromEntries(fields.filter(([name, value]) => /customer/.test(name) && value));
    });
  };

  /** Asserts that a request reaches the application with its true customer, or not at all. */
  const assertNoForgery = async (t: TestContext, port: number, named = NAMED): Promise<void> => {
    for (const [key, expected] of Object.entries(named)) {
      assert.deepEqual(await namedFor(t, port, key, []), [expected]);
      assert.deepEqual(await namedFor(t, port, key, ['X-Customer-Team: forged']), [expected]);
      for (const lines of FORGERIES) {
        const arrived = await namedFor(t, port, key, lines);
        if (arrived.length > 0) assert.deepEqual(arrived, [expected], `${key}: ${lines}`);
      }
    }
  };

  const assertNothingArrives = async (t: TestContext, port: number): Promise<void> => {
    for (const lines of FORGERIES) assert.deepEqual(await namedFor(t, port, 'member', lines), []);
  };

  const startNginx = (
    t: TestContext,
    port: number,
    servers: string,
    readyStatus?: number,
  ): Promise<void> => {
    const temp = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
      (name) => `${name}_temp_path DIR/temp/${name};`,
    );
    const around =
      'daemon off; pid DIR/pid; error_log DIR/error.log; events {} ' +
      `http { access_log off; ${temp.join(' ')}`;
    const named = servers.replace('location / {', 'server_name example.com; location / {');
    const files = { 'nginx.conf': `${around} ${named} ${documented('default_server', port)} }` };
    return startFrontProxy(
      t,
      requireServer('nginx'),
      port,
      files,
      ['-p', 'DIR', '-c', 'DIR/nginx.conf', '-e', 'DIR/error.log'],
      readyStatus,
    );
  };

  /** The configuration of nginx that allows requests while Sluice is unreachable. */
  const failingOpen = (port: number, checksPort: number): string =>
    documented('auth_request', port, checksPort)
      .replace('internal;', 'internal; error_page 502 504 = @unchecked;')
      .replace('location @denied', `${documented('location @unchecked', port)} location @denied`);

  it('nginx', async (t) => {
    const port = await freePort();
    await startNginx(t, port, documented('auth_request', port));
    const [allowed, denied] = await exhaust(port);
    assert.match(allowed.header('ratelimit') ?? '', /^"per-key";a=3;/);
    assert.equal(denied.header('content-type'), 'application/problem+json');
    await assertNoEvasion(t, port);
    await assertNoForgery(t, port);
  });

  it('nginx names the customer after an internal redirect, and with underscores', async (t) => {
    const port = await freePort();
    const redirect = 'location = /api/who { try_files /missing /index; }';
    const servers = documented('auth_request', port).replace('location @denied', `${redirect} $&`);
    await startNginx(t, port, `underscores_in_headers on; ignore_invalid_headers off; ${servers}`);
    await assertNoForgery(t, port);
  });

  it('nginx forwards nothing while Sluice is unreachable', async (t) => {
    const port = await freePort();
    await startNginx(t, port, documented('auth_request', port, await freePort()), 500);
    await assertNothingArrives(t, port);
  });

  it('nginx with @unchecked, which no client can trigger', async (t) => {
    const port = await freePort();
    await startNginx(t, port, failingOpen(port, checks));
    await exhaust(port);
    await assertNoEvasion(t, port);
  });

  it('nginx with @unchecked, while Sluice is unreachable', async (t) => {
    const port = await freePort();
    await startNginx(t, port, failingOpen(port, await freePort()));
    assert.equal((await send(port, 'any')).text(), 'hello');
    await assertNoForgery(t, port, { member: {} });
  });

  /** Starts Caddy with a site block for example.com. */
  const startCaddy = (
    t: TestContext,
    port: number,
    block: string,
    readyStatus?: number,
  ): Promise<void> => {
    const local = block.replace('example.com {', `http://example.com:${port} {`);
    const files = { Caddyfile: `{\n\tadmin off\n}\n${local}`, 'index.php': '' };
    return startFrontProxy(t, requireServer('caddy'), port, files, ['run'], readyStatus);
  };

  it('Caddy', async (t) => {
    const port = await freePort();
    await startCaddy(t, port, documented('forward_auth', port));
    const [allowed, denied] = await exhaust(port);
    assert.match(allowed.header('ratelimit') ?? '', /^"per-key";a=3;/);
    assert.match(denied.text(), /"violated-policies":\["per-key"\]/);
    await assertNoEvasion(t, port);
    assert.equal((await send(port, String(port), '/api/orders?deniedStatus=403')).status, 429);
    await assertNoForgery(t, port);
  });

  it('Caddy forwards nothing while Sluice is unreachable', async (t) => {
    const port = await freePort();
    await startCaddy(t, port, documented('forward_auth', port, await freePort()), 502);
    await assertNothingArrives(t, port);
  });

  /** Directives of existing sites. `APP` stands for the address of the application. */
  const caddySites = {
    handle: 'handle /api/* {\n reverse_proxy APP\n}',
    'a handle for all paths': 'handle {\n reverse_proxy APP\n}',
    handle_path: 'handle_path /api/* {\n reverse_proxy APP\n}',
    route: 'route /api/* {\n reverse_proxy APP\n}',
    rewrite: 'rewrite * /index.php?q={path}',
    uri: 'uri strip_prefix /api',
    method: 'method PUT',
    'a front controller': 'root * DIR\n try_files {path} /index.php\n reverse_proxy *.php APP',
  };
  for (const [title, directives] of Object.entries(caddySites)) {
    it(`Caddy checks the request of the client on a site with ${title}`, async (t) => {
      const port = await freePort();
      const own = directives.replace('APP', siteUrl());
      await startCaddy(t, port, documented('forward_auth', port).replace(/\}\s*$/, `${own}\n}`));
      await exhaust(port);

      const forged = { Forwarded: 'host=forged.example', 'X-Forwarded-Uri': '/forged' };
      const headers = { Host: 'example.com', 'X-Api-Key': `${port}-fresh`, ...forged };
      assert.equal((await request({ port, path: '/api/orders', headers })).text(), 'hello');
      assert.equal((await request({ port, method: 'DELETE', headers })).status, 403);
      assert.equal((await send(port, String(port), '/other')).status, 200);
      await assertNoForgery(t, port);
    });
  }

  it('Caddy reports the quota in a handle that repeats the route', async (t) => {
    const port = await freePort();
    const recipe = documented('forward_auth', port);
    const fromRoute = recipe.slice(recipe.indexOf('route {'));
    await startCaddy(t, port, recipe.replace(/\}\s*$/, `handle /api/* {\n${fromRoute}\n}`));
    const [allowed] = await exhaust(port);
    assert.match(allowed.header('ratelimit') ?? '', /^"per-key";a=3;/);
  });

  const startTraefik = (
    t: TestContext,
    port: number,
    checksPort: number,
    readyStatus?: number,
  ): Promise<void> => {
    const service = `  services: { app: { loadBalancer: { servers: [{ url: "${siteUrl()}" }] } } }`;
    const recipe = documented('forwardAuth:\n        address', port, checksPort);
    const files = { 'dynamic.yaml': `${recipe}${service}\n` };
    return startFrontProxy(
      t,
      requireServer('traefik'),
      port,
      files,
      [
        `--entryPoints.web.address=127.0.0.1:${port}`,
        '--providers.file.filename=DIR/dynamic.yaml',
        '--global.checkNewVersion=false',
      ],
      readyStatus,
    );
  };

  it('Traefik forwards nothing while Sluice is unreachable', async (t) => {
    const port = await freePort();
    await startTraefik(t, port, await freePort(), 500);
    await assertNothingArrives(t, port);
  });

  it('Traefik, whose token reaches neither the application nor the client', async (t) => {
    const checksPort = await freePort();
    await using _guarded = await startSluice(checksPort, TOKEN);
    const port = await freePort();
    await startTraefik(t, port, checksPort);
    await assertNoForgery(t, port);
    received.length = 0;
    const [allowed, denied] = await exhaust(port);
    assert.match(denied.text(), /"violated-policies":\["per-key"\]/);
    await assertNoEvasion(t, port);

    const ownFields = [
      { 'X-Sluice-Token': 'wrong' },
      { Connection: 'X-Sluice-Token' },
      { Connection: 'Upgrade', Upgrade: 'websocket' },
    ];
    const replies = [allowed, denied];
    for (const fields of ownFields) {
      replies.push(await request({ port, headers: { Host: 'example.com', ...fields } }));
    }
    assert.ok(received.length > RATE);
    assert.doesNotMatch(received.join(), RegExp(`x-sluice-token|${TOKEN}`, 'i'));
    for (const reply of replies) {
      assert.equal(reply.header('x-sluice-token'), undefined);
      assert.doesNotMatch(reply.text(), RegExp(TOKEN));
    }
  });
});

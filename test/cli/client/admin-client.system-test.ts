/** How the commands reach the admin listener: the URL in `--admin`, the token, and connections. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { createServer as createHttpServer, request as forward } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { callAdmin } from '../../../src/cli/client/admin-client.ts';
import { parseAdminFlag } from '../../../src/cli/client/admin-listener.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import {
  ANY_PORTS,
  runSluice,
  startAsChildProcess,
} from '../../support/instances/gateway-process.ts';
import { SHOP } from '../../support/instances/shop.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const TOKEN = 'a-token-long-enough';
/** The connections that a command opens at the same time. */
const MAX_CONNECTIONS = 60;

const start = () => startInProcess({ ...SHOP, admin: { listen: '127.0.0.1:0', token: TOKEN } });

describe('an https URL in --admin', () => {
  it('works in each command, and only with a valid certificate', async (t) => {
    await using app = await start();
    const { dir, ca, cert, key } = await createCertificates();
    t.after(() => rmSync(dir, { recursive: true }));

    // Like an ingress, the proxy serves the admin API below a path.
    const hosts: (string | undefined)[] = [];
    const pem = { cert: readFileSync(cert), key: readFileSync(key) };
    await using proxy = createServer(pem, (incoming, outgoing) => {
      const { url = '', method, headers } = incoming;
      hosts.push(headers.host);
      const target = app.adminUrl + (/^\/sluice(\/.*)/.exec(url)?.[1] ?? '/unknown');
      incoming.pipe(
        forward(target, { method, headers }, (reply) =>
          reply.pipe(outgoing.writeHead(reply.statusCode ?? 502)),
        ),
      );
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const { port } = proxy.address() as AddressInfo;
    const run = (line: string, host: string, env: object) =>
      runSluice([...line.split(' '), '--admin', `https://${host}:${port}/sluice/`], {
        env: { SLUICE_ADMIN_TOKEN: TOKEN, ...env },
      });
    const trusting = { NODE_EXTRA_CA_CERTS: ca };

    const [unknownIssuer, otherName] = await Promise.all([
      run('status', '127.0.0.1', { NODE_TLS_REJECT_UNAUTHORIZED: '0' }),
      run('status', 'localhost', trusting),
    ]);
    assert.match(unknownIssuer.stderr, /certificate .*NODE_EXTRA_CA_CERTS/);
    assert.match(otherName.stderr, /certificate .*does not match/);
    assert.deepEqual([unknownIssuer.code, otherName.code, hosts.length], [1, 1, 0]);

    const lines = ['healthcheck', 'status', 'top --once', 'quota 192.0.2.1', 'customer list'];
    for (const line of [...lines, 'block 192.0.2.1', 'block --list', 'unblock 192.0.2.1']) {
      const { code, stderr } = await run(line, '127.0.0.1', trusting);
      assert.deepEqual([code, stderr], [0, ''], line);
    }
    assert.deepEqual(new Set(hosts), new Set([`127.0.0.1:${port}`]));
  });

  it('is explained if the listener has no TLS', async () => {
    await using app = await start();
    const { stderr } = await runInProcess([
      'status',
      '--admin',
      `https://127.0.0.1:${app.adminPort}`,
    ]);
    assert.match(stderr, /does not use TLS \(use http:\/\/\)\n$/);
  });
});

describe('SLUICE_ADMIN_TOKEN', () => {
  it('is not asked for after a reload has removed the last token', async () => {
    const config = { ...ANY_PORTS, routes: [{ respond: {} }] };
    await using gateway = await startAsChildProcess({
      config: { ...config, admin: { ...ANY_PORTS.admin, token: TOKEN } },
    });
    assert.ok(gateway.configFile);
    writeFileSync(gateway.configFile, JSON.stringify(config));
    gateway.signal('SIGHUP');
    await eventually('the reload', () => logLines(gateway).some(({ msg }) => msg === 'reloaded'));

    const admin = ['--admin', `http://127.0.0.1:${gateway.adminPort}`];
    for (const [command, token] of [
      [['status'], ''],
      [['block', '--list'], TOKEN],
    ] as const) {
      const env = { SLUICE_ADMIN_TOKEN: token };
      const { stderr } = await runInProcess([...command, ...admin], { env });
      assert.match(stderr, /a reload has removed the last token; add a new token/);
    }
  });

  it('is reported as missing, refused or invalid, and may end with a line break', async () => {
    await using app = await start();
    for (const [token, expected] of [
      ['', /requires a token: set SLUICE_ADMIN_TOKEN\n$/],
      ['an-old-secret-token', /refused the token in SLUICE_ADMIN_TOKEN/],
      ['“a-quoted-secret”', /SLUICE_ADMIN_TOKEN: the token must not contain/],
      [`literal:${TOKEN}`, /refused the token/],
      [`${TOKEN}\r\n`, /^$/],
    ] as const) {
      const { stderr } = await runInProcess(['block', '--list', '--admin', app.adminUrl], {
        env: { SLUICE_ADMIN_TOKEN: token },
      });
      assert.match(stderr, expected);
      assert.doesNotMatch(stderr, /secret/);
    }
  });
});

describe('sluice unblock', () => {
  it('reads the list of blocks once for all hashes', async () => {
    await using app = await startInProcess(SHOP);
    const paths: (string | undefined)[] = [];
    await using proxy = createHttpServer((incoming, outgoing) => {
      const { url, method, headers } = incoming;
      paths.push(url);
      incoming.pipe(
        forward(`${app.adminUrl}${url}`, { method, headers }, (reply) =>
          reply.pipe(outgoing.writeHead(reply.statusCode ?? 502)),
        ),
      );
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const admin = ['--admin', `127.0.0.1:${(proxy.address() as AddressInfo).port}`];

    const keys = ['first-key', 'second-key', 'third-key'];
    await runInProcess(['block', ...keys.map((key) => `header:x-api-key=${key}`), ...admin]);
    const { code, stderr } = await runInProcess(['unblock', ...keys.map(hashText), ...admin]);
    assert.deepEqual([code, stderr], [0, '']);
    assert.equal(paths.filter((path) => path === '/v1/blocked').length, 1);
  });
});

describe('many calls at the same time', () => {
  it('stay within the connections that an instance allows', async () => {
    const names = Array.from({ length: 500 }, (_, i) => `limit-${i}`);
    await using app = await startInProcess({
      routes: names.map((name) => ({ match: { path: `/${name}` }, respond: {}, limits: [name] })),
      limits: Object.fromEntries(names.map((name) => [name, { key: 'ip', rate: '5/1h' }])),
    });

    const admin = `127.0.0.1:${app.adminPort}`;
    const { code, stdout, stderr } = await runSluice(['top', '--once', '--json', '--admin', admin]);
    assert.deepEqual([code, stderr], [0, '']);
    const lines = stdout.trimEnd().split('\n');
    assert.deepEqual(
      lines.map((line) => JSON.parse(line).limit),
      names,
    );
  });

  it('wait for a connection without a timeout, and get one after others have failed', async (t) => {
    const timeouts = t.mock.method(systemClock, 'after');
    const held: ServerResponse[] = [];
    await using slow = createHttpServer((_, response) => held.push(response));
    await once(slow.listen(0, '127.0.0.1'), 'listening');
    const admin = parseAdminFlag(`127.0.0.1:${(slow.address() as AddressInfo).port}`);

    const call = () => callAdmin(admin, '/', { timeoutMs: PATIENCE_MS });
    const results = Promise.allSettled(Array.from({ length: MAX_CONNECTIONS + 10 }, call));
    await eventually('the first calls', () => held.length >= MAX_CONNECTIONS);
    const started = timeouts.mock.calls.filter(({ arguments: [ms] }) => ms === PATIENCE_MS).length;

    for (const response of held.splice(0, MAX_CONNECTIONS)) response.destroy();
    await eventually('the other calls', () => held.length === 10);
    for (const response of held) response.end('{}');

    const answered = (await results).filter(({ status }) => status === 'fulfilled');
    assert.deepEqual([started, answered.length], [MAX_CONNECTIONS, 10]);
    assert.equal(held[0]?.req.headers.connection, 'close');
  });
});

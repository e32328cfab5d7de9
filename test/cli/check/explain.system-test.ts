/** `sluice explain`: what it prints about a request, without a running instance. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { ExplainFlags } from '../../../src/cli/check/explain.ts';
import { explainCommand } from '../../../src/cli/check/explain.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Issuer } from '../../support/stand-ins/issuer.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';

const env = { SLUICE_ADMIN_TOKEN: 'a-token-long-enough', SLUICE_REDIS_URL: 'redis://127.0.0.1:1' };
const API_KEYS = 'config/examples/api-keys.yaml';

describe('sluice explain', () => {
  const explain = (...args: string[]) =>
    runInProcess(['explain', '--config', API_KEYS, ...args], { env });

  it('shows route, limits, keys and policies of a request', async () => {
    const { code, stdout, stderr } = await explain(
      '-H',
      'X-API-Key: k1',
      'http://api.example.com/v1/orders?x=1',
    );
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(stdout, /^request {3}GET \/v1\/orders on api\.example\.com from 127\.0\.0\.1$/m);
    assert.match(stdout, /^route {5}\S+$/m);
    assert.match(stdout, /^ {2}key {6}k1$/m);
    assert.match(stdout, /^ {2}policy {3}\d+\/\S+/m);
  });

  it('prints the same as JSON', async () => {
    const { code, stdout } = await explain(
      '--json',
      '-H',
      'X-API-Key: k1',
      'http://api.example.com/v1/orders',
    );
    assert.equal(code, 0);
    const { method, route, limits } = JSON.parse(stdout) as {
      method: string;
      route: string;
      limits: { key: string; applies: boolean }[];
    };
    assert.equal(method, 'GET');
    assert.ok(route);
    assert.deepEqual(
      limits.map(({ key, applies }) => [key, applies]),
      [
        ['k1', true],
        ['127.0.0.1', true],
      ],
    );
  });

  it('finds blocked and exempt clients', async () => {
    const folder = temporaryFolder('explain');
    const config = join(folder, 'sluice.yaml');
    const limits = '{ all: { key: ip, rate: 1/1m } }';
    writeFileSync(
      config,
      `{ block: [10.0.0.1], exempt: [10.0.0.2], ` +
        `routes: [{ respond: {}, limits: [all] }], limits: ${limits} }`,
    );
    const from = async (client: string) =>
      (await runInProcess(['explain', '-c', config, '--client-ip', client, 'http://a/'])).stdout;
    assert.match(await from('10.0.0.1'), /^response {2}403 This client is blocked\.$/m);
    assert.match(await from('10.0.0.2'), /does not apply: the client is exempt/);
  });

  it('reads sluice.yaml in the working directory by default', async () => {
    const cwd = temporaryFolder('explain');
    const missing = await runSluice(['explain', 'http://a/'], { cwd });
    assert.equal(missing.code, 1);
    assert.match(missing.stderr, /^sluice: sluice\.yaml does not exist .*--config FILE URL\)\n$/);

    writeFileSync(join(cwd, 'sluice.yaml'), 'routes: [{ name: found, respond: {} }]');
    const { stdout } = await runSluice(['explain', 'http://a/'], { cwd });
    assert.match(stdout, /^route {5}found$/m);
  });

  it('reports a request without a route', async () => {
    const { code, stdout } = await explain('http://elsewhere.example/');
    assert.equal(code, 0);
    assert.match(stdout, /route {5}none \(404\)/);
  });

  it('needs no Redis and no peers', async () => {
    const sharings = ['local', 'redis', 'mesh', 'gossip', 'leader', 'random-leaders'];
    const config = {
      redis: { url: 'redis://127.0.0.1:1' },
      etcd: { endpoints: ['http://127.0.0.1:1'], keyPrefix: 'shop' },
      peers: { listen: '127.0.0.1:1', discovery: { registry: 'etcd' } },
      upstreams: { app: { servers: ['http://127.0.0.1:1'] } },
      routes: [{ upstream: 'app', limits: sharings }],
      limits: Object.fromEntries(
        sharings.map((sharing) => [sharing, { key: 'ip', rate: '9/1m', sharing }]),
      ),
    };
    const folder = temporaryFolder('explain');
    const file = join(folder, 'sluice.yaml');
    writeFileSync(file, JSON.stringify(config));
    const { stdout, stderr } = await runInProcess(['explain', '-c', file, 'http://localhost/']);
    assert.equal(stderr, '');
    assert.deepEqual(
      Array.from(stdout.matchAll(/^limit {5}\S+ \((\S+),/gm), ([, sharing]) => sharing),
      sharings,
    );
  });

  const bad: readonly (readonly [flags: Partial<ExplainFlags>, url: string, message: RegExp])[] = [
    [{}, 'http://:80:80/', /"http:\/\/:80:80\/" is not a URL/],
    [{}, 'ftp://x/', /"ftp:\/\/x\/" is not an http URL/],
    [{}, '/a', /"\/a" has no host/],
    [{}, '', /"" is not a URL/],
    [{}, 'http://x/%00', /path/],
    [{ header: ['x-api-key'] }, 'http://x/', /-H "x-api-key" is not a header/],
    [{ header: ['x-api-key: a\nb: c'] }, 'http://x/', /-H "x-api-key: a\\nb: c" is not a header/],
    [{ request: 'G ET' }, 'http://x/', /-X "G ET" is not a method/],
    [{ clientIp: '1.2.3' }, 'http://x/', /client address is not an IP address/],
  ];
  for (const [flags, url, message] of bad) {
    it(`rejects ${JSON.stringify({ ...flags, url })}`, async () => {
      const defaults = {
        config: 'config/sluice.yaml',
        request: 'GET',
        header: [],
        clientIp: '127.0.0.1',
      };
      await assert.rejects(explainCommand(url, { ...defaults, ...flags }), {
        code: 'SLUICE_USAGE',
        message,
      });
    });
  }

  it('reports errors in the file', async () => {
    const { code, stderr } = await runInProcess([
      'explain',
      '-c',
      'test/config/invalid/bad-rate.yaml',
      'http://x/',
    ]);
    assert.equal(code, 1);
    assert.match(stderr, /bad-rate\.yaml:11:19: /);
  });
});

describe('sluice explain with a JWT', () => {
  function explain({ jwt }: Issuer, token: string) {
    const config = join(temporaryFolder('explain'), 'sluice.yaml');
    const settings = {
      jwt,
      block: ['jwt:sub=fired'],
      routes: [{ respond: {}, limits: ['per-user'] }],
      limits: { 'per-user': { key: 'jwt:sub', rate: '1/1m' } },
    };
    writeFileSync(config, JSON.stringify(settings));
    const header = `authorization: Bearer ${token}`;
    return runInProcess(['explain', '--config', config, '-H', header, 'http://a/']);
  }

  it('tells valid, expired, forged and blocked tokens apart', async () => {
    await using issuer = await startIssuer();
    await using stranger = await startIssuer();
    for (const [token, expected] of [
      [await issuer.sign(), /^ {2}key {6}42$/m],
      [await issuer.sign({ exp: 1 }), /^response {2}401 .*expired/m],
      [await issuer.sign({}, stranger.key), /^response {2}401 .*signature/m],
      [await issuer.sign({ sub: 'fired' }), /^response {2}403 /m],
    ] as const) {
      const { code, stdout } = await explain(issuer, token);
      assert.equal(code, 0);
      assert.match(stdout, expected);
      assert.doesNotMatch(stdout, /unless the customer/);
    }
  });

  it('warns if the keys of the issuer cannot be loaded', async () => {
    await using issuer = await startIssuer();
    issuer.works = false;
    const { stdout, stderr } = await explain(issuer, await issuer.sign());
    assert.match(stdout, /^response {2}503 /m);
    assert.match(stderr, /cannot verify the token.*status 503.*POST \/v1\/explain/);
  });

  it('does not ask the issuer about another credential', async () => {
    await using issuer = await startIssuer();
    assert.equal((await explain(issuer, 'an-api-key')).code, 0);
    assert.equal(issuer.requests, 0);
  });
});

/**
 * The npm package, installed from its tarball into an empty folder, on the oldest release of each
 * Node.js version that `engines` lists: the program, and the library for applications. This
 * downloads Node.js.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { buildSync } from 'esbuild';
import { Link } from '../../../test/support/clients/hostile-link.ts';
import { request } from '../../../test/support/clients/http.ts';
import { sendAndReset } from '../../../test/support/clients/resets.ts';
import { createCertificates } from '../../../test/support/inputs/certificates.ts';
import { plainRecord, RECORD, requestHead } from '../../../test/support/inputs/wire.ts';
import { runSluice, startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import type { Redis } from '../../../test/support/servers/redis.ts';
import { startRedis } from '../../../test/support/servers/redis.ts';
import { startUpstream } from '../../../test/support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../../test/support/time/endless-window.ts';
import { eventually } from '../../../test/support/time/eventually.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const { engines, version }: { engines: { node: string }; version: string } = manifestIn(ROOT);
const SUPPORTED = engines.node.match(/\d+\.\d+\.\d+/g) ?? [];
const [OLDEST = ''] = SUPPORTED;
const UNSUPPORTED = ['10.24.1', '20.20.2'];

/**
 * Allows three of five calls. Prints what is left of the limiter: ioredis needs some milliseconds
 * to close its connection.
 */
const APPLICATION = `
const { createLimiter } = require('sluice-gateway');

(async () => {
  const limiter = createLimiter({ name: process.argv[2], rate: '3/1h', redis: process.env.REDIS_URL });
  const calls = await Promise.all(Array.from({ length: 5 }, () => limiter.take('a')));
  await limiter.close();
  const pause = () => new Promise((resolve) => setTimeout(resolve, 10));
  let resources;
  for (let i = 0; i < 100 && resources?.length !== 0; i++) {
    await pause();
    // ioredis opens the standard error stream.
    resources = process.getActiveResourcesInfo().filter((name) => name !== 'PipeWrap');
  }
  const isOne = (await import('sluice-gateway')).createLimiter === createLimiter;
  console.log(JSON.stringify({ allowed: calls.filter((call) => call.allowed).length, resources, isOne }));
})();
`;

/**
 * A client pipelines requests behind one that never ends, and leaves. Prints the status that a
 * visitor gets before and after that. Old versions of Node.js never close the queued responses.
 */
const PIPELINING = `
const { once } = require('node:events');
const { createServer } = require('node:http');
const { connect } = require('node:net');
const { createLimiter } = require('sluice-gateway');

const PERMITS = 32;
const limit = createLimiter({ key: 'global', algorithm: 'concurrency', max: PERMITS }).express();
let handled = 0;
const server = createServer((request, response) => {
  if (request.url === '/endless') return;
  limit(request, response, () => {
    response.end();
    if (++handled === PERMITS) server.emit('full', request.socket);
  });
});

server.listen(0, '127.0.0.1', async () => {
  const { port } = server.address();
  const visit = async () => (await fetch('http://127.0.0.1:' + port)).status;
  const get = (path) => 'GET ' + path + ' HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n';

  const client = connect(port, '127.0.0.1');
  client.write(get('/endless') + get('/').repeat(PERMITS));
  const [connection] = await once(server, 'full');
  const before = await visit();

  client.end();
  await once(connection, 'close');
  console.log(before, await visit());
  server.close().closeAllConnections();
});
`;

const JEST_TEST = `
const { createLimiter } = require('sluice-gateway');

// ioredis needs the real nextTick.
beforeEach(() => jest.useFakeTimers({ doNotFake: ['nextTick'] }));

test.each([undefined, process.env.REDIS_URL])('Redis: %s', async (redis) => {
  const limiter = createLimiter({ name: 'jest', rate: '2/10s', redis });
  const isAllowed = async () => (await limiter.take('a')).allowed;
  expect([await isAllowed(), await isAllowed(), await isAllowed()]).toEqual([true, true, false]);
  jest.advanceTimersByTime(11_000);
  if (redis === undefined) expect(await isAllowed()).toBe(true);
  await limiter.close();
});
`;

function manifestIn(folder: string) {
  return JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
}

async function npm(cwd: string, ...args: readonly string[]): Promise<void> {
  await promisify(execFile)('npm', [...args, '--loglevel=error', '--no-audit', '--no-fund'], {
    cwd,
  });
}

describe('the npm package', { concurrency: 3 }, () => {
  const dir = temporaryFolder('package');
  const archive = join(dir, `sluice-gateway-${version}.tgz`);
  const app = join(dir, 'app');
  const sluice = join(app, 'node_modules/.bin/sluice');
  /** Not in a parent folder of the application, which could import them. */
  const tools = join(dir, 'tools/node_modules');
  const node = (release: string): string => join(tools, `node-${release}/bin/node`);
  const anyPort = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];
  let redis: Redis;

  async function installPackage(): Promise<void> {
    await promisify(execFile)('npm', ['run', 'package', '--', dir], { cwd: ROOT });
    await npm(app, 'install', '--prefix', app, archive);
  }

  before(async () => {
    redis = await startRedis();
    for (const folder of [app, tools]) mkdirSync(folder, { recursive: true });
    const build = `node-${process.platform}-${process.arch}`;
    const releases = [...SUPPORTED, ...UNSUPPORTED].map(
      (release) => `node-${release}@npm:${build}@${release}`,
    );
    await Promise.all([
      npm(dir, 'install', '--prefix', join(dir, 'tools'), ...releases, 'jest@30'),
      installPackage(),
    ]);
    writeFileSync(join(app, 'app.cjs'), APPLICATION);
    writeFileSync(join(app, 'pipelining.cjs'), PIPELINING);
    writeFileSync(join(app, 'limiter.test.js'), JEST_TEST);
  });
  after(async () => {
    await redis.stop();
  });

  async function runApplication(file: string, release: string, name: string): Promise<void> {
    const options = { program: [node(release), file], cwd: dir, env: { REDIS_URL: redis.url } };
    const { stdout, stderr } = await runSluice([name], options);
    assert.equal(stderr, '');
    assert.deepEqual(JSON.parse(stdout), { allowed: 3, resources: [], isOne: true });
  }

  for (const release of SUPPORTED) {
    it(`runs on Node.js ${release}`, async () => {
      const program = [node(release), sluice];
      await using gateway = await startAsChildProcess({
        program,
        args: [...anyPort, '--redis', redis.url],
        cwd: app,
      });
      assert.match(
        (await request({ port: gateway.port })).header('RateLimit') ?? '',
        /^"per-client";a=\d;/,
      );
      for (const path of ['/', '/page/uplot.js', '/metrics', '/openapi.json']) {
        assert.equal((await request({ port: gateway.adminPort, path })).status, 200, path);
      }
      const admin = `127.0.0.1:${gateway.adminPort}`;
      const status = await runSluice(['status', '--admin', admin], { program, cwd: app });
      assert.deepEqual([status.code, status.stderr], [0, '']);
      assert.match(status.stdout, /^Healthy: 1 upstream/m);
      assert.equal(gateway.stderrWithoutGreeting(), '');
    });

    it(`runs workers on Node.js ${release}, and reloads`, async () => {
      const respondWith = (status: number) => ({
        listen: '127.0.0.1:0',
        admin: { listen: '127.0.0.1:0' },
        workers: 2,
        routes: [{ respond: { status } }],
      });
      await using gateway = await startAsChildProcess({
        program: [node(release), sluice],
        config: respondWith(204),
        cwd: app,
      });
      assert.equal((await request({ port: gateway.port })).status, 204);
      writeFileSync(gateway.configFile ?? '', JSON.stringify(respondWith(202)));
      gateway.signal('SIGHUP');
      await eventually(
        'the new route applies',
        async () => (await request({ port: gateway.port })).status === 202,
      );
      assert.equal(gateway.stderrWithoutGreeting(), '');
    });

    it(`serves TLS on Node.js ${release}, and survives resets`, async (t) => {
      const { cert, key, remove } = await createCertificates();
      t.after(remove);
      await using gateway = await startAsChildProcess({
        program: [node(release), sluice],
        config: {
          workers: 1,
          tls: { certificates: [{ cert, key }] },
          routes: [{ respond: { status: 204 } }],
        },
        cwd: app,
      });
      const { pid, port, adminPort } = gateway;
      const invalidRecord = plainRecord(RECORD.data, Buffer.alloc(32));

      for (const listener of [port, adminPort]) {
        await sendAndReset(pid, listener, requestHead('GET /healthz'));
      }
      for (const version of ['TLSv1.2', 'TLSv1.3'] as const) {
        for (const last of ['', invalidRecord]) {
          const link = await Link.dial(port, '127.0.0.1');
          await link.encrypt({ version, isAbandoned: true });
          await link.resetWith(last, pid);
        }

        const visitor = await Link.dial(port, '127.0.0.1');
        await visitor.encrypt({ version });
        await visitor.say(requestHead('GET /'));
        await visitor.expect('HTTP/1.1 204 ');
        visitor.close();
      }
      assert.equal(await gateway.stop(), 0);
      assert.doesNotMatch(gateway.stdout(), /"level":"error"/);
      assert.equal(gateway.stderrWithoutGreeting(), '');
    });

    it(`limits calls of an application on Node.js ${release}`, () =>
      runApplication(join(app, 'app.cjs'), release, release));

    it(`releases the permits of pipelined requests on Node.js ${release}`, async () => {
      const program = [node(release), join(app, 'pipelining.cjs')];
      const result = await runSluice([], { program, cwd: app });
      assert.deepEqual(result, { code: 0, stdout: '429 200\n', stderr: '' });
    });
  }

  it(`keeps a customer, a block and a quota over a restart on Node.js ${OLDEST}`, async () => {
    const home = temporaryFolder('home');
    const config = {
      listen: `127.0.0.1:${await freePort()}`,
      admin: { listen: `127.0.0.1:${await freePort()}` },
      workers: 1,
      customers: 'header:x-api-key',
      routes: [{ respond: { status: 204 }, requireCustomer: true, limits: ['monthly'] }],
      limits: { monthly: { key: 'header:x-api-key', rate: '2/1mo', calendar: MID_MONTH } },
    };
    writeFileSync(join(home, 'sluice.yaml'), JSON.stringify(config));
    const start = () =>
      startAsChildProcess({ program: [node(OLDEST), sluice], args: ['sluice.yaml'], cwd: home });
    const statusOf = async (port: number, key: string) =>
      (await request({ port, headers: { 'x-api-key': key } })).status;

    await using first = await start();
    for (const record of ['customers/ada', 'customers/eve', 'blocked/header:x-api-key=eve']) {
      const response = await fetch(`${first.adminUrl}/v1/${record}`, {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body: '{}',
      });
      assert.ok(response.ok, await response.text());
    }
    assert.equal(await statusOf(first.port, 'ada'), 204);
    assert.equal(await first.stop(), 0);
    assert.doesNotMatch(first.stdout(), /"level":"error"/);

    await using second = await start();
    assert.equal(await statusOf(second.port, 'ada'), 204);
    assert.equal(await statusOf(second.port, 'ada'), 429);
    assert.equal(await statusOf(second.port, 'eve'), 403);
    assert.equal(await statusOf(second.port, 'unknown'), 401);
  });

  it('runs from a checkout on the oldest Node.js that a checkout accepts', async () => {
    const program = [node('24.0.0'), join(ROOT, 'bin/sluice.cjs')];
    await using gateway = await startAsChildProcess({ program, args: anyPort });
    assert.equal((await request({ port: gateway.port })).status, 200);
  });

  it('limits calls in a bundle, which has no files beside it', async () => {
    const outfile = join(dir, 'bundle.cjs');
    buildSync({
      entryPoints: [join(app, 'app.cjs')],
      outfile,
      bundle: true,
      minify: true,
      platform: 'node',
    });
    await runApplication(outfile, OLDEST, 'bundle');
  });

  it('limits calls in tests with Jest and its timers', async () => {
    const program = [node(OLDEST), join(tools, 'jest/bin/jest.js')];
    const { code, stderr } = await runSluice(['--rootDir', app], {
      program,
      cwd: app,
      env: { REDIS_URL: redis.url },
    });
    assert.equal(code, 0, stderr);
  });

  it('names the required version of Node.js to applications', async () => {
    const { stderr } = await runSluice([], {
      program: [node('20.20.2'), join(app, 'app.cjs')],
      cwd: app,
    });
    assert.match(
      stderr,
      /^Error: sluice-gateway requires Node\.js 22\.13 or later, not v20\.20\.2$/m,
    );
  });

  it('installs only ioredis, in the version that the tests use', () => {
    const published = manifestIn(join(app, 'node_modules/sluice-gateway'));
    const tested = manifestIn(join(ROOT, 'node_modules/ioredis'));
    assert.deepEqual(published.dependencies, { ioredis: tested.version });
  });

  it('can be published, and has no settings for development', () => {
    const published = manifestIn(join(app, 'node_modules/sluice-gateway'));
    for (const field of ['private', 'scripts', 'devDependencies', 'allowScripts']) {
      assert.equal(published[field], undefined, field);
    }
  });

  it('is not built by npm pack, which names the right command', async () => {
    await assert.rejects(npm(ROOT, 'pack', '--dry-run'), /Use: npm run package/);
  });

  it('runs with npx, without a cache', async (t) => {
    const env = {
      PATH: `${dirname(node(OLDEST))}:${process.env['PATH']}`,
      npm_config_cache: join(dir, 'empty'),
      SLUICE_WARM_UP: '',
    };
    await using upstream = await startUpstream((_request, response) => void response.end());
    const args = ['--upstream', upstream.url, '--limit', '10/10s', ...anyPort];
    const program = ['npx', '--yes', `./${basename(archive)}`];
    const startedAt = performance.now();
    await using gateway = await startAsChildProcess({ program, args, cwd: dir, env });
    const statuses: number[] = [];
    for (let i = 0; i < 11; i++) statuses.push((await request({ port: gateway.port })).status);
    t.diagnostic(`throttles after ${((performance.now() - startedAt) / 1_000).toFixed(1)} s`);
    assert.deepEqual(statuses, [...Array(10).fill(200), 429]);
  });

  for (const release of UNSUPPORTED) {
    it(`prints one line on Node.js ${release}`, async () => {
      assert.deepEqual(await runSluice([], { program: [node(release), sluice], cwd: app }), {
        code: 1,
        stdout: '',
        stderr:
          `sluice: Node.js ${release} is too old, 22.13 or later is required ` +
          `(install a newer one)\n`,
      });
    });
  }
});

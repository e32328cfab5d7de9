/** `sluice healthcheck` for an instance that runs, drains, hangs or is down. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const config = (admin: object, upstream = 'http://127.0.0.1:1'): object => ({
  listen: '127.0.0.1:0',
  admin,
  upstreams: { app: { servers: [upstream] } },
  routes: [{ upstream: 'app', limits: ['l'] }],
  limits: { l: { key: 'ip', rate: '1000/1m' } },
});

describe('sluice healthcheck of a running instance', () => {
  let gateway: RunningApp;
  before(async () => {
    gateway = await startInProcess(config({ listen: '0.0.0.0:0', token: 'a-token-long-enough' }));
  });
  after(() => gateway[Symbol.asyncDispose]());

  it('prints one line, needs no token, and uses loopback for a wildcard address', async () => {
    assert.deepEqual(await runSluice(['healthcheck', '--admin', `0.0.0.0:${gateway.adminPort}`]), {
      code: 0,
      stdout: `healthy: http://127.0.0.1:${gateway.adminPort}/readyz responded with 200\n`,
      stderr: '',
    });
  });

  it('follows PROMETHEUS_ADDR without flags, as the image does for /bin/ratelimit', async () => {
    const env = { USE_PROMETHEUS: 'true', PROMETHEUS_ADDR: `:${gateway.adminPort}` };
    const { stdout } = await runInProcess(['healthcheck'], { env });
    assert.match(stdout, new RegExp(`^healthy: http://127.0.0.1:${gateway.adminPort}/`));
  });

  it('prefers --admin to the variables, and names a variable that is invalid', async () => {
    const env = { PROMETHEUS_ADDR: 'no address' };
    const admin = `127.0.0.1:${gateway.adminPort}`;
    assert.equal((await runInProcess(['healthcheck', '--admin', admin], { env })).code, 0);
    const { stderr } = await runInProcess(['healthcheck'], { env });
    assert.match(stderr, /^unhealthy: PROMETHEUS_ADDR: /);
  });

  it('asks port 9088, or 9090 with USE_PROMETHEUS', async () => {
    // Another program may use these ports, so only the address in the line is certain.
    const lineWith = async (USE_PROMETHEUS: string): Promise<string> => {
      const { stdout, stderr } = await runInProcess(['healthcheck'], { env: { USE_PROMETHEUS } });
      return stdout + stderr;
    };
    assert.match(await lineWith('false'), /127\.0\.0\.1:9088\/readyz/);
    assert.match(await lineWith('true'), /127\.0\.0\.1:9090\/readyz/);
  });
});

describe('sluice healthcheck --config', () => {
  const dir = temporaryFolder('healthcheck');

  it('reads the address from the file, even if the instance has rejected the file', async () => {
    const port = await freePort();
    await using gateway = await startInProcess(config({ listen: `127.0.0.1:${port}` }));
    const file = gateway.configFile ?? '';
    const healthy = `healthy: http://127.0.0.1:${port}/readyz responded with 200\n`;
    assert.equal((await runInProcess(['healthcheck', '--config', file])).stdout, healthy);
    writeFileSync(
      file,
      `admin: { listen: "127.0.0.1:${port}" }\nrotues: []\nlimits: { l: { rate: often } }\n`,
    );
    assert.equal((await runInProcess(['healthcheck', '-c', file])).stdout, healthy);
  });

  const bad: readonly (readonly [what: string, text: string, message: RegExp])[] = [
    [
      'names no address',
      'admin: { listen: nowhere }\n',
      /^unhealthy: \S+:1:18: "nowhere" is not a valid address[^\n]*\n$/,
    ],
    ['is not YAML', 'admin: { listen: "\n', /^unhealthy: \S+:\d+:\d+: [^\n]+\n$/],
  ];
  for (const [what, text, message] of bad) {
    it(`exits with 1 and one line if the file ${what}`, async () => {
      const file = join(dir, `${what.replaceAll(/\W/g, '-')}.yaml`);
      writeFileSync(file, text);
      const { code, stdout, stderr } = await runInProcess(['healthcheck', '--config', file]);
      assert.deepEqual([code, stdout], [1, '']);
      assert.match(stderr, message);
    });
  }

  it('exits with 1 and one line if the file is missing', async () => {
    const { code, stderr } = await runInProcess([
      'healthcheck',
      '--config',
      join(dir, 'none.yaml'),
    ]);
    assert.deepEqual(
      [code, stderr],
      [1, `unhealthy: ${dir}/none.yaml: cannot be read: the file does not exist\n`],
    );
  });
});

describe('sluice healthcheck of an instance that is not ready', () => {
  it('exits with 1 and the reason while the instance drains', async () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    await using upstream = await startUpstream(async (_request, response) => {
      await promise;
      response.end('finished');
    });
    await using gateway = await startInProcess(config({ listen: '127.0.0.1:0' }, upstream.url));
    const running = request({ port: gateway.port });
    await eventually('the request is upstream', () => upstream.requests === 1);
    const stopped = gateway.stop();
    const message = await eventually('it drains', async () => {
      const { code, stderr } = await runInProcess([
        'healthcheck',
        '--admin',
        `127.0.0.1:${gateway.adminPort}`,
      ]);
      return code === 1 ? stderr : undefined;
    });
    assert.match(
      message,
      /^unhealthy: http:\/\/127\.0\.0\.1:\d+\/readyz responded with 503: [^\n]+\n$/,
    );
    resolve();
    assert.equal((await running).status, 200);
    await stopped;
  });

  it('exits with 1 if the instance is down', async () => {
    const port = await freePort();
    const { code, stderr } = await runInProcess(['healthcheck', '--admin', `127.0.0.1:${port}`]);
    assert.equal(code, 1);
    assert.equal(
      stderr,
      `unhealthy: http://127.0.0.1:${port}/readyz cannot be reached: ` +
        `connect ECONNREFUSED 127.0.0.1:${port}\n`,
    );
  });

  it('exits with 1 if there is no response within 3 s', async () => {
    await using server = await startUpstream(() => {});
    const { port } = server;
    const { code, stderr } = await runInProcess(['healthcheck', '--admin', `127.0.0.1:${port}`]);
    assert.equal(code, 1);
    assert.match(stderr, /cannot be reached: no response within 3000 ms\n$/);
  });
});

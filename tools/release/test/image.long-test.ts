/**
 * Builds the Docker image, and runs it as its user, without capabilities and with a read-only root
 * filesystem.
 */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { request } from '../../../test/support/clients/http.ts';
import { end, spawnOwned } from '../../../test/support/machine/child.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { copyLibraries } from '../../../test/support/machine/libraries.ts';
import type { MemoryLimit } from '../../../test/support/machine/memory-limit.ts';
import { limitMemory, noMemoryLimit } from '../../../test/support/machine/memory-limit.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { startRedis } from '../../../test/support/servers/redis.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { startUpstream } from '../../../test/support/stand-ins/upstream.ts';
import { eventually } from '../../../test/support/time/eventually.ts';

const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));

/** The settings for container runtimes in the output of `buildah inspect`. */
interface ImageConfig {
  readonly User: string;
  readonly Env: readonly string[];
  readonly Entrypoint: readonly string[];
  readonly Cmd: readonly string[];
  readonly StopSignal: NodeJS.Signals;
  readonly Healthcheck: { readonly Test: readonly string[] };
}

/** Stores images and containers in a temporary folder. */
class ImageStore {
  readonly #folder = temporaryFolder('images');

  run(...args: readonly string[]): string {
    const store = [
      '--storage-driver',
      'vfs',
      '--root',
      join(this.#folder, 'root'),
      '--runroot',
      join(this.#folder, 'run'),
    ];
    return execFileSync(requireServer('buildah'), [...store, ...args], {
      cwd: CHECKOUT,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'pipe'],
    }).trim();
  }

  /**
   * Builds the Dockerfile without an image registry: both base images consist of files of this
   * machine.
   */
  buildDockerfile(tag: string): void {
    // Provides npm and its dependencies during the build.
    const mounts = ['/usr', '/etc/ssl', '/etc/alternatives']
      .filter(existsSync)
      .map((path) => `${path}:${path}:ro`);
    // Settings and cache of npm.
    for (const file of ['.npmrc', '.npm']) {
      if (existsSync(join(homedir(), file))) mounts.push(`${join(homedir(), file)}:/root/${file}`);
    }
    this.run(
      ...[
        'build',
        '--quiet',
        '--format',
        'docker',
        '--isolation',
        'chroot',
        '--network',
        'host',
        '--tag',
        tag,
      ],
      ...mounts.flatMap((mount) => ['--volume', mount]),
      `--build-arg=NODE_IMAGE=${this.#baseImage('node', layOutBuilder)}`,
      `--build-arg=BASE_IMAGE=${this.#baseImage('cc', layOutRuntime)}`,
      `--build-arg=NODE=/build/node_modules/node-linux-${process.arch}/bin/node`,
      '.',
    );
  }

  [Symbol.dispose](): void {
    this.run('rm', '--all');
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #baseImage(name: string, layOut: (root: string) => void): string {
    const root = join(this.#folder, name);
    mkdirSync(root);
    layOut(root);
    const container = this.run('from', 'scratch');
    this.run('copy', '--quiet', container, root, '/');
    this.run('commit', '--quiet', container, `localhost/${name}`);
    return `localhost/${name}`;
  }
}

function layOutBuilder(root: string): void {
  for (const folder of ['usr', 'etc', 'tmp', 'root']) mkdirSync(join(root, folder));
  for (const link of ['bin', 'lib', 'lib64', 'sbin']) symlinkSync(`usr/${link}`, join(root, link));
  for (const file of ['passwd', 'group', 'nsswitch.conf'])
    copyFileSync(join('/etc', file), join(root, 'etc', file));
}

/** Creates the part of gcr.io/distroless/cc that Node.js needs: shared libraries and a user. */
function layOutRuntime(root: string): void {
  for (const folder of ['etc', 'proc', 'sys', 'dev', 'tmp', 'usr', 'usr/bin'])
    mkdirSync(join(root, folder));
  symlinkSync('usr/bin', join(root, 'bin'));
  writeFileSync(
    join(root, 'etc/passwd'),
    'nonroot:x:65532:65532:nonroot:/home/nonroot:/sbin/nologin\n',
  );
  copyLibraries(process.execPath, root);
}

/**
 * Runs `command` in the image's root filesystem, mounted read-only. The process receives signals
 * directly.
 */
function start(
  root: string,
  { User, Env }: ImageConfig,
  command: readonly string[],
  memory?: MemoryLimit,
): ChildProcess {
  const script =
    (memory === undefined ? '' : `echo $$ > ${memory.processes}; `) +
    'mount --bind "$0" "$0"; mount --rbind /proc "$0/proc"; mount --rbind /sys "$0/sys"; ' +
    'mount --rbind /dev "$0/dev"; mount -o remount,bind,ro "$0"; ' +
    'user=$1; shift; exec chroot --userspec="$user" "$0" "$@"';
  return spawnOwned('unshare', ['--mount', 'sh', '-ec', script, root, User, ...command], {
    cwd: '/',
    env: Object.fromEntries(Env.map((variable) => variable.split(/=(.*)/s, 2))),
    stdio: ['ignore', 'pipe', 'pipe'],
  });
}

function outputOf(child: ChildProcess): { stdout: string; stderr: string } {
  const output = { stdout: '', stderr: '' };
  for (const stream of ['stdout', 'stderr'] as const) {
    child[stream]?.setEncoding('utf8').on('data', (text: string) => {
      output[stream] += text;
    });
  }
  return output;
}

describe('the image', {
  skip: process.getuid?.() === 0 ? false : 'buildah and chroot need root',
}, () => {
  let store: ImageStore;
  let root: string;
  let image: ImageConfig;
  before(() => {
    store = new ImageStore();
    store.buildDockerfile('localhost/sluice');
    const { Docker } = JSON.parse(store.run('inspect', '--type', 'image', 'localhost/sluice')) as {
      Docker: { config: ImageConfig };
    };
    image = Docker.config;
    root = store.run('mount', store.run('from', 'localhost/sluice'));
  });
  after(() => store[Symbol.dispose]());

  async function run(
    ...command: readonly string[]
  ): Promise<{ code: number | null; stdout: string; stderr: string }> {
    const child = start(root, image, command);
    const output = outputOf(child);
    await new Promise((resolve) => child.once('close', resolve));
    return { code: child.exitCode, ...output };
  }

  it('contains no shell, sources, development dependencies or writable files', () => {
    const names = readdirSync(root, { recursive: true, encoding: 'utf8' });
    assert.ok(names.includes('usr/local/lib/sluice/dist/main.js'));
    const unwanted = [
      /(^|\/)(sh|bash|npm|\.git|\.env|\.npmrc|typescript|playwright-core|test)$/,
      /\/sluice\/src\//,
      /\.([cm]?ts|map)$/,
    ];
    assert.deepEqual(
      names.filter((name) => unwanted.some((pattern) => pattern.test(name))),
      [],
    );
    const writable = names.filter((name) => {
      const path = join(root, name);
      if (name === 'tmp' || !existsSync(path)) return false;
      const { mode, uid } = statSync(path);
      return uid !== 0 || (mode & 0o022) !== 0;
    });
    assert.deepEqual(writable, []);
  });

  it('reports a missing configuration file', async () => {
    const { code, stderr } = await run(...image.Entrypoint, ...image.Cmd);
    assert.deepEqual(
      [code, stderr],
      [1, '/etc/sluice/sluice.yaml: cannot be read: the file does not exist\n'],
    );
  });

  it(
    'starts as /bin/ratelimit with any user ' + 'and the variables of envoyproxy/ratelimit',
    async () => {
      const Env = [...image.Env, 'REDIS_URL=redis:no-port'];
      const child = start(root, { ...image, Env, User: '65534:65534' }, ['/bin/ratelimit']);
      const output = outputOf(child);
      await new Promise((resolve) => child.once('close', resolve));
      assert.match(output.stderr, /^sluice: "\$\{REDIS_URL\}" has an invalid value/);
    },
  );

  it('restarts Node.js with a larger semi-space in a container of 512 MiB', {
    skip: noMemoryLimit ?? false,
  }, async () => {
    await using memory = limitMemory(512 * 1024 ** 2);
    const args = ['run', '--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];
    const gateway = start(root, image, [...image.Entrypoint, ...args], memory);
    try {
      const output = outputOf(gateway);
      await eventually('the gateway listens', () => {
        assert.equal(gateway.exitCode, null, output.stderr);
        return output.stderr.includes('listening on');
      });
      const environment = readFileSync(`/proc/${gateway.pid}/environ`, 'utf8');
      assert.match(environment, /NODE_OPTIONS=--max-semi-space-size=8 /);
    } finally {
      await end(gateway, 'SIGKILL');
    }
  });

  it('enforces limits, reports its health, and shuts down gracefully', async () => {
    const slowRequest = Promise.withResolvers<void>();
    let slowRequests = 0;
    await using redis = await startRedis();
    await using upstream = await startUpstream(async (incoming, response) => {
      if (incoming.url === '/slow') {
        slowRequests++;
        await slowRequest.promise;
      }
      response.end('hello');
    });
    const port = await freePort();
    const adminPort = await freePort();
    const config = {
      listen: `0.0.0.0:${port}`,
      admin: { listen: `0.0.0.0:${adminPort}`, token: 'a-token-long-enough' },
      redis: { url: redis.url },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [
        { match: { path: '/limited' }, upstream: 'app', limits: ['shared'] },
        { upstream: 'app' },
      ],
      limits: { shared: { key: 'ip', rate: '2/1h', sharing: 'redis', onFailure: 'deny' } },
    };
    writeFileSync(join(root, 'etc/sluice/sluice.yaml'), JSON.stringify(config));
    const gateway = start(root, image, [...image.Entrypoint, ...image.Cmd]);
    try {
      const output = outputOf(gateway);
      await eventually('the gateway listens', () => {
        assert.equal(gateway.exitCode, null, output.stderr);
        return output.stderr.includes('listening on');
      });
      const status = readFileSync(`/proc/${gateway.pid}/status`, 'utf8');
      assert.match(status, /^Uid:\t65532\t/m);
      assert.match(status, /^CapEff:\t0+$/m);

      const statuses: number[] = [];
      for (let i = 0; i < 3; i++) statuses.push((await request({ port, path: '/limited' })).status);
      assert.deepEqual(statuses, [200, 200, 429]);

      const [kind, ...healthcheck] = image.Healthcheck.Test;
      assert.equal(kind, 'CMD');
      const checkHealth = () => run(...healthcheck, '--config', '/etc/sluice/sluice.yaml');
      const healthy = `healthy: http://127.0.0.1:${adminPort}/readyz responded with 200\n`;
      assert.deepEqual(await checkHealth(), { code: 0, stdout: healthy, stderr: '' });

      const withToken = {
        ...image,
        Env: [...image.Env, `SLUICE_ADMIN_TOKEN=${config.admin.token}`],
      };
      const command = start(root, withToken, [
        'sluice',
        'status',
        '--admin',
        `127.0.0.1:${adminPort}`,
      ]);
      const report = outputOf(command);
      await once(command, 'close');
      assert.deepEqual([command.exitCode, report.stderr], [0, '']);
      assert.match(report.stdout, /^Healthy: 1 upstream/m);

      const slow = request({ port, path: '/slow' });
      await eventually('a request is in flight', () => slowRequests === 1);
      gateway.kill(image.StopSignal);
      await eventually('the health check fails', async () => (await checkHealth()).code === 1);
      slowRequest.resolve();
      assert.equal((await slow).text(), 'hello');
      await eventually('the gateway has exited', () => gateway.exitCode !== null);
      assert.equal(gateway.exitCode, 0, output.stderr);
    } finally {
      await end(gateway, 'SIGKILL');
    }
  });
});

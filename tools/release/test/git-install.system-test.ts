/**
 * Installs Sluice from a git URL into projects outside the checkout, with npm 10 on Node.js 20 and
 * with npm 11, and compares the result with the built package. This downloads Node.js and npm.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { delimiter, join } from 'node:path';
import { before, describe, it } from 'node:test';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import manifest from '../../../package.json' with { type: 'json' };
import { request } from '../../../test/support/clients/http.ts';
import { runSluice, startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { startUpstream } from '../../../test/support/stand-ins/upstream.ts';

const ROOT = join(import.meta.dirname, '../../..');
const ARCHIVE = `sluice-gateway-${manifest.version}.tgz`;
const NODE_20 = `node-20@npm:node-${process.platform}-${process.arch}@20.20.2`;
const NPM_VERSIONS = { 'npm-10': '10.8.2', 'npm-11': '11.19.1' };

/** Prints the statuses of two requests under a limit of one request. */
const APPLICATION = `
import { createLimiter } from 'sluice-gateway';

const limiter = createLimiter({ rate: '1/1h' });
const handle = limiter.fetch(() => new Response(), { key: () => 'a' });
const visit = async () => (await handle(new Request('http://localhost/'))).status;
console.log(await visit(), await visit());
await limiter.close();
`;

/** Drops what `npm run` passes on from the checkout, except where packages come from. */
const USER_ENV = Object.fromEntries(
  Object.entries(process.env).filter(
    ([name]) => !name.startsWith('npm_') || /_(registry|cache|userconfig)$/.test(name),
  ),
);

const run = promisify(execFile);

/** Commits the files of the checkout, with their uncommitted changes, to a new repository. */
async function copyRepository(folder: string): Promise<void> {
  const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard'];
  // More than half of the files are tests and pages, which each clone would copy again.
  const { stdout } = await run('git', [...list, ':!test', ':!docs'], { cwd: ROOT });
  const files = stdout.split('\0').slice(0, -1);
  for (const file of files.filter((file) => existsSync(join(ROOT, file)))) {
    cpSync(join(ROOT, file), join(folder, file));
  }

  // npm would take most of this test's time to install the tools that the build does not use.
  const { esbuild, node } = manifest.devDependencies;
  const lighter = { ...manifest, devDependencies: { esbuild, node } };
  writeFileSync(join(folder, 'package.json'), JSON.stringify(lighter));

  const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgSign=false'];
  const git = (...args: readonly string[]) =>
    run('git', [...settings.flatMap((setting) => ['-c', setting]), ...args], { cwd: folder });
  await git('init');
  await git('add', '.');
  await git('commit', '--quiet', '--message=Copy');
}

async function assertCommandThrottles(command: string): Promise<void> {
  await using upstream = await startUpstream((_request, response) => void response.end());
  const anyPort = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];
  await using gateway = await startAsChildProcess({
    program: [process.execPath, command],
    args: ['--upstream', upstream.url, '--limit', '1/1h', ...anyPort],
  });
  assert.equal((await request({ port: gateway.port })).status, 200);
  assert.equal((await request({ port: gateway.port })).status, 429);
}

async function assertLibraryThrottles(project: string): Promise<void> {
  writeFileSync(join(project, 'app.mjs'), APPLICATION);
  const result = await runSluice([], { program: [process.execPath, 'app.mjs'], cwd: project });
  assert.deepEqual(result, { code: 0, stdout: '200 429\n', stderr: '' });
}

describe('the npm package from git', { concurrency: 2 }, () => {
  const dir = temporaryFolder('git-install');
  const url = `git+${pathToFileURL(join(dir, 'repository'))}`;
  const tools = join(dir, 'tools/node_modules');
  /** The unpacked archive. package.system-test.ts runs it. */
  const built = join(dir, 'package');

  /** Runs a command line on Node.js 20, which cannot build Sluice, in a folder that it creates. */
  async function shell(npm: keyof typeof NPM_VERSIONS, cwd: string, line: string): Promise<void> {
    mkdirSync(cwd, { recursive: true });
    writeFileSync(join(cwd, 'package.json'), '{}');
    const env = {
      ...USER_ENV,
      PATH: [join(dir, npm), join(tools, 'node-20/bin'), '/usr/bin', '/bin'].join(delimiter),
      npm_config_prefix: join(cwd, 'global'),
      npm_config_prefer_offline: 'true',
      npm_config_audit: 'false',
      // This is the default of npm 12, which does not run on Node.js 20.
      npm_config_allow_git: 'none',
    };
    await run('/bin/sh', ['-ec', line], { cwd, env });
  }

  async function installTools(): Promise<void> {
    const npms = Object.entries(NPM_VERSIONS).map(([name, number]) => `${name}@npm:npm@${number}`);
    const options = ['--prefix', join(dir, 'tools'), '--prefer-offline', '--no-audit'];
    await run('npm', ['install', ...options, NODE_20, ...npms], { cwd: dir });
    for (const name of Object.keys(NPM_VERSIONS)) {
      mkdirSync(join(dir, name));
      symlinkSync(join(tools, name, 'bin/npm-cli.js'), join(dir, name, 'npm'));
    }
  }

  before(async () => {
    await Promise.all([
      installTools(),
      copyRepository(join(dir, 'repository')),
      run('npm', ['run', 'package', '--', dir], { cwd: ROOT }),
    ]);
    await run('tar', ['-xzf', ARCHIVE], { cwd: dir });
  });

  it('has a command and a library that throttle, and the files of the built package', async () => {
    const project = join(dir, 'local');
    await shell('npm-10', project, `npm install --allow-git=all '${url}'`);

    await assertCommandThrottles(join(project, 'node_modules/.bin/sluice'));
    await assertLibraryThrottles(project);

    const installed = join(project, 'node_modules/sluice-gateway');
    const filesIn = (folder: string) => globSync('**', { cwd: folder }).sort();
    assert.deepEqual(filesIn(installed), filesIn(built));
    for (const file of ['dist/index.d.mts', 'dist/index.d.cts', 'dist/sbom.cdx.json']) {
      const read = (folder: string) => readFileSync(join(folder, file), 'utf8');
      assert.equal(read(installed), read(built), file);
    }

    const developmentTools = 'node_modules/{node,node-linux-*,node-bin-*,esbuild}';
    assert.deepEqual(globSync(developmentTools, { cwd: project }), []);
  });

  // Each step takes minutes on a busy machine, so each is a test with a timeout of its own.
  describe('with --global', { concurrency: 1 }, () => {
    const project = join(dir, 'user');
    const advice = `npm pack --allow-git=all GIT_URL && npm install --global ./${ARCHIVE}`;

    it('is refused with other commands', async () => {
      const installing = shell('npm-11', project, `npm install --global --allow-git=all '${url}'`);
      await assert.rejects(installing, ({ stderr }: { stderr: string }) => stderr.includes(advice));
    });

    it('is installed by those commands', async () => {
      await shell('npm-11', project, advice.replace('GIT_URL', `'${url}'`));
      await assertCommandThrottles(join(project, 'global/bin/sluice'));
    });
  });
});

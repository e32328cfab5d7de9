/**
 * The files of a release. `tools/release/test/package.system-test.ts` runs the npm package, and `tools/release/test` the
 * image.
 */
import assert from 'node:assert/strict';
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { request } from '../../../test/support/clients/http.ts';
import { parsePage } from '../../../test/support/docs/markdown.ts';
import { runSluice, startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { copyLibraries } from '../../../test/support/machine/libraries.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { eventually } from '../../../test/support/time/eventually.ts';
import { changesOf, UNRELEASED } from '../changelog.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
  version: string;
};

const isRoot = process.getuid?.() === 0;

/** Returns the names of the components in a CycloneDX document. */
function componentsOf(sbom: string): readonly string[] {
  const { components } = JSON.parse(sbom) as { components: readonly { name: string }[] };
  return components.map(({ name }) => name);
}

describe('the files of a release', () => {
  const dir = temporaryFolder('release-test');

  async function run(script: string, env: Readonly<Record<string, string>> = {}): Promise<void> {
    await promisify(execFile)(process.execPath, [script, dir], {
      cwd: ROOT,
      env: { ...process.env, ...env },
    });
  }

  let executable: Promise<void>;
  before(() => {
    if (!isRoot) return;
    // Meanwhile, the other files are built.
    executable = run('tools/release/executable.ts');
    executable.catch(() => undefined);
  });

  describe('for all platforms', () => {
    const build = (env: Readonly<Record<string, string>>): Promise<void> => {
      const PATH = `${dirname(requireServer('helm'))}${delimiter}${process.env['PATH']}`;
      return run('tools/release/package.ts', { PATH, ...env });
    };
    const inArchive = (archive: string, file: string): string =>
      execFileSync('tar', ['-xzOf', join(dir, archive), file], { encoding: 'utf8' });
    before(() => build({ GITHUB_REPOSITORY: 'Example/Sluice' }));

    it('name the repository that publishes them', () => {
      const manifest = JSON.parse(
        inArchive(`sluice-gateway-${version}.tgz`, 'package/package.json'),
      );
      assert.equal(manifest.repository.url, 'git+https://github.com/Example/Sluice.git');
      const values = parse(inArchive(`sluice-${version}.tgz`, 'sluice/values.yaml'));
      assert.equal(values.image.repository, 'ghcr.io/example/sluice');
    });

    it('include an SBOM in the npm package, which does not list Node.js', () => {
      const sbom = inArchive(`sluice-gateway-${version}.tgz`, 'package/dist/sbom.cdx.json');
      assert.ok(componentsOf(sbom).includes('fastify'));
      assert.ok(!componentsOf(sbom).includes('node'));
    });

    it('include notes whose links work outside the repository', () => {
      const notes = readFileSync(join(dir, 'notes.md'), 'utf8');
      const { headings, links } = parsePage('notes.md', notes);
      const changelog = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8');
      const changes = changesOf(changelog, version) ?? changesOf(changelog, UNRELEASED) ?? '';
      const expected = parsePage('CHANGELOG.md', changes).headings.map(({ title }) => title);
      assert.deepEqual(
        headings.map(({ title }) => title),
        [...expected, 'Install'],
      );
      for (const { target } of links) assert.match(target, /^https:/);
    });

    it('require a tag with the version of the package', async () => {
      const env = { GITHUB_REF_TYPE: 'tag', GITHUB_REF_NAME: 'v9.9.9' };
      await assert.rejects(build(env), /the tag v9\.9\.9 is not the version in package\.json/);
    });
  });

  it('include a program that runs without Node.js', {
    skip: !isRoot && 'chroot needs root',
  }, async () => {
    await executable;
    const root = join(dir, 'root');
    for (const folder of ['proc', 'dev']) mkdirSync(join(root, folder), { recursive: true });
    execFileSync('tar', ['-xzf', join(dir, `sluice-linux-${process.arch}.tar.gz`), '-C', root]);
    copyLibraries(join(root, 'sluice'), root);
    const configure = (status: number, rate: string): void =>
      writeFileSync(
        join(root, 'sluice.yaml'),
        JSON.stringify({
          listen: '127.0.0.1:0',
          admin: { listen: '127.0.0.1:0' },
          workers: 2,
          routes: [{ respond: { status }, limits: ['per-client'] }],
          limits: { 'per-client': { key: 'ip', rate } },
        }),
      );
    configure(204, '2/1h');

    const isolate =
      'for folder in proc dev; do mount --rbind /$folder "$0/$folder"; done; exec chroot "$0" "$@"';
    const program = ['unshare', '--mount', 'sh', '-ec', isolate, root, '/sluice'];
    const env = { NODE_EXTRA_CA_CERTS: '' };
    await using gateway = await startAsChildProcess({ program, args: ['/sluice.yaml'], env });
    const admin = `127.0.0.1:${gateway.adminPort}`;
    const report = await runSluice(['status', '--admin', admin], { program, env });
    assert.deepEqual([report.code, report.stderr], [0, '']);
    assert.match(report.stdout, /No problems/);

    const status = async (): Promise<number> => (await request({ port: gateway.port })).status;
    assert.deepEqual([await status(), await status(), await status()], [204, 204, 429]);
    assert.equal((await request({ port: gateway.adminPort, path: '/page/main.js' })).status, 200);
    configure(202, '9/1h');
    await eventually('the changed file applies', async () => (await status()) === 202);
    assert.equal(gateway.stderrWithoutGreeting(), '');
  });

  it('list Node.js in the SBOM of the executable', { skip: !isRoot && 'not built' }, async () => {
    await executable;
    const sbom = readFileSync(join(dir, `sluice-linux-${process.arch}.cdx.json`), 'utf8');
    assert.ok(componentsOf(sbom).includes('node'));
  });

  it('include a valid systemd unit', { skip: !isRoot && 'not built' }, async () => {
    const analyze = requireServer('systemd-analyze');
    await executable;
    const archive = join(dir, `sluice-linux-${process.arch}.tar.gz`);
    const unit = execFileSync('tar', ['-xzOf', archive, 'sluice.service'], { encoding: 'utf8' });

    // systemd requires that the programs of a unit exist.
    const file = join(dir, 'sluice.service');
    writeFileSync(
      file,
      unit.replaceAll(/\/usr\/local\/bin\/sluice|\/bin\/kill/g, process.execPath),
    );
    const { status, stderr } = spawnSync(analyze, ['verify', file], { encoding: 'utf8' });
    assert.equal(status, 0, stderr);
    // An unknown setting is only a warning.
    assert.doesNotMatch(stderr, /sluice\.service/);
  });
});

it('npm version replaces the start from a clone in all pages', () => {
  const dir = temporaryFolder('version-test');
  for (const path of [
    'package.json',
    'README.md',
    'Dockerfile',
    'docs',
    'helm/sluice/Chart.yaml',
    'tools/release',
  ])
    cpSync(join(ROOT, path), join(dir, path), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), join(dir, 'node_modules'));
  writeFileSync(join(dir, 'CHANGELOG.md'), '## [Unreleased]\n\n- A change.\n');
  execFileSync(process.execPath, ['tools/release/prepare.ts'], { cwd: dir });
  assert.equal(changesOf(readFileSync(join(dir, 'CHANGELOG.md'), 'utf8'), version), '- A change.');
  const readme = readFileSync(join(dir, 'README.md'), 'utf8');
  assert.match(readme, /^npx sluice-gateway --upstream /m);
  assert.doesNotMatch(readme, /npm start|<!--/);
});

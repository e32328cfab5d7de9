/**
 * Builds the files of a release that are the same for all platforms: the npm package, the Helm
 * chart, and the notes. They refer to the repository that `GITHUB_REPOSITORY` names.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { env } from 'node:process';
import { Command } from 'commander';
import manifest from '../../package.json' with { type: 'json' };
import { changesOf, UNRELEASED } from './changelog.ts';
import { buildNpmPackage } from './npm-package.ts';

const command = new Command('package.ts')
  .description('Builds the npm package, the Helm chart and the notes of a release.')
  .argument('[folder]', 'where to write the result', 'artifacts')
  .parse();

const { name, version } = manifest;
const tag = `v${version}`;
const isTagged = env['GITHUB_REF_TYPE'] === 'tag';
if (isTagged && env['GITHUB_REF_NAME'] !== tag)
  throw new Error(
    `the tag ${env['GITHUB_REF_NAME']} is not the version in package.json, ` +
      `${version} (see tools/release/README.md)`,
  );

const changelog = readFileSync('CHANGELOG.md', 'utf8');
const released = changesOf(changelog, version);
if (isTagged && !released)
  throw new Error(`CHANGELOG.md has no changes under ${version} (see tools/release/README.md)`);
// On a branch, the version may not have its heading yet.
const changes = released ?? changesOf(changelog, UNRELEASED) ?? '';

const repository = env['GITHUB_REPOSITORY'] ?? 'OWNER/REPOSITORY';
const github = `https://github.com/${repository}`;
const image = `ghcr.io/${repository.toLowerCase()}`;

const output = resolve(command.processedArgs[0]);
mkdirSync(output, { recursive: true });
const folder = mkdtempSync(join(tmpdir(), 'sluice-release-'));
const run = (program: string, ...args: readonly string[]) =>
  execFileSync(program, args, { stdio: ['ignore', 'ignore', 'inherit'] });
try {
  await buildNpmPackage(output, github);

  const chart = join(folder, 'sluice');
  cpSync('helm/sluice', chart, { recursive: true });
  const values = readFileSync(join(chart, 'values.yaml'), 'utf8');
  writeFileSync(
    join(chart, 'values.yaml'),
    values.replace('  repository: sluice\n', `  repository: ${image}\n`),
  );
  run(
    'helm',
    'package',
    chart,
    '--version',
    version,
    '--app-version',
    version,
    '--destination',
    output,
  );
} finally {
  rmSync(folder, { recursive: true, force: true });
}

const linuxBuilds = '`linux-x64`, `linux-arm64`';
const containerOptions = '--upstream http://192.0.2.10:3000 --limit 10/10s --listen 0.0.0.0:8080';
const notes = `${changes}

## Install

With Node.js 22.13 or newer:

\`\`\`sh
npx ${name}@${version} --upstream http://localhost:3000 --limit 10/10s
\`\`\`

Without Node.js, on Linux (${linuxBuilds}; not on Alpine) and macOS (\`darwin-arm64\`):

\`\`\`sh
curl -L ${github}/releases/download/${tag}/sluice-linux-x64.tar.gz | tar -xz sluice
./sluice --upstream http://localhost:3000 --limit 10/10s
\`\`\`

As a container:

\`\`\`sh
docker run --rm -p 8080:8080 ${image}:${version} run ${containerOptions}
\`\`\`

On Kubernetes:

\`\`\`sh
helm install sluice oci://${image}/charts/sluice --version ${version} --wait
\`\`\`

The GitHub CLI shows that this repository has built a file or an image:

\`\`\`sh
gh attestation verify sluice-linux-x64.tar.gz --repo ${repository}
gh attestation verify oci://${image}:${version} --repo ${repository}
\`\`\`
`;
// Links work in the repository, but not on the page of a release.
writeFileSync(
  join(output, 'notes.md'),
  notes.replaceAll(/\]\((?!https?:)([^)]+)\)/g, `](${github}/blob/${tag}/$1)`),
);

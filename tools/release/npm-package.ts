/**
 * Builds the archive of the npm package. The package.json of the repository lists all that the
 * sources need. The package contains bundles instead, so it gets a manifest of its own. All other
 * files are the same as in an installation from git.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { stdout } from 'node:process';
import { Command } from 'commander';
import manifest from '../../package.json' with { type: 'json' };
import { buildBundles } from '../build.ts';

const BUNDLES = 'dist';

/** Builds the bundles of the package whose package.json is in `folder`. */
export async function buildPackageBundles(folder: string): Promise<void> {
  await buildBundles(join(folder, BUNDLES), { includesNode: false });
}

/**
 * Writes the archive into the folder `output`, and returns its path.
 *
 * @param repositoryUrl is written into the manifest, because npm accepts a proof of origin only
 *   for a package that names its repository
 */
export async function buildNpmPackage(output: string, repositoryUrl?: string): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'sluice-npm-'));
  try {
    await buildPackageBundles(folder);

    const copied = manifest.files.filter((path) => path !== BUNDLES);
    for (const path of copied) cpSync(path, join(folder, path), { recursive: true });
    const published = JSON.stringify(publishedManifest(repositoryUrl), undefined, 2);
    writeFileSync(join(folder, 'package.json'), `${published}\n`);

    mkdirSync(output, { recursive: true });
    execFileSync('npm', ['pack', folder, '--pack-destination', output], {
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    return join(output, `${manifest.name}-${manifest.version}.tgz`);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function publishedManifest(repositoryUrl: string | undefined): object {
  return {
    name: manifest.name,
    version: manifest.version,
    description: manifest.description,
    keywords: manifest.keywords,
    license: manifest.license,
    repository: repositoryUrl && { type: 'git', url: `git+${repositoryUrl}.git` },
    type: manifest.type,
    engines: manifest.engines,
    bin: manifest.bin,
    exports: manifest.exports,
    types: manifest.types,
    // build.ts bundles all other dependencies.
    dependencies: { ioredis: manifest.dependencies.ioredis },
  };
}

if (import.meta.main) {
  const command = new Command('package')
    .description('Builds the archive of the npm package.')
    .argument('[folder]', 'where to write the result', '.')
    .parse();
  stdout.write(`${await buildNpmPackage(resolve(command.processedArgs[0]))}\n`);
}

/** Unpacks an earlier version of Sluice from Git, so that it can run next to this version. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { globSync, readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { BACKUP_VERSION } from '../../src/accounts/backup/backup-format.ts';

const ROOT = join(import.meta.dirname, '../..');

interface LockedPackage {
  readonly integrity?: string;
  readonly dev?: boolean;
}

/** Returns whether `ref` names a commit of this clone. */
export function isCommit(ref: string): boolean {
  try {
    execFileSync('git', ['cat-file', '-e', `${ref}^{commit}`], { cwd: ROOT, stdio: 'ignore' });
    return true;
  } catch {
    return false;
  }
}

/** Returns the abbreviated hash of the commit that `ref` names. */
export function shortHashOf(ref: string): string {
  const args = ['rev-parse', '--short=9', `${ref}^{commit}`];
  return execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim();
}

/**
 * Returns the contents of the samples that `ref` has written or knows, as `PART/CONTENT`. A sample
 * is committed after the version that has written it.
 */
export function contentsKnownTo(ref: string): Set<string> {
  const samples = 'test/stored-formats/samples';
  const isInRef = (commit: string): boolean =>
    commit === shortHashOf(ref) ||
    spawnSync('git', ['cat-file', '-e', `${ref}:${samples}/${commit}`], { cwd: ROOT }).status === 0;

  const commits = readdirSync(join(ROOT, samples)).filter(isInRef);
  assert.ok(commits.length > 0, `${ref} has no sample (add one with write-sample.ts)`);
  const lists = commits.map((commit) => join(ROOT, samples, commit, 'contents.txt'));
  return new Set(lists.flatMap((list) => readFileSync(list, 'utf8').trim().split('\n')));
}

/** Puts the sources of `ref` and their dependencies into `folder`. Returns the command to run. */
export function unpackVersion(ref: string, folder: string): readonly string[] {
  const archive = join(folder, 'sources.tar');
  execFileSync('git', ['archive', '--output', archive, ref], { cwd: ROOT });
  execFileSync('tar', ['-xf', archive], { cwd: folder });

  if (hasDependenciesOf(folder)) {
    symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
  } else {
    // --include=prod overrides the `include=dev` of .npmrc.
    const options = ['--omit=dev', '--include=prod', '--ignore-scripts', '--no-audit', '--no-fund'];
    execFileSync('npm', ['ci', ...options], { cwd: folder, stdio: 'inherit' });
  }
  return [process.execPath, join(folder, 'src/main.ts')];
}

/** Returns whether the sources in `folder` can form one fleet of peers with this version. */
export function hasSameMessageFormat(folder: string): boolean {
  return messageFormatOf(folder) === messageFormatOf(ROOT);
}

/** Returns whether the sources in `folder` can restore a backup of this version. */
export function hasSameBackupFormat(folder: string): boolean {
  const [path] = globSync('src/*/backup/backup-format.ts', { cwd: folder });
  const source = path === undefined ? '' : readFileSync(join(folder, path), 'utf8');
  return source.includes(`BACKUP_VERSION = ${BACKUP_VERSION};`);
}

function messageFormatOf(folder: string): string {
  const source = readFileSync(join(folder, 'src/extensions/peers/wire/envelope.ts'), 'utf8');
  const version = /^const VERSION = (\d+);$/m.exec(source)?.[1];
  assert.ok(version, `${folder} does not state the version of its messages`);
  return version;
}

/** Returns whether this clone locks the same packages that the sources in `folder` need to run. */
function hasDependenciesOf(folder: string): boolean {
  const installed = lockedPackages(ROOT);
  return Object.entries(lockedPackages(folder)).every(
    ([path, { dev, integrity }]) => dev === true || installed[path]?.integrity === integrity,
  );
}

function lockedPackages(folder: string): Readonly<Record<string, LockedPackage>> {
  return JSON.parse(readFileSync(join(folder, 'package-lock.json'), 'utf8')).packages;
}

/** Installs proxies and servers when a benchmark needs them for the first time. */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { requireServer } from '../../test/support/servers/servers.ts';

const FOLDER = join(import.meta.dirname, 'programs');

/** @returns the folder with the files of the package */
export function pythonPackage(name: string): string {
  const folder = join(FOLDER, name);
  if (!existsSync(folder))
    execFileSync(
      requireServer('pip3'),
      ['install', '--quiet', '--root-user-action=ignore', '--no-deps', '--target', folder, name],
      {
        stdio: ['ignore', 'ignore', 'inherit'],
      },
    );
  return folder;
}

/** A comparison of Sluice with nginx + Lua needs only these servers. */
export const LATENCY_SERVERS = [
  'redis-server',
  'redis-cli',
  'nginx',
  'nginx-lua',
  'lua-nginx-redis',
  'wrk',
];

/** Installs the servers that are missing. Takes the arguments of `install-servers.ts`. */
export function installServers(servers: readonly string[]): void {
  const script = join(import.meta.dirname, '../../test/support/servers/install-servers.ts');
  execFileSync(process.execPath, [script, ...servers], { stdio: 'inherit' });
}

/**
 * Installs the npm packages of a contestant. Its folder has a package.json of its own, so that
 * `npm ci` of Sluice does not install them.
 */
export async function installPackages(folder: string): Promise<void> {
  const install = ['ci', '--prefer-offline', '--ignore-scripts', '--no-audit'];
  await promisify(execFile)('npm', install, { cwd: folder });
}

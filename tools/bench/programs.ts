/** Installs proxies that Debian does not have, when a benchmark needs them for the first time. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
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

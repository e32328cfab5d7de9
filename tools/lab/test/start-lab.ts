/** What the system test and the long test of the lab's command line share. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { ROOT } from '../../../test/support/docs/markdown.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';

export const SHARINGS = ['local', 'redis', 'mesh', 'gossip', 'leader', 'random-leaders'];

/** The test file's folder for outputs of the lab. */
export const folder = temporaryFolder('lab');

/** Starts the lab in a directory of its own. */
export function startLab(args: readonly string[]) {
  const cwd = temporaryFolder('cwd');
  const child = spawn(process.execPath, [join(ROOT, 'tools/lab/main.ts'), ...args], {
    cwd,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  return { cwd, child, closed: once(child, 'close') };
}

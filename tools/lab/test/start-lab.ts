/** What the system test and the long test of the lab's command line share. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after } from 'node:test';
import { ROOT } from '../../../test/support/docs/markdown.ts';

export const SHARINGS = ['local', 'redis', 'mesh', 'gossip', 'leader', 'random-leaders'];

/** The test file's folder for outputs of the lab. */
export const folder = mkdtempSync(join(tmpdir(), 'sluice-lab-'));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Starts the lab in a directory of its own. */
export function startLab(args: readonly string[]) {
  const cwd = mkdtempSync(join(folder, 'cwd-'));
  const child = spawn(process.execPath, [join(ROOT, 'tools/lab/main.ts'), ...args], {
    cwd,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  return { cwd, child, closed: once(child, 'close') };
}

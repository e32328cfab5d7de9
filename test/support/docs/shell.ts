/** Runs the commands of a page as a reader who types them into one terminal. */
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import type { CommandResult } from '../instances/gateway-process.ts';
import { MAIN_FILE, runSluice } from '../instances/gateway-process.ts';
import { spawnOwned } from '../machine/child.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { requireServer } from '../servers/servers.ts';
import { ROOT } from './markdown.ts';

const END_OF_OUTPUT = 'end of the output';

/**
 * Runs one `sluice` command as it is written, with its quotes and redirections, against the
 * instance with this admin port. `cwd` is the directory with the files that the command reads.
 */
export function typeCommand(line: string, adminPort: number, cwd = ROOT): Promise<CommandResult> {
  assert.match(line, /^sluice /);
  const script = `${line.replace('sluice', 'exec "$0" "$1"')} --admin 127.0.0.1:${adminPort}`;
  return runSluice([], { program: ['/bin/sh', '-c', script, process.execPath, MAIN_FILE], cwd });
}

/** A shell in an empty folder, with the `sluice` command. Its jobs end when it is disposed. */
export function startShell() {
  const home = temporaryFolder('shell');
  const script = `#!/bin/sh\nexec '${process.execPath}' '${MAIN_FILE}' "$@"\n`;
  writeFileSync(join(home, 'sluice'), script, { mode: 0o755 });
  const programs = [home, dirname(process.execPath), dirname(requireServer('redis-server'))];
  const child = spawnOwned('bash', [], {
    cwd: home,
    env: {
      PATH: [...programs, process.env['PATH']].join(delimiter),
      TMPDIR: home,
      NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'],
    },
    stdio: ['pipe', 'pipe', 'inherit'],
    detached: true,
  });
  const { stdin, stdout, pid } = child;
  assert.ok(stdin && stdout && pid);
  const lines = createInterface({ input: stdout })[Symbol.asyncIterator]();

  return {
    /** Resolves with the standard output of the commands, whatever their exit codes are. */
    async run(commands: string): Promise<string> {
      stdin.write(`${commands}\nprintf '\\n${END_OF_OUTPUT}\\n'\n`);
      const output: string[] = [];
      for (let line = await lines.next(); !line.done; line = await lines.next()) {
        if (line.value === END_OF_OUTPUT) return output.join('\n');
        output.push(line.value);
      }
      throw new Error(`the shell has ended during: ${commands}`);
    },
    [Symbol.dispose](): void {
      process.kill(-pid, 'SIGKILL');
      rmSync(home, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}

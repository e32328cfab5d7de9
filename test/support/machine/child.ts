/** Starts child processes that end with the test process, even if it crashes. */
import type { ChildProcess, SpawnOptions } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { accessSync, readdirSync, readFileSync } from 'node:fs';
import { PATIENCE_MS } from '../time/patience.ts';

const running = new Set<ChildProcess>();

// SIGKILL also ends processes that are stopped by SIGSTOP.
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/**
 * On Linux, the kernel kills the child when its parent ends, even by SIGKILL. `setpriv` calls exec,
 * so the child keeps its process ID.
 */
const KILL_WITH_PARENT = ['/usr/bin/setpriv', '--pdeathsig', 'KILL', '--'] as const;
const canKillWithParent = process.platform === 'linux' && exists(KILL_WITH_PARENT[0]);

/** Starts `program`, and kills it when this process ends. */
export function spawnOwned(
  program: string,
  args: readonly string[],
  options: SpawnOptions,
): ChildProcess {
  const [head = program, ...rest] = canKillWithParent
    ? [...KILL_WITH_PARENT, program, ...args]
    : [program, ...args];
  const child = spawn(head, rest, options);
  running.add(child);
  child.once('exit', () => running.delete(child));
  child.once('error', () => running.delete(child));
  return child;
}

export function hasEnded(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null || child.pid === undefined;
}

/**
 * Sends SIGSTOP, and blocks until all threads have stopped, which takes a moment on a busy machine.
 */
export function freeze(child: ChildProcess): void {
  child.kill('SIGSTOP');
  if (process.platform !== 'linux' || child.pid === undefined) return;
  const deadline = performance.now() + PATIENCE_MS;
  while (performance.now() < deadline) {
    const threads = readdirSync(`/proc/${child.pid}/task`);
    if (threads.every((thread) => stateOf(`/proc/${child.pid}/task/${thread}/stat`) === 'T'))
      return;
  }
  throw new Error(`process ${child.pid} did not stop within ${PATIENCE_MS} ms of SIGSTOP`);
}

/**
 * Sends `signal`, and SIGKILL if the process still runs after `graceMs`. Resolves with the exit
 * code, or null if a signal ended the process.
 */
export async function end(
  child: ChildProcess,
  signal: NodeJS.Signals,
  graceMs = PATIENCE_MS,
): Promise<number | null> {
  if (hasEnded(child)) return child.exitCode;
  const ended = once(child, 'exit');
  child.kill(signal);
  const killer = setTimeout(() => child.kill('SIGKILL'), graceMs);
  await ended;
  clearTimeout(killer);
  return child.exitCode;
}

/** State of a thread, `T` if stopped: the field after the name in parentheses, see proc(5). */
function stateOf(file: string): string | undefined {
  try {
    const stat = readFileSync(file, 'utf8');
    return stat[stat.lastIndexOf(')') + 2];
  } catch {
    // The thread has ended.
    return 'T';
  }
}

function exists(path: string): boolean {
  try {
    accessSync(path);
    return true;
  } catch {
    return false;
  }
}

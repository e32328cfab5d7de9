/** Starts child processes that end with the test process, even if it crashes. */
import type { ChildProcess, SpawnOptions } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { accessSync, readdirSync, readFileSync } from 'node:fs';
import { PATIENCE_MS } from '../time/patience.ts';

const running = new Set<ChildProcess>();
/** The children that a test has stopped on purpose. */
const frozen = new WeakSet<ChildProcess>();
const spawnListeners: (() => void)[] = [];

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

/** The states of a thread that is runnable, waits for a disk, or is stopped. See proc(5). */
const WORKING_STATES = new Set(['R', 'D', 'T']);

/** Starts `program`, and kills it when this process ends. */
export function spawnOwned(
  program: string,
  args: readonly string[],
  options: SpawnOptions,
): ChildProcess {
  for (const listener of spawnListeners) listener();

  const [head = program, ...rest] = canKillWithParent
    ? [...KILL_WITH_PARENT, program, ...args]
    : [program, ...args];
  const child = spawn(head, rest, options);
  running.add(child);
  child.once('exit', () => running.delete(child));
  child.once('error', () => running.delete(child));
  return child;
}

/** Calls `listener` at the start of each {@link spawnOwned}. */
export function beforeSpawn(listener: () => void): void {
  spawnListeners.push(listener);
}

export function hasChildren(): boolean {
  return running.size > 0;
}

/**
 * Whether a child has work to do: it is running, waits for a processor or a disk, or was stopped by
 * something other than {@link freeze}. Always false without Linux's /proc.
 */
export function isAnyChildWorking(): boolean {
  return running
    .values()
    .filter((child) => !frozen.has(child))
    .some((child) => statesOfThreads(child).some((state) => WORKING_STATES.has(state)));
}

export function hasEnded(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null || child.pid === undefined;
}

/**
 * Sends SIGSTOP, and blocks until all threads have stopped, which takes a moment on a busy machine.
 */
export function freeze(child: ChildProcess): void {
  if (frozen.has(child)) return;

  // If something else has stopped the child, its SIGCONT would also undo this SIGSTOP.
  blockUntil(child, 'continue', (state) => state !== 'T');
  frozen.add(child);
  child.kill('SIGSTOP');
  blockUntil(child, 'stop', (state) => state === 'T');
}

function blockUntil(child: ChildProcess, event: string, isDone: (state: string) => boolean): void {
  const deadline = performance.now() + PATIENCE_MS;
  while (performance.now() < deadline) {
    if (statesOfThreads(child).every(isDone)) return;
  }
  throw new Error(`process ${child.pid} did not ${event} within ${PATIENCE_MS} ms`);
}

/** Lets a child continue after {@link freeze}. */
export function thaw(child: ChildProcess): void {
  frozen.delete(child);
  child.kill('SIGCONT');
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

/** Returns the state of each thread, such as `T` if it is stopped, or nothing without /proc. */
function statesOfThreads({ pid }: ChildProcess): readonly string[] {
  const folder = `/proc/${pid}/task`;
  try {
    return readdirSync(folder).flatMap((thread) => stateOf(`${folder}/${thread}/stat`) ?? []);
  } catch {
    return [];
  }
}

/** Reads the field after the name in parentheses, see proc(5). */
function stateOf(file: string): string | undefined {
  try {
    const stat = readFileSync(file, 'utf8');
    return stat[stat.lastIndexOf(')') + 2];
  } catch {
    // The thread has ended.
    return undefined;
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

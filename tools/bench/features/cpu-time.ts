/** Measures the CPU time of servers, commands and functions, in microseconds. It needs Linux. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { spawnOwned } from '../../../test/support/machine/child.ts';
import { processTree } from '../../../test/support/machine/descendants.ts';
import type { Sampler } from './row.ts';

/** Linux reports the time of finished children in ticks of 1/100 s. */
const MICROSECONDS_PER_TICK = 10_000;

/** A function is called in batches of at least this duration, so that reading the clock is free. */
const BATCH_MS = 1;

/** Returns the CPU time that running processes and their descendants use while `work` runs. */
export async function cpuTimeOfServers(
  pids: readonly number[],
  work: () => Promise<unknown>,
): Promise<number> {
  const before = timesOfThreads(pids);
  assert(before.size > 0, 'the servers must be running, and Linux must provide schedstat in /proc');
  await work();

  let nanoseconds = 0;
  for (const [thread, time] of timesOfThreads(pids)) {
    nanoseconds += time - (before.get(thread) ?? 0);
  }
  return nanoseconds / 1_000;
}

/** Returns the nanoseconds of each thread. The totals of a process only have steps of 10 ms. */
function timesOfThreads(pids: readonly number[]): Map<string, number> {
  const times = new Map<string, number>();
  for (const pid of pids.flatMap(processTree)) {
    for (const thread of globSync(`/proc/${pid}/task/*`)) {
      try {
        times.set(thread, Number.parseInt(readFileSync(`${thread}/schedstat`, 'latin1'), 10));
      } catch {
        // The thread has just ended.
      }
    }
  }
  return times;
}

/** Returns the CPU time that this process and all its children use while `work` runs. */
export async function cpuTimeOfEverything(work: () => Promise<unknown>): Promise<number> {
  const before = cpuTimeOfFinishedChildren();
  const running = await cpuTimeOfServers([process.pid], work);
  return running + cpuTimeOfFinishedChildren() - before;
}

/** What a program has printed, and what it has cost. */
export interface CommandRun {
  readonly microseconds: number;
  readonly stdout: string;
}

/**
 * Runs a program to its end. No other child of this process may end meanwhile, because its time
 * would count too.
 *
 * @throws Error if the exit code is not 0.
 */
export async function runCommand(
  [program, ...args]: readonly [string, ...string[]],
  env: Readonly<Record<string, string>> = {},
): Promise<CommandRun> {
  const before = cpuTimeOfFinishedChildren();
  const child = spawnOwned(program, args, {
    env: { ...process.env, NODE_OPTIONS: '', ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const [stdout, stderr] = await Promise.all([
    child.stdout ? text(child.stdout) : '',
    child.stderr ? text(child.stderr) : '',
    once(child, 'close'),
  ]);
  if (child.exitCode !== 0) {
    const status = child.exitCode ?? child.signalCode;
    throw new Error(`${[program, ...args].join(' ')} ended with ${status}: ${stderr.trim()}`);
  }
  return { microseconds: cpuTimeOfFinishedChildren() - before, stdout };
}

/** Reads `cutime` and `cstime`, see proc(5). */
function cpuTimeOfFinishedChildren(): number {
  const stat = readFileSync('/proc/self/stat', 'latin1');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[13]) + Number(fields[14])) * MICROSECONDS_PER_TICK;
}

/** Measures a function in this process. If it returns a promise, the next call waits for it. */
export function sampleFunction(operation: () => unknown): Sampler {
  return async (durationMs) => {
    const endsAt = performance.now() + durationMs;
    const before = process.cpuUsage();
    let calls = 0;
    let batchSize = 1;
    do {
      const batchStartedAt = performance.now();
      for (let i = 0; i < batchSize; i++) {
        const result = operation();
        if (result instanceof Promise) await result;
      }
      calls += batchSize;
      if (performance.now() - batchStartedAt < BATCH_MS) batchSize *= 2;
    } while (performance.now() < endsAt);

    const { user, system } = process.cpuUsage(before);
    return (user + system) / calls;
  };
}

/** Performs one operation on a server, and rejects if its result is wrong. */
export type Client = () => Promise<unknown>;

/** Measures servers while each client repeats its operation. The clients' time does not count. */
export function sampleServers(pids: readonly number[], clients: readonly Client[]): Sampler {
  return async (durationMs) => {
    const endsAt = performance.now() + durationMs;
    let operations = 0;
    const repeat = async (client: Client): Promise<void> => {
      do {
        await client();
        operations++;
      } while (performance.now() < endsAt);
    };
    const microseconds = await cpuTimeOfServers(pids, () => Promise.all(clients.map(repeat)));
    return microseconds / operations;
  };
}

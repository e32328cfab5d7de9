/**
 * Gives Redis real-time priority. In production, Redis has a core of its own. In a benchmark, it
 * would wait behind the processes that make the load, and their checks would time out.
 */
import { execFile, spawnSync } from 'node:child_process';
import { promisify } from 'node:util';

/** Whether the servers of a run have real-time priority, in the words of the output. */
export type RealTime = 'yes' | 'no (not permitted)' | 'no (CPU limit)';

/** Any real-time priority precedes all ordinary processes. */
const PRIORITY = '10';

/** Returns false if `chrt` is missing or lacks the permission, as it does for an ordinary user. */
export function canUseRealTime(): boolean {
  return spawnSync('chrt', ['--fifo', PRIORITY, 'true']).status === 0;
}

/** A run with a CPU limit never gets the priority, because real-time processes bypass the limit. */
export function chooseRealTime(run: { isPermitted: boolean; hasCpuLimit: boolean }): RealTime {
  if (run.hasCpuLimit) return 'no (CPU limit)';
  return run.isPermitted ? 'yes' : 'no (not permitted)';
}

/** Sets the priority of all threads, if the run has it. A restarted server needs another call. */
export async function prioritize({ pid }: { pid: number }, realTime: RealTime): Promise<void> {
  if (realTime !== 'yes') return;
  await promisify(execFile)('chrt', ['--all-tasks', '--fifo', '--pid', PRIORITY, String(pid)]);
}

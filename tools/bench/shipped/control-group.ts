/**
 * Limits memory as a container runtime does. Unlike `limitMemory` of the tests, it creates the
 * control group below the group of this process, so that the limits of that group still apply.
 */
import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { MemoryLimit } from '../../../test/support/machine/memory-limit.ts';

const VERSION_1 = {
  ownGroup: /^\d+:memory:(.*)$/m,
  mount: '/sys/fs/cgroup/memory',
  limit: 'memory.limit_in_bytes',
  peak: 'memory.max_usage_in_bytes',
};
const VERSION_2 = {
  ownGroup: /^0::(.*)$/m,
  mount: '/sys/fs/cgroup',
  limit: 'memory.max',
  peak: 'memory.peak',
};

/**
 * Creates a group, which can be disposed of when its processes have ended.
 *
 * @throws Error if this process may not create a group with a memory limit.
 */
export function createControlGroup(mebibytes: number): MemoryLimit {
  const groups = readFileSync('/proc/self/cgroup', 'utf8');
  const { ownGroup, mount, limit, peak } = VERSION_1.ownGroup.test(groups) ? VERSION_1 : VERSION_2;
  const group = join(mount, ownGroup.exec(groups)?.[1] ?? '', `sluice-bench-${process.pid}`);
  mkdirSync(group);
  try {
    // The file exists only if the group has the memory controller.
    writeFileSync(join(group, limit), String(mebibytes * 1024 ** 2), { flag: 'r+' });
  } catch (error) {
    rmdirSync(group);
    throw error;
  }
  return {
    processes: join(group, 'cgroup.procs'),
    peak: () => Number(readFileSync(join(group, peak), 'utf8')),
    [Symbol.dispose]: () => rmdirSync(group),
  };
}

/** Whether {@link createControlGroup} works on this machine. */
export function canLimitMemory(mebibytes: number): boolean {
  try {
    createControlGroup(mebibytes)[Symbol.dispose]();
    return true;
  } catch {
    return false;
  }
}

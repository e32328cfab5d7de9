/** Limits the CPU time of a process with control groups (version 1 or 2), as in a container. */
import assert from 'node:assert/strict';
import { accessSync, constants, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

interface Version {
  /** The root of the hierarchy. */
  readonly root: string;
  /** This file of the root group contains `evidence` if new groups can have a CPU limit. */
  readonly evidenceFile: string;
  readonly evidence: RegExp;
  /** The file with the microseconds that a group may use in each period. */
  readonly quotaFile: string;
}

/** The kernel's default, which Kubernetes also uses. */
const PERIOD_MICROSECONDS = 100_000;

const VERSIONS: readonly Version[] = [
  {
    root: '/sys/fs/cgroup/cpu',
    evidenceFile: 'cpu.cfs_quota_us',
    evidence: /\d/,
    quotaFile: 'cpu.cfs_quota_us',
  },
  {
    root: '/sys/fs/cgroup',
    evidenceFile: 'cgroup.subtree_control',
    evidence: /\bcpu\b/,
    quotaFile: 'cpu.max',
  },
];

const version = VERSIONS.find(isUsable);

export const canLimitCpu = version !== undefined;

/** Limits a process to this percentage of a core. Dispose of the limit after the process ends. */
export function limitCpu(pid: number, percent: number): Disposable {
  assert(version !== undefined, 'the caller has checked canLimitCpu');
  const group = join(version.root, `sluice-bench-${pid}`);
  mkdirSync(group);
  writeFileSync(join(group, version.quotaFile), String((PERIOD_MICROSECONDS * percent) / 100));
  writeFileSync(join(group, 'cgroup.procs'), String(pid));
  return { [Symbol.dispose]: () => rmdirSync(group) };
}

function isUsable({ root, evidenceFile, evidence }: Version): boolean {
  try {
    accessSync(root, constants.W_OK);
    return evidence.test(readFileSync(join(root, evidenceFile), 'utf8'));
  } catch {
    return false;
  }
}

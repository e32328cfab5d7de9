/** Describes the machine of a measurement, because even ratios differ between machines. */
import { spawnSync } from 'node:child_process';
import { availableParallelism, cpus, totalmem } from 'node:os';

const BYTES_PER_GIB = 2 ** 30;

/** Returns a text such as `2 cores of AMD EPYC (x64), 23 GiB, Node.js 24.18.1`. */
export function describeMachine(): string {
  const model = cpus()[0]?.model ?? 'an unknown CPU';
  const processor = `${availableParallelism()} cores of ${model} (${process.arch})`;
  const memory = `${Math.round(totalmem() / BYTES_PER_GIB)} GiB`;
  return `${processor}, ${memory}, Node.js ${process.versions.node}`;
}

/** Returns the commit that is measured, or `unknown` outside of a clone. */
export function describeCommit(checkout = import.meta.dirname): string {
  const args = ['describe', '--always', '--dirty'];
  const git = spawnSync('git', args, { cwd: checkout, encoding: 'utf8' });
  return git.status === 0 ? git.stdout.trim() : 'unknown';
}

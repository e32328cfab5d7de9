/**
 * Limits the semi-space, the part of the heap in which V8 creates objects. Under load, Node.js 24
 * lets each of its two halves grow to 64 MiB. The limit trades CPU time for memory: compared with
 * 16 MiB, 32 MiB saved up to 11% on one machine, but 1 to 4% on another, where it took 25 to 45 MB
 * more in each process.
 *
 * V8 reads the limit only when a process starts. Its growth factor can be changed later, but that
 * gives no bound: the semi-space can double several times before a callback sees its size.
 */
import { isSea } from 'node:sea';
import { memoryLimits, nodeOptions } from '../overload/memory-limits.ts';

const LIMIT_MIB = 16;

/** Matches the options that determine the size. V8 accepts underscores in place of hyphens. */
const SIZE_OPTION = /-(?:(?:max|min)[-_]semi[-_]space|max[-_]heap)[-_]size/;
/** A restart would disconnect a debugger, and the permission model forbids it. */
const OPTION_AGAINST_RESTART = /--(?:inspect|permission)/;
/** Matches the path of an inherited file descriptor, which a shell passes for `<(command)`. */
const DESCRIPTOR_PATH = /\/(?:dev|proc\/\w+)\/fd\//;

/**
 * Returns the options of Node.js that limit the semi-space. The list is empty if the user has set a
 * size, or if Node.js stays within the limit anyway.
 */
export function semiSpaceOptions(
  semiSpaceBytes = memoryLimits().semiSpaceBytes,
  options = nodeOptions(),
): readonly string[] {
  const isNeeded = semiSpaceBytes > LIMIT_MIB * 1024 ** 2 && !SIZE_OPTION.test(options);
  return isNeeded ? [`--max-semi-space-size=${LIMIT_MIB}`] : [];
}

/**
 * Starts this program again with a limited semi-space, in the same process: its ID, its standard
 * streams and the signals that reach it stay the same. Returns only if the limit is not needed, or
 * if a restart is not safe.
 *
 * Call it before the standard streams are used. Node.js changes their modes, and the restarted
 * program would not restore them at its end.
 */
export function restartWithSmallSemiSpace(): void {
  const added = semiSpaceOptions();
  if (added.length === 0 || !canRestart()) return;

  // A single executable takes options only from the variable, and its arguments name no script.
  const options = [...added, process.env['NODE_OPTIONS'] ?? ''].join(' ').trim();
  const args = isSea() ? process.argv.slice(2) : [...process.execArgv, ...process.argv.slice(1)];
  process.execve?.(process.execPath, [process.argv0, ...args], {
    ...process.env,
    NODE_OPTIONS: options,
  });
}

/** Whether the system can restart this process, and nothing that it needs would be lost. */
function canRestart(): boolean {
  if (process.platform === 'win32' || OPTION_AGAINST_RESTART.test(nodeOptions())) return false;

  // A restart closes all descriptors but the standard streams, including the channel to a parent
  // such as pm2.
  const hasChannel = process.send !== undefined;
  const texts = [...process.execArgv, ...process.argv, ...Object.values(process.env)];
  return !hasChannel && !DESCRIPTOR_PATH.test(texts.join(' '));
}

/** Finds out how many sockets and files this process may have open. */
import { readFileSync } from 'node:fs';

/**
 * Returns the limit of open files, which Node.js has raised to the hard limit at its start. Returns
 * `undefined` if there is none, or on systems other than Linux.
 */
export function maxOpenFiles(): number | undefined {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1];
    return limit === undefined ? undefined : Number(limit);
  } catch {
    return undefined;
  }
}

/** Divides the available memory between counters and connections. */
import { totalmem } from 'node:os';
import { constrainedMemory } from 'node:process';
import { getHeapStatistics } from 'node:v8';

/** Memory of Node.js and the loaded code before the first request. */
const OWN_BYTES = 96 * 1024 ** 2;
/** Even in a tiny container, this share of the memory is divided. */
const MIN_USABLE_SHARE = 1 / 8;

/**
 * The memory that clients can fill, in bytes, with separate shares, so that connections never evict
 * counters. Of the memory of the container or machine, less that of Node.js itself, a sixth is for
 * counters and a third for connections with their buffers. The rest is for upstream connections,
 * socket buffers of the kernel, and garbage. Both shares may be in the heap, so a small heap limits
 * them to a quarter and a half of it.
 *
 * With a single pool, a client could fill buffers until the counters of other clients are evicted,
 * which would reset their limits.
 */
export function memoryBudget(
  total = availableMemory(),
  heap = getHeapStatistics().heap_size_limit,
): { counters: number; connections: number } {
  const left = Math.max(total - OWN_BYTES, total * MIN_USABLE_SHARE);
  const sixth = Math.floor(Math.min(left / 6, heap / 4));
  return { counters: sixth, connections: 2 * sixth };
}

/**
 * Returns the bytes of memory of the container, or of the machine. For a container without a limit,
 * Node.js reports 0 or more than the machine has.
 */
export function availableMemory(): number {
  return Math.min(constrainedMemory() || Number.POSITIVE_INFINITY, totalmem());
}

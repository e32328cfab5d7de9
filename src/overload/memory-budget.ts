/** Divides the available memory between counters and connections. */

/** Memory of Node.js and the loaded code before the first request. */
const OWN_BYTES = 96 * 1024 ** 2;
/** Even in a tiny container, this share of the memory is divided. */
const MIN_USABLE_SHARE = 1 / 8;

/**
 * The memory that clients can fill, in bytes, with separate shares, so that connections never evict
 * counters. Of the memory of the container or machine, less that of Node.js itself, a sixth is for
 * counters and a third for connections with their buffers. The rest is for upstream connections,
 * socket buffers of the kernel, and garbage. Both shares may be in the heap, so a small old space
 * limits them to a quarter and a half of it. The arguments come from `memoryLimits`.
 *
 * With a single pool, a client could fill buffers until the counters of other clients are evicted,
 * which would reset their limits.
 */
export function memoryBudget(
  processBytes: number,
  oldSpaceBytes: number,
): { counters: number; connections: number } {
  const left = Math.max(processBytes - OWN_BYTES, processBytes * MIN_USABLE_SHARE);
  const sixth = Math.floor(Math.min(left / 6, oldSpaceBytes / 4));
  return { counters: sixth, connections: 2 * sixth };
}

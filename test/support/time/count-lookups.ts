/**
 * Counts the map lookups of `run`. Unlike its duration, this does not depend on the load of the
 * machine.
 */
export function countLookups(run: () => void): number {
  const { lookups, stop } = count();
  try {
    run();
  } finally {
    stop();
  }
  return lookups();
}

/** Like {@link countLookups}, until the promise settles. */
export async function countLookupsDuring(run: () => Promise<unknown>): Promise<number> {
  const { lookups, stop } = count();
  try {
    await run();
  } finally {
    stop();
  }
  return lookups();
}

function count(): { readonly lookups: () => number; readonly stop: () => void } {
  const { get } = Map.prototype;
  let lookups = 0;
  Map.prototype.get = function (this: Map<unknown, unknown>, key: unknown) {
    lookups++;
    return get.call(this, key);
  };
  return {
    lookups: () => lookups,
    stop: () => {
      Map.prototype.get = get;
    },
  };
}

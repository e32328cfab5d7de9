/** Combines what several limits have counted of one client. */

/** @typedef {import('../../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */
/** @typedef {{ readonly limit: Limit, readonly count: number, readonly error: number }} Counted */

/**
 * Groups the entries that name the same client. Labels and teams play no part, because each API key
 * of a customer has its own quota, and is blocked on its own.
 * @template {{ readonly limit: Limit, readonly key: string }} Entry
 * @param {readonly Entry[]} entries
 */
export function groupByClient(entries) {
  return [...Map.groupBy(entries, ({ limit, key }) => identityOf(limit, key)).values()];
}

/**
 * Returns a key together with its source. One address is `192.0.2.7` in a limit by `ip`, but
 * `ip=192.0.2.7` in a limit by `header:x-api-key|ip`. The user `42` is not the team `42`.
 * @param {Limit} limit
 * @param {string} key
 */
export function identityOf({ key: parts }, key) {
  const identities = key.split(',').map((text, i) => {
    const [firstSource] = parts[i]?.split('|') ?? [];
    const isHashOrHasSource = text.includes('=');
    return isHashOrHasSource ? text : `${firstSource}=${text}`;
  });
  return identities.join();
}

/**
 * Adds up the requests of a client. Several limits can count the same request, so only limits that
 * never see the same request are added. If others remain, the sum is a lower bound.
 * @param {readonly Counted[]} entries one for each limit
 */
export function addUp(entries) {
  /** @type {Counted[]} */
  const added = [];
  for (const entry of entries.toSorted((a, b) => b.count - a.count)) {
    if (added.every(({ limit }) => areDisjoint(limit, entry.limit))) added.push(entry);
  }

  // `count` may be too high by `error`.
  const requests = added.reduce((sum, { count, error }) => sum + count - error, 0);
  const isExact = added.length === entries.length && added.every(({ error }) => error === 0);
  return { requests, isExact };
}

/**
 * Whether two limits are known never to see the same request.
 * @param {Limit} a
 * @param {Limit} b
 */
function areDisjoint(a, b) {
  if (!hasKnownRoutes(a) || !hasKnownRoutes(b)) return false;
  return !a.routes.some((route) => b.routes.includes(route));
}

/**
 * A limit without routes decides on calls from other proxies, which may name any limits. The
 * snapshot cuts a long list of routes.
 * @param {Limit} limit
 */
function hasKnownRoutes({ routes, routesLeftOut }) {
  return routes.length > 0 && routesLeftOut === 0;
}

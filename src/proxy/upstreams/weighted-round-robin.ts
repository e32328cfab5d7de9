/** Distributes requests among servers in proportion to their weights. */

/**
 * Returns the order in which servers are selected: each as often as its weight, spread evenly
 * (smooth weighted round-robin, as in nginx). Weights of 3 and 1 result in a, a, b, a.
 */
export function weightedRoundRobin<T>(
  servers: readonly T[],
  weights: readonly number[],
): readonly T[] {
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  const all = servers.map((server, i) => ({ server, weight: weights[i] ?? 1, credit: 0 }));
  return Array.from({ length: total }, () => {
    for (const candidate of all) candidate.credit += candidate.weight;
    const next = all.reduce((best, other) => (other.credit > best.credit ? other : best));
    next.credit -= total;
    return next.server;
  });
}

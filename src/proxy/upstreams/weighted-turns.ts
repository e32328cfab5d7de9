/**
 * The order in which servers take turns: each as often as its weight, spread evenly (smooth
 * weighted round-robin, as in nginx). Weights of 3 and 1 result in a, a, b, a.
 */
export function weightedTurns<T>(servers: readonly T[], weights: readonly number[]): readonly T[] {
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  const all = servers.map((server, i) => ({ server, weight: weights[i] ?? 1, credit: 0 }));
  return Array.from({ length: total }, () => {
    for (const one of all) one.credit += one.weight;
    const next = all.reduce((best, one) => (one.credit > best.credit ? one : best));
    next.credit -= total;
    return next.server;
  });
}

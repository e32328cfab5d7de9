/** In milliseconds. */
export interface Latency {
  readonly median: number;
  readonly p99: number;
  readonly max: number;
}

/** The fields of a log line that matter here. Only lines of the access log have them. */
interface LogLine {
  readonly route?: string;
  readonly outcome?: string;
  readonly decisionMs?: number;
}

/**
 * Collects from the access logs how long allowed requests have waited for their limit. Throttled
 * requests are left out: most of them are cached denials, which would hide the round trips.
 */
export class DecisionTimes {
  readonly #millisecondsByRoute = new Map<string, number[]>();

  addLogLine(line: string): void {
    if (!line.startsWith('{') || !line.endsWith('}')) return;
    const { route, outcome, decisionMs }: LogLine = JSON.parse(line);
    if (outcome !== 'allowed' || route === undefined || decisionMs === undefined) return;

    const times = this.#millisecondsByRoute.get(route) ?? [];
    times.push(decisionMs);
    this.#millisecondsByRoute.set(route, times);
  }

  /** Returns the latency since the last `clear`, or undefined if the route has allowed nothing. */
  latencyOf(route: string): Latency | undefined {
    const sorted = this.#millisecondsByRoute.get(route)?.toSorted((a, b) => a - b) ?? [];
    const median = sorted[Math.ceil(sorted.length * 0.5) - 1];
    const p99 = sorted[Math.ceil(sorted.length * 0.99) - 1];
    const max = sorted.at(-1);
    if (median === undefined || p99 === undefined || max === undefined) return undefined;
    return { median, p99, max };
  }

  clear(): void {
    this.#millisecondsByRoute.clear();
  }
}

/** Reads from Prometheus what the report of a soak test needs. */
import assert from 'node:assert/strict';
import { ROUTE, WINDOW_MS } from './fleet.ts';
import type { Prometheus, Series } from './prometheus.ts';
import { SCRAPE_SECONDS } from './prometheus.ts';

export interface Outcomes {
  readonly allowed: number;
  readonly denied: number;
}

/** The resident memory of a pod in bytes, as the sum of its processes. */
export interface PodMemory {
  readonly pod: string;
  readonly workers: number | undefined;
  readonly limit: string | undefined;
  readonly lifetimeSeconds: number;
  readonly atStart: number | undefined;
  /** At the age of two windows, so that pods of equal age can be compared. */
  readonly whenWarm: number | undefined;
  readonly atCalmStart: number | undefined;
  readonly atEnd: number | undefined;
  readonly peak: number;
}

/** A span of time in Unix milliseconds, on this machine's clock. */
export interface TimeSpan {
  readonly from: number;
  readonly to: number;
}

export interface Metrics {
  readonly counted: Outcomes;
  /** The scrape intervals in which a pod has made fallback decisions. */
  readonly fallbacks: readonly TimeSpan[];
  readonly memory: readonly PodMemory[];
  readonly endedPods: number;
  /** Restarts of containers, unexpected exits of workers, and internal errors. */
  readonly crashes: number;
  readonly firedAlerts: readonly string[];
  readonly pendingAlerts: readonly string[];
}

/** Returns the requests of the soak test that Prometheus has counted so far. */
export async function readOutcomes(prometheus: Prometheus): Promise<Outcomes> {
  const count = (outcome: string): Promise<number> => {
    return prometheus.total(`sluice_requests_total{route="${ROUTE}",outcome="${outcome}"}`);
  };
  return { allowed: await count('allowed'), denied: await count('denied') };
}

/** Returns the intervals between two scrapes in which a counter has increased. */
export function findIncreases({ values }: Pick<Series, 'values'>): TimeSpan[] {
  return values.flatMap(([seconds, count], index) => {
    const [secondsBefore, countBefore] = values[index - 1] ?? [seconds - SCRAPE_SECONDS, '0'];
    const hasIncreased = Number(count) > Number(countBefore);
    return hasIncreased ? [{ from: secondsBefore * 1000, to: seconds * 1000 }] : [];
  });
}

async function readMemory(prometheus: Prometheus, calmStartedAt: number): Promise<PodMemory[]> {
  const workers = await prometheus.queryBy('pod', 'max_over_time(sluice_workers[1y])');
  const series = await prometheus.query('process_resident_memory_bytes[1y]');
  const startOf = ({ values }: (typeof series)[number]): number => values[0]?.[0] ?? 0;

  return series
    .toSorted((a, b) => startOf(a) - startOf(b))
    .map(({ metric: { pod = '' }, values }) => {
      const samples = values.map(([seconds, bytes]) => ({
        at: seconds * 1000,
        bytes: Number(bytes),
      }));
      const [first, last] = [samples[0], samples.at(-1)];
      assert.ok(first && last);
      const bytesAt = (time: number) => samples.find(({ at }) => at >= time)?.bytes;
      return {
        pod,
        workers: workers.get(pod),
        limit: prometheus.pods.get(pod)?.memoryLimit,
        lifetimeSeconds: (last.at - first.at) / 1000,
        atStart: first.bytes,
        whenWarm: bytesAt(first.at + 2 * WINDOW_MS),
        atCalmStart: bytesAt(calmStartedAt),
        atEnd: last.bytes,
        peak: samples.reduce((peak, { bytes }) => Math.max(peak, bytes), 0),
      };
    });
}

/** Reads the figures of the whole run. `calmStartedAt` is a time on this machine's clock. */
export async function readMetrics(prometheus: Prometheus, calmStartedAt: number): Promise<Metrics> {
  // Without this check, rules that never ran would look like a run without alerts.
  const recorded = await prometheus.query('sluice:requests:rate5m');
  assert.ok(recorded.length > 0, 'Prometheus has not evaluated the rules');
  const readAlerts = async (state: string): Promise<string[]> => {
    const query = `count_over_time(ALERTS{alertstate="${state}"}[1y])`;
    return [...(await prometheus.queryBy('alertname', query)).keys()];
  };

  let crashes = await prometheus.total('sluice_worker_exits_total');
  crashes += await prometheus.total('sluice_internal_errors_total');
  for (const { restarts } of prometheus.pods.values()) crashes += restarts;
  const fallbacks = await prometheus.query('sluice_fallback_decisions_total[1y]');

  return {
    counted: await readOutcomes(prometheus),
    fallbacks: fallbacks.flatMap(findIncreases),
    memory: await readMemory(prometheus, calmStartedAt),
    endedPods: prometheus.pods.size - (await prometheus.query('up == 1')).length,
    crashes,
    firedAlerts: await readAlerts('firing'),
    pendingAlerts: await readAlerts('pending'),
  };
}

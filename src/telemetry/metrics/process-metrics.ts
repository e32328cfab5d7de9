/** The metrics about the processes of an instance, such as CPU time and memory. */
import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import type { MetricObjectWithValues } from '@prometheus-io/client';
import { Counter, collectDefaultMetrics, Gauge, Registry } from '@prometheus-io/client';
import { LAG_SAMPLE_MS } from './metric-families.ts';
import type { Sample } from './series.ts';

type ProcessMetric = MetricObjectWithValues<Sample>;

/** The values of all metrics of one process. A snapshot can be sent as JSON. */
export type ProcessSnapshot = readonly ProcessMetric[];

/** The worker processes of an instance, as their supervisor sees them. */
export interface WorkerProcesses {
  /** Asks each worker for a new snapshot. Resolves also if a worker does not respond. */
  refresh(): Promise<void>;
  /** Returns the latest snapshot of each running worker. */
  snapshots(): readonly ProcessSnapshot[];
}

/** The prefixes of the library's default metrics that Sluice leaves out. */
const OMITTED_PREFIXES = [
  // These metrics visit every socket, which would delay requests.
  'nodejs_active_',
  'process_open_fds',
  // `promtool check metrics` rejects these names, because they contain the type of the metric.
  'nodejs_eventloop_utilization_',
];
/** The longest delay that timers of Node.js support. */
const MAX_TIMER_MS = 2 ** 31 - 1;
const MICROSECONDS_PER_SECOND = 1e6;
const FD_FOLDER = '/proc/self/fd';

/** One registry serves the whole process, because the library cannot stop its observers. */
let registryOfProcess: Registry | undefined;

/**
 * The `process_*` and `nodejs_*` metrics of an instance, from Prometheus's client library. With
 * workers, the values of all processes are combined, and counters include workers that have exited.
 */
export class ProcessMetrics {
  readonly #registry: Registry;
  /** The counters and histograms of all workers that have exited. */
  #exited: Promise<ProcessSnapshot> = Promise.resolve([]);

  constructor() {
    registryOfProcess ??= createRegistry();
    this.#registry = registryOfProcess;
  }

  /** Reads the metrics of this process, and starts a new period for `nodejs_eventloop_lag_*`. */
  async takeSnapshot(): Promise<ProcessSnapshot> {
    return withValidLag(await this.#registry.getMetricsAsJSON()).map(withStartTimeKept);
  }

  /** Keeps the counts of a worker that has exited, because the sums must not decrease. */
  workerExited(last: ProcessSnapshot): void {
    const counts = last.filter(({ type }) => type !== 'gauge');
    this.#exited = this.#exited.then((earlier) => {
      return Registry.aggregate([earlier, counts]).getMetricsAsJSON();
    });
  }

  /** Returns the metrics of this process and of its workers, in the Prometheus text format. */
  async render(workers: WorkerProcesses | undefined): Promise<string> {
    await workers?.refresh();

    // Read the running and the exited workers in one step, so that each worker counts once.
    const running = workers?.snapshots() ?? [];
    const exited = this.#exited;

    return Registry.aggregate([await this.takeSnapshot(), ...running, await exited]).metrics();
  }
}

/** Creates a registry with the default metrics of the library, except the omitted metrics. */
function createRegistry(): Registry {
  const registry = new Registry();
  const earlierCpuUsage = process.cpuUsage();
  collectDefaultMetrics({
    register: registry,
    eventLoopMonitoringPrecision: LAG_SAMPLE_MS,
    // The utilization is left out, but its timer cannot be turned off.
    eventLoopUtilizationTimeout: MAX_TIMER_MS,
  });
  addCpuUsage(registry, earlierCpuUsage);

  for (const { name } of registry.getMetricsAsArray()) {
    const isOmitted = OMITTED_PREFIXES.some((prefix) => name.startsWith(prefix));
    if (isOmitted) registry.removeSingleMetric(name);
  }
  registry.registerMetric(createOpenFdsGauge());
  return registry;
}

/** Adds the CPU time that the process has used before the library started to count. */
function addCpuUsage(registry: Registry, { user, system }: NodeJS.CpuUsage): void {
  const microsecondsByName = {
    process_cpu_user_seconds_total: user,
    process_cpu_system_seconds_total: system,
    process_cpu_seconds_total: user + system,
  };
  for (const [name, microseconds] of Object.entries(microsecondsByName)) {
    const counter = registry.getSingleMetric(name);
    assert(counter instanceof Counter, `the library has no counter ${name}`);
    counter.inc(microseconds / MICROSECONDS_PER_SECOND);
  }
}

/** The gauge has a value only on Linux. Reading /proc does not block on a disk. */
function createOpenFdsGauge(): Gauge {
  return new Gauge({
    name: 'process_open_fds',
    help: 'Number of open file descriptors.',
    registers: [],
    collect() {
      try {
        this.set(countOpenFds());
      } catch {
        this.remove();
      }
    },
  });
}

function countOpenFds(): number {
  // Since Linux 6.2, the size is the number of files. Listing thousands takes milliseconds.
  const { size } = statSync(FD_FOLDER);
  if (size > 0) return size;

  // The list includes the descriptor with which it is read.
  return readdirSync(FD_FOLDER).length - 1;
}

/** `Registry.aggregate` would omit the start time. An instance starts with its first process. */
function withStartTimeKept(metric: ProcessMetric): ProcessMetric {
  return metric.name === 'process_start_time_seconds' ? { ...metric, aggregator: 'first' } : metric;
}

/**
 * Sets the statistics of the event loop to 0 if there was no measurement since the last snapshot.
 * The library then reports a mean of NaN and a minimum of 292 years.
 */
function withValidLag(snapshot: ProcessSnapshot): ProcessSnapshot {
  const mean = snapshot.find(({ name }) => name === 'nodejs_eventloop_lag_mean_seconds');
  if (!Number.isNaN(mean?.values[0]?.value)) return snapshot;

  return snapshot.map((metric) => {
    const isStatistic = /^nodejs_eventloop_lag_\w+_seconds$/.test(metric.name);
    return isStatistic ? { ...metric, values: [{ labels: {}, value: 0 }] } : metric;
  });
}

/** Collects the busiest keys of all instances for the dashboard. */
import { withDeadline } from '../core/clock.ts';
import { reasonOf, StoreError } from '../core/errors.ts';
import { ALL_LIMITS } from '../telemetry/top-keys.ts';
import type { FleetTop, Summary } from '../telemetry/top-summary.ts';
import type { AdminDeps } from './admin-deps.ts';

/** The number of limits whose busiest keys are in a snapshot. Each one costs a collection. */
export const MAX_TOPS = 12;
/** A result is reused for this long, so that more open pages do not cause more collections. */
const REUSE_MS = 1_000;
/** Longer than two collections in a row, and shorter than the page waits for a snapshot. */
const TIMEOUT_MS = 4_000;

type Collector = NonNullable<AdminDeps['fleetTop']>;

/** What is known about all instances. */
export interface FleetState {
  /** The busiest keys of at most {@link MAX_TOPS} limits, by the name of the limit. */
  readonly tops: ReadonlyMap<string, FleetTop>;
  /** The names of the limits that have denied requests on any instance. */
  readonly denyingLimits: readonly string[];
  /** The number of instances whose keys are included in all of `tops`. */
  readonly instances: number;
  /** The number of known instances whose keys are not included. */
  readonly missing: number;
  /** Why the other instances could not be asked. */
  readonly error?: string;
}

class FleetTimeout extends Error {}

/**
 * Collects the busiest keys of all instances for the dashboard. It asks only on demand, runs one
 * round of at most {@link MAX_TOPS} + 1 collections at a time, and pauses between rounds.
 */
export class FleetView {
  readonly #deps: AdminDeps;
  readonly #collector: Collector;
  #latest: Promise<FleetState> | undefined;
  /** The monotonic time until which `#latest` is reused; infinity while a round is running. */
  #expiresAt = 0;

  constructor(deps: AdminDeps, collector: Collector) {
    this.#deps = deps;
    this.#collector = collector;
  }

  /** Returns a state with an `error` if the store fails or is too slow. */
  read(): Promise<FleetState> {
    const { clock } = this.#deps;
    if (this.#latest !== undefined && clock.monotonic() < this.#expiresAt) return this.#latest;

    this.#expiresAt = Number.POSITIVE_INFINITY;
    const timeout = () => new FleetTimeout(`no response within ${TIMEOUT_MS / 1_000} seconds`);
    this.#latest = withDeadline(clock, TIMEOUT_MS, this.#collect(), timeout)
      .catch((error: unknown) => this.#failed(error))
      .finally(() => {
        this.#expiresAt = clock.monotonic() + REUSE_MS;
      });
    return this.#latest;
  }

  async #collect(): Promise<FleetState> {
    const pendingOverview = this.#collector.collect(ALL_LIMITS);
    const [overview, tops] = await Promise.all([pendingOverview, this.#topsOf(pendingOverview)]);

    const results = [overview, ...tops.values()];
    const instances = Math.min(...results.map((result) => result.instances.length));
    const asked = results.map((result) => result.instances.length + result.missing.length);
    // After a restart, Redis does not list the instances that have not sent a heartbeat yet.
    const known = Math.max(this.#instancesOfStore(), ...asked);
    const denyingLimits = overview.denied.keys.map(({ key }) => key);
    return { tops, denyingLimits, instances, missing: known - instances };
  }

  /**
   * Collects the busiest keys of each limit. If there are more than {@link MAX_TOPS} limits, it
   * first waits for the overview, to choose the limits that deny the most requests.
   */
  async #topsOf(overview: Promise<FleetTop>): Promise<Map<string, FleetTop>> {
    let names = this.#deps.limits().map(({ name }) => name);
    if (names.length > MAX_TOPS) {
      const { denied, requested } = await overview;
      const denials = countsIn(denied);
      const requests = countsIn(requested);
      const mostDeniedFirst = (a: string, b: string): number => {
        return denials(b) - denials(a) || requests(b) - requests(a);
      };
      names = names.toSorted(mostDeniedFirst).slice(0, MAX_TOPS);
    }

    const tops = names.map(async (name) => [name, await this.#collector.collect(name)] as const);
    return new Map(await Promise.all(tops));
  }

  #failed(error: unknown): FleetState {
    if (!(error instanceof StoreError || error instanceof FleetTimeout)) throw error;
    const missing = this.#instancesOfStore() - 1;
    return { tops: new Map(), denyingLimits: [], instances: 1, missing, error: reasonOf(error) };
  }

  #instancesOfStore(): number {
    return this.#deps.store()?.instances ?? 1;
  }
}

/** Returns a function that looks up the count of a key. Keys that are not listed count as 0. */
function countsIn({ keys }: Summary): (key: string) => number {
  const counts = new Map(keys.map(({ key, count }) => [key, count]));
  return (key) => counts.get(key) ?? 0;
}

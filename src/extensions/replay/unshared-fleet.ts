/**
 * `sluice replay --instances`: measures how many decisions would be wrong if several instances did
 * not share their counters.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import type { Random } from '../../base/random.ts';
import type { Rate } from '../../base/vocabulary/rates.ts';
import type { Config } from '../../config/config.ts';
import type { LogEntry } from './logs/log-entry.ts';
import type { ReplayDecision, Replayed, VirtualInstanceOptions } from './virtual-instance.ts';
import { VirtualInstance } from './virtual-instance.ts';

/**
 * How a load balancer spreads traffic: each request goes to a random instance, or all requests of a
 * client go to one instance.
 */
export type Spread = 'requests' | 'clients';

/** The size of a fleet, and how requests reach its instances. */
export interface FleetOptions extends VirtualInstanceOptions {
  /** Number of instances. */
  readonly instances: number;
  readonly spread: Spread;
  readonly random: Random;
}

/** The denials with shared counters, and with two ways to do without them. */
export type FleetReport = ReturnType<UnsharedFleet['report']>;
/** The denials of separate counters, and how many decisions differ from shared counters. */
export type WithoutSharing = FleetReport['none'];

/** Several instances that share no counters, compared with one count for all. */
export class UnsharedFleet {
  readonly #options: FleetOptions;
  readonly #none: UnsharedInstances;
  readonly #split: UnsharedInstances;
  #denied = 0;

  constructor(options: FleetOptions) {
    this.#options = options;
    this.#none = new UnsharedInstances(options);
    this.#split = new UnsharedInstances({
      ...options,
      config: splitLimits(options.config, options.instances),
    });
  }

  /**
   * Lets a request arrive at the fleet now. Resolves when the decisions on it have been compared
   * with the decision of the instance with `shared` counters.
   */
  async receive(entry: LogEntry, shared: Replayed): Promise<void> {
    const instance = this.#instanceFor(shared.client);
    const none = this.#none.receive(instance, entry);
    const split = this.#split.receive(instance, entry);

    const isDenied = (await shared.decision).denied.length > 0;
    if (isDenied) this.#denied += 1;
    this.#none.count(await none.decision, isDenied);
    this.#split.count(await split.decision, isDenied);
  }

  /** Returns the counts of all requests so far. */
  report() {
    const { instances, spread } = this.#options;
    return {
      instances,
      spread,
      /** Instances share one count, as with `redis`. */
      shared: { denied: this.#denied },
      /** Each instance enforces the whole limit. */
      none: this.#none.counts,
      /** Each instance enforces its part of the limit. */
      split: this.#split.counts,
    };
  }

  #instanceFor(client: string): number {
    const { instances, spread, random } = this.#options;
    if (spread === 'requests') return random.below(instances);
    return createHash('sha256').update(client).digest().readUInt32BE(0) % instances;
  }
}

/** Instances that each count alone, with the number of their wrong decisions. */
class UnsharedInstances {
  readonly counts = { denied: 0, wronglyAllowed: 0, wronglyDenied: 0 };
  readonly #instances: readonly VirtualInstance[];

  constructor(options: FleetOptions) {
    this.#instances = Array.from({ length: options.instances }, () => new VirtualInstance(options));
  }

  receive(index: number, entry: LogEntry): Replayed {
    const instance = this.#instances[index];
    assert(instance !== undefined, `the fleet has no instance ${index}`);
    return instance.receive(entry);
  }

  /** @param expected whether a shared count denies the request */
  count({ denied }: ReplayDecision, expected: boolean): void {
    const isDenied = denied.length > 0;
    if (isDenied) this.counts.denied += 1;
    if (isDenied && !expected) this.counts.wronglyDenied += 1;
    if (!isDenied && expected) this.counts.wronglyAllowed += 1;
  }
}

/** The numbers of a limit or of an override. */
interface Divisible {
  readonly rates?: readonly Rate[] | undefined;
  readonly burst?: number | undefined;
  readonly max?: number | undefined;
}

/** Divides all limits by the number of instances; at least 1 remains. */
function splitLimits(config: Config, instances: number): Config {
  const part = (count: number): number => Math.max(1, Math.floor(count / instances));
  const split = <T extends Divisible>(numbers: T): T => ({
    ...numbers,
    rates: numbers.rates?.map((rate) => ({ ...rate, count: part(rate.count) })),
    burst: numbers.burst && part(numbers.burst),
    max: numbers.max && part(numbers.max),
  });
  const limits = Array.from(config.limits.values(), (limit) =>
    split({ ...limit, overrides: limit.overrides.map(split) }),
  );
  return { ...config, limits: new Map(limits.map((limit) => [limit.name, limit])) };
}

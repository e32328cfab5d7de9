/**
 * Compares a gateway with a fresh client.
 *
 * During a fault, a 503 is often the correct response, so a test cannot simply demand a 200. But if
 * a new client in the same place can write to Redis, only the gateway's own state is in its way. A
 * gateway is behind while such a client can write to all slots that work for the gateway, and more.
 */
import type { HostedInstance, OnViolation } from './instance.ts';
import type { Seeds } from './schedule.ts';
import type { Store, Writes } from './store.ts';

/** Sluice replaces a silent socket after 5 s, and recovers within 3 s. The rest is a margin. */
export const MAX_LAG_MS = 20_000;
const MAX_REDIS_SOCKETS = 25;

/** For some hash slots on each shard, a key of the limit `probe` whose counter is in that slot. */
export type ProbeKeys = ReadonlyMap<number, string>;

export interface WatcherOptions {
  readonly store: Store;
  readonly probeKeys: ProbeKeys;
  readonly freshClientSeeds: Seeds;
  readonly onViolation: OnViolation;
}

export class Watcher {
  readonly instance: HostedInstance;
  /** The start of the last look in which Redis decided all probes, by `performance.now()`. */
  workedAt = 0;
  /** The start of the last look that did not find the gateway behind. */
  keptUpAt = 0;
  longestLagMs = 0;

  readonly #options: WatcherOptions;
  #behindSince: number | undefined;

  constructor(instance: HostedInstance, options: WatcherOptions) {
    this.instance = instance;
    this.#options = options;
  }

  /** Probes the gateway once, and reports if it has been behind for too long, or leaks sockets. */
  async look(): Promise<void> {
    const { instance } = this;
    const { onViolation } = this.#options;
    const startedAt = performance.now();

    const sockets = instance.countRedisSockets();
    if (sockets > MAX_REDIS_SOCKETS) {
      onViolation(`resources: ${instance.role} has ${sockets} sockets to Redis`);
    }

    if (!instance.getsTraffic || !(await this.#isBehind(startedAt))) {
      this.#behindSince = undefined;
      this.keptUpAt = startedAt;
      return;
    }

    this.#behindSince ??= performance.now();
    const lagMs = startedAt - Math.max(this.#behindSince, instance.runningSince);
    this.longestLagMs = Math.max(this.longestLagMs, lagMs);
    if (lagMs > MAX_LAG_MS) {
      onViolation(`liveness: ${instance.role} is over ${MAX_LAG_MS} ms behind a fresh client`);
    }
  }

  /** Returns where a fresh client with the gateway's host and password can write right now. */
  writeAsFreshClient(): Promise<Writes[]> {
    const { store, probeKeys, freshClientSeeds } = this.#options;
    const { host, password } = this.instance;
    return store.writeAs({ host, password, seeds: freshClientSeeds }, [...probeKeys.keys()]);
  }

  async #isBehind(startedAt: number): Promise<boolean> {
    const { probeKeys } = this.#options;
    const workingSlots: number[] = [];
    await Promise.all(
      [...probeKeys].map(async ([slot, key]) => {
        if ((await this.instance.request('probe', key)) === 200) workingSlots.push(slot);
      }),
    );
    if (workingSlots.length === probeKeys.size) {
      this.workedAt = startedAt;
      return false;
    }

    const isBetter = (writes: Writes): boolean =>
      writes.size > workingSlots.length && workingSlots.every((slot) => writes.has(slot));
    return (await this.writeAsFreshClient()).some(isBetter);
  }
}

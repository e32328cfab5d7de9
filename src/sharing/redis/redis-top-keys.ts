/** Adds up the busiest keys of all instances that share a Redis, for the admin API. */
import { sleep } from '../../core/clock.ts';
import { SharedRequests } from '../../telemetry/top-keys.ts';
import { readTop, writeTop } from '../../telemetry/top-messages.ts';
import type { FleetTop, SentTop, TopSummary } from '../../telemetry/top-summary.ts';
import { addUpTops } from '../../telemetry/top-summary.ts';
import type { HeartbeatOptions } from './heartbeat.ts';
import { loadScript } from './lua-script.ts';

/** The settings and dependencies of {@link RedisTopKeys}. */
export interface RedisTopKeysOptions
  extends Pick<HeartbeatOptions, 'clock' | 'runner' | 'keys' | 'instance'> {
  /** Host name of this machine. */
  readonly host: string;
  /** The busiest keys of a limit on this instance, or undefined for an unknown limit. */
  readonly own: (limit: string) => TopSummary | undefined;
}

/** Instances publish their busiest keys for this long after the last request. */
const REQUEST_MS = 10_000;
/** A summary expires after this time unless a heartbeat renews it. */
const FRESH_MS = 3_000;
/** Maximum wait for summaries, which must be longer than the heartbeat interval. */
const MAX_WAIT_MS = 1_500;
const PAUSE_MS = 100;
/** Maximum number of requested limits, because each heartbeat returns them. */
const MAX_LIMITS = 64;
/** Maximum number of summaries per script call, which blocks Redis. */
const MAX_INSTANCES = 256;

/**
 * Collects the busiest keys of a limit from all instances that share a Redis. A request registers
 * the limit in Redis. Instances receive it with their next heartbeat and publish their summaries,
 * so the first response takes about a second, and later ones are immediate. Without requests,
 * nothing is published.
 */
export class RedisTopKeys {
  readonly #options: RedisTopKeysOptions;
  readonly #scripts = {
    request: loadScript('top_request'),
    publish: loadScript('top_publish'),
    read: loadScript('top_read'),
  };
  readonly #collections = new SharedRequests<FleetTop>();

  constructor(options: RedisTopKeysOptions) {
    this.#options = options;
  }

  /**
   * Publishes the busiest keys of this instance. If that fails, the response lists the instance as
   * missing.
   */
  publish(limits: readonly string[]): void {
    const { runner, keys, instance, host, own } = this.#options;
    for (const limit of limits) {
      const summary = own(limit);
      if (summary === undefined) continue;
      const text = writeTop({ host, ...summary });
      runner
        .run(this.#scripts.publish, [keys.top(limit, instance)], [text, FRESH_MS])
        .catch(() => {});
    }
  }

  /**
   * Collects the busiest keys of a limit from all live instances, and names the instances that
   * have not published theirs in time. Concurrent calls share one result.
   * @throws StoreError if Redis is unavailable
   */
  collect(limit: string): Promise<FleetTop> {
    return this.#collections.get(limit, (name) => this.#startCollecting(name));
  }

  async #startCollecting(limit: string): Promise<FleetTop> {
    const { clock, runner, keys, instance, host, own } = this.#options;
    const deadline = clock.monotonic() + MAX_WAIT_MS;
    const reply = await runner.run(
      this.#scripts.request,
      [keys.topWanted, keys.instances],
      [limit, REQUEST_MS, MAX_LIMITS],
    );
    const live = Array.isArray(reply) ? reply.map(String).filter((id) => id !== instance) : [];
    const instances = live.slice(0, MAX_INSTANCES);

    const found = new Map<string, SentTop>();
    const ownSummary = own(limit);
    if (ownSummary !== undefined) found.set(instance, { host, ...ownSummary });
    for (;;) {
      const awaited = instances.filter((id) => !found.has(id));
      if (awaited.length > 0) await this.#read(limit, awaited, found);
      if (awaited.every((id) => found.has(id)) || clock.monotonic() >= deadline) break;
      await sleep(clock, PAUSE_MS);
    }

    const missing = live.filter((id) => !found.has(id));
    return addUpTops(found, missing);
  }

  /** Adds the published summaries to `found`. Ignores a failure, because the caller retries. */
  async #read(limit: string, ids: readonly string[], found: Map<string, SentTop>): Promise<void> {
    const { runner, keys } = this.#options;
    const names = ids.map((id) => keys.top(limit, id));
    const reply = await runner.run(this.#scripts.read, names, []).catch(() => undefined);
    if (!Array.isArray(reply)) return;
    for (const [i, id] of ids.entries()) {
      const text: unknown = reply[i];
      const summary = typeof text === 'string' ? readTop(text) : undefined;
      if (summary !== undefined) found.set(id, summary);
    }
  }
}

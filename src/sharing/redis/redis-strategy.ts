/** The strategy `redis`: the client that leaders have, too, and the recovery from lost data. */

import type { StoreNodeState } from '../../core/vocabulary/telemetry.ts';
import type { Watermarks } from '../../redis/loss-detection/watermarks.ts';
import { retryPauseMs } from '../../redis/recovery-timing.ts';
import type { RemoteStrategyOptions } from '../remote/remote-strategy.ts';
import { RemoteStrategy } from '../remote/remote-strategy.ts';
import type { NodePhases } from './node-phases.ts';
import { NodeRecovery } from './node-recovery.ts';
import type { RedisStore } from './redis-store.ts';

/** The settings and dependencies of {@link RedisStrategy}. */
export interface RedisStrategyOptions extends Omit<RemoteStrategyOptions, 'sharing' | 'jitter'> {
  readonly store: RedisStore;
}

/** Adds {@link Watermarks}, which notice lost data, and {@link NodeRecovery}, which acts on it. */
export class RedisStrategy extends RemoteStrategy {
  readonly watermarks: Watermarks;
  readonly #recovery: NodeRecovery;
  readonly #phases: NodePhases;

  constructor(options: RedisStrategyOptions) {
    const { store, random, liveInstances } = options;
    const jitter = (pauseMs: number): number => retryPauseMs(pauseMs, liveInstances(), random);
    super({ ...options, sharing: 'redis', jitter });

    this.#phases = store.phases;
    this.watermarks = store.watch({ ...options, process: this.process });
    this.#recovery = new NodeRecovery({ ...options, ...this.parts, watermarks: this.watermarks });
  }

  /**
   * Probes all nodes, writes their watermarks, and joins the recoveries in progress. Never rejects.
   */
  override async start(): Promise<void> {
    await super.start();
    await this.#recovery.start();
    this.watermarks.start();
  }

  /**
   * Describes a node for operators. A node that gets no checks keeps a closed circuit breaker, so
   * only its connection shows that it is down.
   * @param connectionFailure why the node cannot be connected, if that is the case
   */
  stateOf(node: string, connectionFailure: string | undefined): StoreNodeState {
    const cause = connectionFailure ?? this.parts.nodes.failureOf(node)?.replace(/^redis: /, '');
    if (cause !== undefined) return { node, state: 'unreachable', cause };
    return { node, state: this.#phases.of(node) === 'serving' ? 'up' : 'recovering' };
  }

  override async close(): Promise<void> {
    this.watermarks.stop();
    await this.#recovery.close();
    await super.close();
  }
}

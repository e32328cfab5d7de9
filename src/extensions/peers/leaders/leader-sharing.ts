/** Assembles the strategies `leader` and `random-leaders` from the parts in this folder. */

import type { Clock } from '../../../base/clock.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import type { Telemetry } from '../../../base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../base/vocabulary/telemetry.ts';
import type { CounterMemory } from '../../../sharing/counter-map.ts';
import type { RemoteStrategyOptions } from '../../../sharing/remote/remote-strategy.ts';
import { RemoteStrategy } from '../../../sharing/remote/remote-strategy.ts';
import type { Channel, Membership } from '../peer.ts';
import type { Candidates } from './candidates/candidates.ts';
import { Leadership } from './leadership.ts';
import { Ledger } from './ledger.ts';
import { PeerStore } from './peer-store.ts';
import { ListReader } from './wire/list-reader.ts';
import { PeerLink } from './wire/peer-link.ts';

/** The settings and dependencies of {@link LeaderSharing}. */
export interface LeaderSharingOptions extends Pick<RemoteStrategyOptions, 'movedStateOf'> {
  readonly sharing: 'leader' | 'random-leaders';
  readonly channel: Channel;
  readonly membership: Membership;
  /** The instances that may lead. By default, these are the peers that announce themselves. */
  readonly candidates: Candidates | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  /** Maximum number of counters on this instance. */
  readonly maxKeys: number;
  readonly memory: CounterMemory;
  /** Maximum duration of a check, in milliseconds. */
  readonly timeoutMs: number;
  /** Number of processes that share counters, including this one. */
  readonly liveProcesses: () => number;
}

/**
 * The leader of a key's partition decides on that key. {@link Leadership} determines the leaders
 * and moves counters between them, the {@link PeerStore} sends operations to them, and their
 * {@link Ledger} executes the operations. The strategy in front is the client that Redis has, too.
 */
export class LeaderSharing {
  readonly strategy: RemoteStrategy;
  readonly leadership: Leadership;
  readonly ledger: Ledger;

  constructor(options: LeaderSharingOptions) {
    const { channel, membership, telemetry } = options;
    const link = new PeerLink(channel);
    this.ledger = new Ledger(options);
    this.leadership = new Leadership({
      ...options,
      link,
      ledger: this.ledger,
      onTakeover: () => this.strategy.sendAfterTakeover(),
      runningPermits: () => this.strategy.runningPermits(),
    });
    this.strategy = new RemoteStrategy({
      ...options,
      store: new PeerStore({ ...options, link, leadership: this.leadership, ledger: this.ledger }),
      instance: membership.self.address,
      // The other metrics of the strategy are about Redis.
      telemetry: {
        ...silentTelemetry,
        leased: (limit, units) => telemetry.leased(limit, units),
        leaseUnits: (limit, result, units) => telemetry.leaseUnits(limit, result, units),
        uncertainCharges: (reason, count) => telemetry.uncertainCharges(reason, count),
      },
    });

    link.on('reset', (_, body) => {
      const fields = new ListReader(body);
      const reset = { counter: fields.text(), at: fields.count() };
      this.strategy.forget(reset);
      this.ledger.forget(reset);
      return null;
    });
  }

  /**
   * Hands all counters over. Call it after the strategy was closed, and after the goodbye of
   * membership.
   */
  async close(): Promise<void> {
    await this.leadership.leave();
    this.ledger.close();
  }
}

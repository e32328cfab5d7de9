/**
 * Checks a history of draw-failover.ts against the bounds that docs/concepts/guarantees.md
 * publishes for a Redis Cluster.
 *
 * The real counter, its substitute and the shares of the instances can each allow the limit once,
 * so no client gets more than three times its limit in one outage. If only the primary of the
 * counter fails, no share decides, which leaves twice the limit. A client that stays on instances
 * that know its count gets less. Charges that Redis loses come on top of each bound.
 */
import assert from 'node:assert/strict';
import type { LimitConfig } from '../../../src/config/config.ts';
import { isAllowed } from './check-quota.ts';
import { violationsOfUsage } from './check-usage.ts';
import { CLIENTS, endOf, NODES } from './draw-failover.ts';
import type { Disturbance, History } from './history.ts';
import { TIMEOUT_MS } from './history.ts';
import type { Instance } from './instance.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';

type Rate = LimitConfig['rates'][number];

/** The published time until all instances treat clients as before a failure. */
const RECOVERY_MS = 3_000;
/** The published duration of the timer that ends a recovery. */
const TIMER_MS = 1_500;
/** The time in which a check reaches a Redis that works, and its reply returns. */
const TRANSIT_MS = 5;
/** A substitute lets known units expire evenly from at most this long before its first use. */
const MAX_DOUBT_MS = 10_000;
/** The part of its limit by which a sliding window is inexact. */
const INEXACT_PART = 0.03;
/** The largest part of its requests that a substitute denies a client that is spread at random. */
const SPREAD_DENIED_PART = 0.05;
/** No window of this length ends during a history. */
const HOUR_MS = 3_600_000;
const HONEST_CLIENTS = [
  CLIENTS.oneConnection,
  CLIENTS.burst,
  CLIENTS.spread,
  CLIENTS.job,
  CLIENTS.twoBursts,
];

/** Returns the violated guarantees, one sentence for each. */
export function checkFailover(history: History, played: PlayedHistory): readonly string[] {
  const violations = [...played.problems, ...violationsOfUsage(played)];
  for (const [name, number] of Object.entries(CLIENTS)) {
    const client = new Client(history, played, number);
    const found = [
      client.longWait(),
      client.excess(),
      client.excessOfFailover(),
      client.excessOfTotalOutage(),
      client.falseDenials(),
      client.wrongRead(),
    ];
    for (const violation of found) {
      if (violation !== undefined) violations.push(`${name}: ${violation}`);
    }
  }
  return violations;
}

/** The requests of one client, and the bounds that apply to them. */
class Client {
  readonly #number: number;
  readonly #instances: number;
  readonly #algorithm: string;
  readonly #rate: Rate;
  readonly #failures: readonly Disturbance[];
  /** The failure, if only the primary of the counter fails, and keeps its data or has a replica. */
  readonly #failover: Disturbance | undefined;
  readonly #requests: readonly PlayedRequest[];
  readonly #allowed: readonly PlayedRequest[];
  readonly #reads: PlayedHistory['reads'];
  readonly #fleet: readonly Instance[];

  constructor({ instances, events }: History, played: PlayedHistory, number: number) {
    const limit = played.configs[0]?.config.limits.get('a');
    const rate = limit?.rates[0];
    assert(limit !== undefined && rate !== undefined, 'the limit has a rate');

    this.#number = number;
    this.#instances = instances;
    this.#algorithm = limit.algorithm;
    this.#rate = rate;
    this.#failures = events.filter(
      (event): event is Disturbance => !['request', 'read', 'read usage'].includes(event.do),
    );
    this.#failover = this.#failures.length === 1 ? this.#failures.find(isFailover) : undefined;
    this.#requests = played.requests.filter(({ client }) => client === number);
    this.#allowed = this.#requests.filter(isAllowed);
    this.#reads = played.reads.filter(({ client }) => client === number);
    this.#fleet = played.instances;
  }

  /** Finds a decision that took longer than one timeout for the node and one for the substitute. */
  longWait(): string | undefined {
    const late = this.#requests.find(({ sentAt, decidedAt }) => {
      return decidedAt - sentAt > 2 * TIMEOUT_MS + TRANSIT_MS;
    });
    return late && `the request at ${late.sentAt.toFixed(0)} waited longer than two timeouts`;
  }

  /** Finds more allowed units than the bound for any client. */
  excess(): string | undefined {
    const failures = this.#failures;
    const emptyRestarts = failures.filter(isEmptyRestart).length;
    if (!failures.every(concernsOnlyOwnNode)) {
      return this.#excessOver(3 + emptyRestarts, this.#roundingOfShares(), 'of any failures');
    }

    const unreplicated = sum(failures.map((failure) => this.#unreplicatedUnits(failure)));
    return this.#excessOver(2 + emptyRestarts, unreplicated, 'of one failed primary');
  }

  /** Finds more allowed units than the bound for a client that stays on its instances. */
  excessOfFailover(): string | undefined {
    const failover = this.#failover;
    if (failover === undefined || this.#movesInRecovery(failover)) return undefined;

    const units = sum([
      this.#unknownUnits(failover),
      this.#unansweredUnits(failover),
      this.#unitsExpiredEarly(failover),
      this.#unreplicatedUnits(failover),
      this.#unitsOfLateInstances(failover),
    ]);
    return this.#excessOver(1, units, 'of a failover');
  }

  /** Finds a client that gets its shares in a total outage, and then the same units again. */
  excessOfTotalOutage(): string | undefined {
    const outage = totalOutageOf(this.#failures);
    if (outage === undefined || this.#movesInRecovery(outage)) return undefined;

    // At worst, the instances know nothing of the earlier requests.
    const unknown = sumOfCosts(this.#sentBetween(0, outage.at + TRANSIT_MS).filter(isAllowed));
    const units = unknown + this.#roundingOfShares() + this.#unitsExpiredEarly(outage);
    return this.#excessOver(1, units, 'of a total outage');
  }

  /** Finds denials of a client within its limit, if only the primary of its counter fails. */
  falseDenials(): string | undefined {
    const [failure, ...others] = this.#failures;
    if (failure === undefined || others.length > 0 || !concernsOnlyOwnNode(failure))
      return undefined;
    if (!HONEST_CLIENTS.includes(this.#number)) return undefined;

    const denied = this.#requests.filter((request) => !isAllowed(request));
    const bySubstitute = denied.filter(({ fallbacks }) => fallbacks.size > 0).length;
    // A node that continues runs the checks that have timed out, and counts them from then on.
    const runsLateChecks = failure.do === 'partition' || failure.do === 'redis hangs';
    const bound = sum([
      runsLateChecks ? this.#unansweredUnits(failure) : 0,
      Math.min(bySubstitute, this.#mostDenialsBySubstitute(failure)),
    ]);
    if (denied.length <= bound) return undefined;

    const from = denied[0]?.sentAt.toFixed(0);
    return `denied ${denied.length} times within its limit from ${from} on, at most: ${bound}`;
  }

  /** Finds a quota that does not count each allowed request once after a failover. */
  wrongRead(): string | undefined {
    const failover = this.#failover;
    const [read] = this.#reads;
    if (failover === undefined || read === undefined) return undefined;
    if (this.#rate.windowMs < HOUR_MS) return undefined;

    const [counter] = read.counters ?? [];
    if (counter === undefined) return 'the counter cannot be read after the failover';

    const used = sumOfUnits(this.#allowed);
    const lost = this.#unansweredUnits(failover) + this.#unreplicatedUnits(failover);
    const least = Math.min(counter.limit, used - lost);
    const most = used + lost + this.#uncertainRefunds(failover);
    const charged = counter.limit - counter.remaining;
    if (charged >= least && charged <= most) return undefined;
    return `the counter has ${charged} units after the failover, instead of ${least} to ${most}`;
  }

  /** The substitute of a sliding window only estimates when the earlier requests have arrived. */
  #mostDenialsBySubstitute({ at: failedAt }: Disturbance): number {
    const { count, windowMs } = this.#rate;
    if (!this.#hasShortSlidingWindow()) return 0;

    if (this.#number === CLIENTS.spread) {
      const affected = this.#requests.filter(({ sentAt }) => sentAt >= failedAt);
      return Math.ceil(SPREAD_DENIED_PART * affected.length);
    }
    if (this.#number !== CLIENTS.job) return 0;

    // The last batch expires evenly, so a part of it still counts when the next batch arrives.
    const around = sumOfCosts(this.#sentBetween(failedAt - windowMs, failedAt + windowMs));
    return Math.max(0, around - count);
  }

  /** Whether units expire one by one during the history, so that their times matter. */
  #hasShortSlidingWindow(): boolean {
    return this.#algorithm === 'sliding-window' && this.#rate.windowMs < HOUR_MS;
  }

  /** Each instance can exceed its share by up to one request. */
  #roundingOfShares(): number {
    return this.#instances * Math.max(0, ...this.#requests.map(({ cost }) => cost));
  }

  /** Finds a time span with more units than `times` the limit, plus `additional` units. */
  #excessOver(times: number, additional: number, bound: string): string | undefined {
    const { count, windowMs } = this.#rate;
    const isBucket = this.#algorithm === 'token-bucket';

    for (const [first, { sentAt: from }] of this.#allowed.entries()) {
      const end = this.#endOfWindow(from);
      let used = 0;
      let last = from;
      for (const { sentAt, decidedAt, units } of this.#allowed.slice(first)) {
        if (sentAt > end) break;
        if (decidedAt > end) continue;

        used += units;
        last = Math.max(last, decidedAt);
        const refilled = isBucket ? (count * (last - from + TRANSIT_MS)) / windowMs : 0;
        const most = Math.ceil(times * (count + refilled) + additional);
        if (used > most) {
          const span = `from ${from.toFixed(0)} to ${last.toFixed(0)}`;
          return `more than ${most} units ${span}, which is the bound ${bound}`;
        }
      }
    }
    return undefined;
  }

  /** Returns the last time at which a request certainly counts together with one at `from`. */
  #endOfWindow(from: number): number {
    const { windowMs } = this.#rate;
    if (this.#algorithm === 'token-bucket') return Number.POSITIVE_INFINITY;
    // A history begins with a fixed window. An instance only estimates the time of a failed node.
    const start = this.#algorithm === 'fixed-window' ? from - (from % windowMs) : from;
    return start + windowMs - TRANSIT_MS;
  }

  /**
   * Whether the client meets an instance in the recovery that it has not used in the outage. That
   * instance may already use the real counter, while others still use the substitute.
   */
  #movesInRecovery(failover: Disturbance): boolean {
    const end = endOf(failover);
    const inOutage = this.#sentBetween(failover.at, end).filter(isAllowed);
    const used = new Set(inOutage.map(({ instance }) => instance));
    const inRecovery = this.#sentBetween(end, end + RECOVERY_MS).filter(isAllowed);
    return inRecovery.some(({ instance }) => !used.has(instance));
  }

  /** Returns the units before the failure that the first instance of the outage does not know. */
  #unknownUnits(failover: Disturbance): number {
    const first = this.#requests.find(({ fallbacks }) => fallbacks.size > 0);
    if (first === undefined) return 0;

    const before = this.#sentBetween(0, failover.at - TRANSIT_MS).filter(isAllowed);
    const knownAt = before.findLast(({ instance }) => instance === first.instance)?.sentAt ?? 0;
    const since = this.#sentBetween(knownAt - TRANSIT_MS, failover.at);
    return sumOfCosts(
      since.filter((other) => isAllowed(other) && other.instance !== first.instance),
    );
  }

  /** Returns the units of checks that were sent to the failed node. They are never sent again. */
  #unansweredUnits({ at: failedAt }: Disturbance): number {
    const unanswered = this.#requests.filter(({ fallbacks, sentAt, decidedAt }) => {
      const isInTransit = Math.abs(sentAt - failedAt) < TRANSIT_MS;
      return fallbacks.size > 0 && (isInTransit || decidedAt - sentAt >= TIMEOUT_MS - 1);
    });
    return sumOfCosts(unanswered);
  }

  /**
   * Returns the units that the client gets twice because instances join the recovery only after its
   * timer has ended. The real counter lacks the units of their fallbacks until their own timer
   * ends, and gives these units out again if the client asks another instance meanwhile.
   */
  #unitsOfLateInstances(failover: Disturbance): number {
    const end = endOf(failover);
    const joins = this.#fleet.flatMap((instance) => {
      const at = instance.links[0]?.joinTimes.find((time) => time >= end);
      return at === undefined || at > end + RECOVERY_MS ? [] : { instance, at };
    });
    const timerEndsAt = Math.min(...joins.map(({ at }) => at)) + TIMER_MS;
    const lateJoins = joins.filter(({ at }) => at >= timerEndsAt);
    const deliveredAt = Math.max(...lateJoins.map(({ at }) => at)) + TIMER_MS;

    const missing = this.#allowed.filter(({ instance, fallbacks }) => {
      return fallbacks.size > 0 && lateJoins.some((join) => join.instance === instance);
    });
    const allowedMeanwhile = this.#allowed.filter(({ sentAt, fallbacks }) => {
      return fallbacks.size === 0 && sentAt >= end && sentAt < deliveredAt;
    });
    return Math.min(sumOfUnits(missing), sumOfUnits(allowedMeanwhile));
  }

  /** Returns the units that the replica lacks. */
  #unreplicatedUnits(failover: Disturbance): number {
    const lagMs = failover.do === 'takeover' ? failover.lag : 0;
    return sumOfCosts(this.#sentBetween(failover.at - lagMs - TRANSIT_MS, failover.at));
  }

  /** Returns the refunds that the failed node may have got, and that its replica may lack. */
  #uncertainRefunds(failover: Disturbance): number {
    const lagMs = failover.do === 'takeover' ? failover.lag : 0;
    const refunded = this.#allowed.filter(({ sentAt, settledAt }) => {
      return sentAt < failover.at && settledAt > failover.at - lagMs - TRANSIT_MS;
    });
    return sumOfCosts(refunded) - sumOfUnits(refunded);
  }

  /**
   * Returns the units that may stop counting too early. The substitute of a sliding window assumes
   * that the known units have arrived evenly. For a token bucket, each instance subtracts the
   * refill from its delivery, and rounds the rest.
   */
  #unitsExpiredEarly(failover: Disturbance): number {
    const { count, windowMs } = this.#rate;
    const durationMs = endOf(failover) - failover.at + RECOVERY_MS;
    if (this.#algorithm === 'token-bucket')
      return (count * durationMs) / windowMs + this.#instances;

    const hasKnownUnits = this.#allowed.some(({ sentAt }) => sentAt < failover.at);
    if (this.#algorithm !== 'sliding-window' || !hasKnownUnits) return 0;
    return count * ((MAX_DOUBT_MS + durationMs) / windowMs + INEXACT_PART);
  }

  #sentBetween(from: number, to: number): readonly PlayedRequest[] {
    return this.#requests.filter(({ sentAt }) => sentAt >= from && sentAt < to);
  }
}

function isFailover(failure: Disturbance): boolean {
  return concernsOnlyOwnNode(failure) && failure.do !== 'partition' && !isEmptyRestart(failure);
}

/** Whether the other nodes stay available, so that a substitute always answers. */
function concernsOnlyOwnNode(failure: Disturbance): boolean {
  return 'node' in failure && failure.node === 0;
}

/** Returns the first failure if all nodes are down for the same time, and keep their data. */
function totalOutageOf(failures: readonly Disturbance[]): Disturbance | undefined {
  const [first] = failures;
  if (first === undefined || failures.length !== NODES) return undefined;

  const isTotal = failures.every((failure) => {
    const isRestart = failure.do === 'redis crashes' && !failure.losesData;
    return isRestart && failure.at === first.at && endOf(failure) === endOf(first);
  });
  return isTotal ? first : undefined;
}

function isEmptyRestart(failure: Disturbance): boolean {
  return failure.do === 'redis crashes' && failure.losesData;
}

function sumOfUnits(requests: readonly PlayedRequest[]): number {
  return sum(requests.map(({ units }) => units));
}

function sumOfCosts(requests: readonly PlayedRequest[]): number {
  return sum(requests.map(({ cost }) => cost));
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/**
 * Checks a history of draw-quota.ts by keeping the books of each client. During the failure, each
 * instance must stay within its share of what it knew to be left. Before the failure and after the
 * recovery, each decision and each read must agree with the units that the client has used.
 */
import assert from 'node:assert/strict';
import { violationsOfUsage } from './check-usage.ts';
import { losesData } from './draw-quota.ts';
import type { History } from './history.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';

/** The units that a counter has certainly, and possibly. */
interface Bounds {
  readonly least: number;
  readonly most: number;
}

/** The time from the beginning of a failure until all instances have recovered from it. */
interface Failure {
  readonly from: number;
  readonly to: number;
  readonly isLoss: boolean;
}

const NEVER = Number.POSITIVE_INFINITY;
/** The published time until all instances treat clients as before a failure. */
const RECOVERY_MS = 3_000;
/** The time in which a check or a correction reaches a Redis that works. */
const TRANSIT_MS = 5;
/** A denial is repeated from memory for at most this long, although units were refunded. */
const DENIAL_MS = 2_100;
/** The time until all instances know that an operator has reset a counter. */
const RESET_MS = 1_200;

/** Returns the violated guarantees, one sentence for each. */
export function checkQuota(history: History, played: PlayedHistory): readonly string[] {
  const violations = [...played.problems, ...violationsOfUsage(played)];
  for (const client of new Set(played.requests.map((request) => request.client))) {
    const books = new Books(history, played, client);
    const found = [books.exceededShare(), books.wrongDecision(), books.wrongRead()];
    for (const violation of found) {
      if (violation !== undefined) violations.push(`quota of client ${client}: ${violation}`);
    }
  }
  return violations;
}

/** Returns the failure of a history. A shortened history may have none. */
function failureOf({ events }: History): Failure {
  for (const event of events) {
    const isOfRedis = 'node' in event;
    if (!isOfRedis) continue;
    const to = event.at + ('ms' in event ? event.ms : 0) + RECOVERY_MS;
    return { from: event.at - TRANSIT_MS, to, isLoss: losesData(event) };
  }
  return { from: NEVER, to: NEVER, isLoss: false };
}

/** What one client has used of its quota. */
class Books {
  readonly #quota: number;
  readonly #instances: number;
  readonly #failure: Failure;
  readonly #requests: readonly PlayedRequest[];
  readonly #reads: PlayedHistory['reads'];
  /** The times in which the counter starts from zero: after a reset, and in a new period. */
  readonly #renewals: readonly { readonly from: number; readonly to: number }[];

  constructor(history: History, played: PlayedHistory, client: number) {
    const quota = played.configs[0]?.config.limits.get('a')?.rates[0]?.count;
    assert(quota !== undefined, 'the history has the limit a');
    const { periodEndsAt = NEVER } = history;
    const resets = played.resets.filter((reset) => reset.client === client);

    this.#quota = quota;
    this.#instances = history.instances;
    this.#failure = failureOf(history);
    this.#requests = played.requests.filter((request) => request.client === client);
    this.#reads = played.reads.filter((read) => read.client === client);
    this.#renewals = [
      { from: periodEndsAt - 10 * TRANSIT_MS, to: periodEndsAt + 10 * TRANSIT_MS },
      ...resets.map(({ from }) => ({ from: from - TRANSIT_MS, to: from + RESET_MS })),
    ].sort((a, b) => a.to - b.to);
  }

  /** Finds an instance that has allowed more than its share without Redis. */
  exceededShare(): string | undefined {
    const groups = Map.groupBy(this.#requests.filter(isAllowed), ({ instance, sentAt }) => {
      return `${instance.name} since ${this.#renewalBefore(sentAt).to}`;
    });

    for (const requests of groups.values()) {
      const alone = requests.filter(({ fallbacks }) => fallbacks.size > 0);
      const [first] = alone;
      if (first === undefined) continue;

      const lastReply = requests.findLast(({ sentAt }) => sentAt < this.#failure.from);
      const known = lastReply === undefined ? 0 : this.#keptBy(lastReply.sentAt);
      // What is left cannot be divided evenly, so an instance may allow one more request.
      const share = Math.floor(Math.max(0, this.#quota - known) / this.#instances) + first.cost;
      const units = sum(alone.map(lowestUnitsOf));
      if (units > share) return `an instance allowed ${units} units alone, its share is ${share}`;
    }
    return undefined;
  }

  /** Finds a request above the quota, or a false denial, at a time without a failure. */
  wrongDecision(): string | undefined {
    for (const request of this.#requests) {
      const { sentAt, cost, decision } = request;
      if (decision === undefined || !this.#isCalm(sentAt)) continue;

      const { least, most } = this.#boundsAt(sentAt, request);
      const at = `at ${sentAt.toFixed(0)}`;
      if (request.fallbacks.size > 0) return `onFailure has decided ${at}`;
      if (isAllowed(request) && least + cost > this.#quota) {
        return `allowed ${at}, after ${least} of ${this.#quota} units`;
      }
      if (!isAllowed(request) && most + cost <= this.#quota) {
        return `false denial ${at}, after ${most} of ${this.#quota} units`;
      }
    }
    return undefined;
  }

  /** Finds a counter in Redis that has too few or too many units, at a time without a failure. */
  wrongRead(): string | undefined {
    for (const { from, counters } of this.#reads) {
      if (!this.#isCalm(from)) continue;
      const [counter] = counters ?? [];
      if (counter === undefined) return `the counter cannot be read at ${from.toFixed(0)}`;

      const used = counter.limit - counter.remaining;
      const { least, most } = this.#boundsAt(from);
      if (used < Math.min(least, this.#quota) || used > most) {
        return `the counter has ${used} units at ${from.toFixed(0)} instead of ${least} to ${most}`;
      }
    }
    return undefined;
  }

  #isCalm(at: number): boolean {
    return ![this.#failure, ...this.#renewals].some(({ from, to }) => from <= at && at <= to);
  }

  #isInFailure(at: number): boolean {
    return this.#failure.from <= at && at <= this.#failure.to;
  }

  #renewalBefore(at: number): { readonly from: number; readonly to: number } {
    return this.#renewals.findLast(({ from }) => from <= at) ?? { from: 0, to: 0 };
  }

  /** Returns the units that were charged before a time, and that no refund takes back. */
  #keptBy(at: number): number {
    const since = this.#renewalBefore(at).to;
    const earlier = this.#requests.filter(
      ({ sentAt }) => sentAt > since && sentAt < at - TRANSIT_MS,
    );
    return sum(earlier.filter(isAllowed).map(lowestUnitsOf));
  }

  /** Returns the units of the counter at a time, without those of the request `except`. */
  #boundsAt(at: number, except?: PlayedRequest): Bounds {
    const renewal = this.#renewalBefore(at);
    let least = 0;
    let most = 0;
    for (const request of this.#requests) {
      if (request === except || request.sentAt > at + TRANSIT_MS) continue;
      if (request.sentAt < renewal.from) {
        most += lateUnitsOf(request);
        continue;
      }

      const bounds = this.#boundsOf(request, at);
      if (request.sentAt > renewal.to) least += bounds.least;
      most += bounds.most;
    }
    return { least, most };
  }

  /** Returns what one request adds to the counter at a time. */
  #boundsOf(request: PlayedRequest, at: number): Bounds {
    const { cost, units, sentAt, settledAt, fallbacks } = request;
    const highest = Math.max(cost, units);
    // If the connection breaks before the timeout, Redis may charge the check, and then the units
    // that the instance has allowed alone.
    if (isUnanswered(request)) return { least: 0, most: cost + (isAllowed(request) ? highest : 0) };
    if (!isAllowed(request)) return { least: 0, most: 0 };

    // A restore raises a counter to what an instance knows, which absorbs the charges before it.
    const isAbsorbed = this.#failure.isLoss && this.#isInFailure(sentAt) && fallbacks.size === 0;
    if (isAbsorbed || sentAt > at - TRANSIT_MS) return { least: 0, most: highest };

    // A correction that is sent into a failure is not repeated, because Redis may have run it.
    const mayBeLost = this.#isInFailure(settledAt);
    return {
      least: mayBeLost || settledAt > at - TRANSIT_MS ? lowestUnitsOf(request) : units,
      most: mayBeLost || settledAt > at - DENIAL_MS ? highest : units,
    };
  }
}

/** Returns whether the request was decided, and allowed. */
export function isAllowed({ decision }: PlayedRequest): boolean {
  return decision !== undefined && decision.response === undefined;
}

/** Whether a check was sent to Redis without a reply, so that it may or may not be charged. */
export function isUnanswered({ decision, fallbacks, sentAt, decidedAt }: PlayedRequest): boolean {
  return decision === undefined || (fallbacks.size > 0 && decidedAt > sentAt);
}

function lowestUnitsOf({ cost, units }: PlayedRequest): number {
  return Math.min(cost, units);
}

/** Returns the units of a request that may reach Redis only after the counter was renewed. */
function lateUnitsOf(request: PlayedRequest): number {
  const additional = isAllowed(request) ? Math.max(0, request.units - request.cost) : 0;
  return additional + (isUnanswered(request) ? request.cost : 0);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/**
 * Checks a played history against the guarantees of docs/concepts/guarantees.md.
 *
 * The time of a charge is only known to be between request and decision. All checks therefore count
 * what was certainly charged within a time span, or what was possibly charged, whichever favors
 * Sluice.
 */
import type { LimitConfig } from '../../../src/config/config.ts';
import type { Disturbance, History } from './history.ts';
import { longestCheckMs, retrySecondsOf, TIMEOUT_MS } from './history.ts';
import type { PlayedAction, PlayedHistory, PlayedRequest } from './play-history.ts';

/** Units that were charged once between `from` and `to`: `least` certainly, `most` possibly. */
interface Charge {
  readonly request: PlayedRequest;
  readonly from: number;
  readonly to: number;
  readonly least: number;
  readonly most: number;
  /** From then on, only `least` units count, because the others were refunded. */
  readonly until: number;
  /** Charged after the response, even above the limit. */
  readonly isForced: boolean;
}
type Rate = LimitConfig['rates'][number];

/** A disturbance that may affect decisions. */
interface Failure {
  readonly event: Disturbance;
  /** Whether charges may have been lost. */
  readonly isLoss: boolean;
  /** When all instances have recovered from it. */
  readonly endsAt: number;
}

/** A clock is set forward by `by` milliseconds at the time `at`. */
interface ClockStep {
  readonly at: number;
  readonly by: number;
}

/** A time span whose charges a backup may lack when its leader crashes. */
interface UncopiedSpan {
  readonly from: number;
  readonly to: number;
}

const NEVER = Number.POSITIVE_INFINITY;
/** The Unix time, in milliseconds, at which a history begins. */
const EPOCH = 1_700_000_000_000;
/** Time until all instances treat clients as before a failure. */
const RECOVERY_MS = 3_000;
/** Time in which a refund or an additional charge reaches Redis. */
const SETTLING_MS = 100;
/**
 * The first denial is repeated from memory for this long, although units were refunded.
 */
const DENIAL_MS = 600;
/** Later denials are repeated from memory for at most this long. */
const MAX_DENIAL_MS = 2_100;
/** Time until all instances know that an operator has reset a counter. */
const RESET_MS = 1_200;
/** Denials are not checked for this long after a reload, which may have lowered the rates. */
const RELOAD_MS = 100_000;
/** A sliding window with a limit of up to this many units denies only what an exact log denies. */
const MAX_EXACT_LIMIT = 36;
/** A larger sliding window never denies a request that fits into this part of its limit. */
const PROMISED_PART = 0.97;
/** No unit counts for longer than its window and one bucket, of which a window has this many. */
const BUCKETS_PER_WINDOW = 35;

/**
 * The second instance of a key does not have what was charged this long before the leader crashed.
 */
const UNCOPIED_MS = 120;
/** If two leaders crash within this time, the second may not have got all copies of the first. */
const CRASHES_MS = 3_000;

/** What a disturbance may do: Redis is unavailable for an instance, or has lost charges. */
const EFFECTS: Readonly<Record<Disturbance['do'], 'none' | 'unavailable' | 'loss'>> = {
  crash: 'none',
  stop: 'none',
  'set clock': 'none',
  read: 'none',
  'read usage': 'none',
  reset: 'none',
  block: 'none',
  reload: 'none',
  'etcd hangs': 'none',
  grow: 'none',
  slow: 'unavailable',
  'machine fails': 'unavailable',
  'one-way partition': 'unavailable',
  pause: 'unavailable',
  partition: 'unavailable',
  'late calls': 'unavailable',
  isolate: 'unavailable',
  'slow network': 'unavailable',
  'redis crashes': 'unavailable',
  'redis hangs': 'unavailable',
  failover: 'loss',
  takeover: 'loss',
  evict: 'loss',
  flush: 'loss',
  'set redis clock': 'loss',
};

/** Between peers, the leader of a key is what Redis is otherwise. */
const EFFECTS_ON_PEERS: typeof EFFECTS = {
  ...EFFECTS,
  crash: 'unavailable',
  'etcd hangs': 'unavailable',
  'set clock': 'loss',
};

function effectOf(event: Disturbance, { peers, events }: History): 'none' | 'unavailable' | 'loss' {
  if (peers === undefined) return EFFECTS[event.do];
  // Counters that move between instances with different clocks may count as expired.
  const isMoved =
    event.do === 'stop' &&
    events.some(({ do: name, at }) => name === 'set clock' && at < event.at + event.ms);
  return isMoved ? 'loss' : EFFECTS_ON_PEERS[event.do];
}

/** Returns the violated guarantees, one sentence for each. */
export function checkHistory(history: History, played: PlayedHistory): readonly string[] {
  const failures = failuresOf(history);
  const violations = new Set([
    ...played.problems,
    ...violationsOfRequests(history, played.requests, failures),
    ...violationsOfCounters(history, played, failures, 'all'),
  ]);
  return [...violations];
}

/** Returns only the violations in which more was allowed than the published bounds permit. */
export function checkBounds(history: History, played: PlayedHistory): readonly string[] {
  return [...violationsOfCounters(history, played, failuresOf(history), 'bounds')];
}

/** Returns the times at which an instance crashes that may be the leader of a key. */
function leaderCrashesOf({ peers, events }: History): readonly number[] {
  if (peers === undefined) return [];
  return events.filter((event) => event.do === 'crash').map(({ at }) => at);
}

/** Returns the moments before each crash of a leader, and the network splits that precede it. */
function uncopiedSpansOf(history: History): readonly UncopiedSpan[] {
  const splits = history.events.flatMap((event) => (event.do === 'isolate' ? event : []));

  return leaderCrashesOf(history).flatMap((crashAt) => [
    { from: crashAt - UNCOPIED_MS, to: crashAt },
    ...splits
      .filter(({ at }) => at < crashAt)
      .map(({ at, ms }) => ({ from: at - UNCOPIED_MS, to: Math.min(at + ms, crashAt) })),
  ]);
}

function failuresOf(history: History): readonly Failure[] {
  const crashes = leaderCrashesOf(history);
  return history.events.flatMap((event) => {
    const effect = event.do === 'request' ? 'none' : effectOf(event, history);
    if (event.do === 'request' || effect === 'none') return [];
    const isLoss =
      effect === 'loss' ||
      crashes.some((at) => at !== event.at && Math.abs(at - event.at) < CRASHES_MS) ||
      ('losesData' in event && event.losesData);
    return [{ event, isLoss, endsAt: event.at + ('ms' in event ? event.ms : 0) + RECOVERY_MS }];
  });
}

/** Finds decisions that took too long, and decisions by `onFailure` although nothing failed. */
function* violationsOfRequests(
  history: History,
  requests: readonly PlayedRequest[],
  failures: readonly Failure[],
): Generator<string> {
  const isPaused = failures.some(({ event }) => event.do === 'pause');

  for (const { sentAt, decidedAt, fallbacks } of requests) {
    const waited = decidedAt - sentAt;
    if (waited > longestCheckMs(history) && waited < NEVER && !isPaused) {
      yield `a request waited ${waited.toFixed(0)} ms for its decision at ${sentAt.toFixed(0)}`;
    }
    if (failures.length === 0 && fallbacks.size > 0) {
      yield `onFailure has decided at ${sentAt.toFixed(0)}`;
    }
  }
}

/**
 * If a counter moves between peers whose clocks differ, its time may go back by that difference.
 * Returns such a step for each failure that may move counters after a clock was set.
 */
function stepsOfTakeovers({ peers, events }: History, failures: readonly Failure[]): ClockStep[] {
  if (peers === undefined) return [];

  const steps = events.flatMap((event) => (event.do === 'set clock' ? event : []));
  const takeovers = failures.filter(({ event }) => event.do !== 'set clock');
  return takeovers.flatMap(({ endsAt }) =>
    steps.filter(({ at }) => at < endsAt).map(({ by }) => ({ at: endsAt, by: -Math.abs(by) })),
  );
}

/** Finds excess, false denials and wrong reads, for each client under each limit. */
function* violationsOfCounters(
  history: History,
  played: PlayedHistory,
  failures: readonly Failure[],
  checks: 'all' | 'bounds',
): Generator<string> {
  const uncopied = uncopiedSpansOf(history);
  const calmFrom = Math.max(0, ...failures.map(({ endsAt }) => endsAt));
  // Redis only reports sums, so restored units count as if they had just been charged.
  const isLossy = failures.some(({ isLoss }) => isLoss);
  const clients = new Set(played.requests.map(({ client }) => client));
  const clock = history.peers === undefined ? 'set redis clock' : 'set clock';
  const clockSteps = history.events.flatMap((event) => (event.do === clock ? event : []));
  const isClockSet = clockSteps.length > 0;
  const allSteps = [...clockSteps, ...stepsOfTakeovers(history, failures)];

  const violationsOf = (counter: Counter): readonly (string | undefined)[] => {
    // The windows have moved.
    if (isClockSet && counter.limit.algorithm === 'fixed-window') return [];

    const isExact = !isLossy && counter.limit.onFailure === 'deny';
    const excesses = [
      counter.excess(isExact ? 0 : calmFrom),
      failures.length === 1 ? counter.excessOfFailure(history) : undefined,
    ];
    if (checks === 'bounds') return excesses;

    const expiredAt = Math.max(calmFrom, counter.caughtUpAt(allSteps)) + counter.longestMs;
    return [
      ...excesses,
      counter.falseDenial(isLossy ? expiredAt : calmFrom, history),
      counter.wrongRead(calmFrom, isLossy),
    ];
  };

  for (const name of Object.keys(history.limits)) {
    for (const client of clients) {
      const counter = new Counter(name, client, played, calmFrom, uncopied);
      for (const violation of violationsOf(counter)) {
        if (violation === undefined) continue;
        yield `${name} (${counter.limit.algorithm}), client ${client}: ${violation}`;
      }
    }
  }
}

/** The charges of one client under one limit. */
class Counter {
  readonly limit: LimitConfig;
  readonly #name: string;
  readonly #requests: readonly PlayedRequest[];
  readonly #charges: readonly Charge[];
  readonly #resets: readonly PlayedAction[];
  readonly #played: PlayedHistory;
  readonly #uncopied: readonly UncopiedSpan[];
  readonly #client: number;

  /**
   * @param calmFrom The time at which all instances have recovered from the last failure.
   * @param uncopied The time spans whose charges a crash of a leader may have lost.
   */
  constructor(
    name: string,
    client: number,
    played: PlayedHistory,
    calmFrom: number,
    uncopied: readonly UncopiedSpan[],
  ) {
    const ofCounter = (action: PlayedAction): boolean =>
      action.limit === name && action.client === client;
    const versions = played.configs.flatMap(({ config }) => config.limits.get(name) ?? []);
    const [first] = versions;
    if (first === undefined) throw new RangeError(`no limit ${name}`);
    // Reloads only change the rates. The highest ones are the bound.
    const highest = (i: number): number =>
      Math.max(...versions.map(({ rates }) => rates[i]?.count ?? 0));
    this.limit = {
      ...first,
      rates: first.rates.map((rate, i) => ({ ...rate, count: highest(i) })),
    };
    this.#name = name;
    this.#client = client;
    this.#played = played;
    this.#uncopied = uncopied;
    this.#requests = played.requests.filter((request) => request.client === client);
    this.#resets = played.resets
      .filter(ofCounter)
      .map((reset) => ({ ...reset, to: reset.from + RESET_MS }));
    this.#charges = this.#requests
      .flatMap((request) => this.#chargesOf(request, calmFrom))
      .sort((a, b) => a.from - b.from);
  }

  #chargesOf(request: PlayedRequest, calmFrom: number): readonly Charge[] {
    const { cost, units, estimates, sentAt, decidedAt, settledAt, lostAt, decision, fallbacks } =
      request;
    const isFallback = fallbacks.has(this.#name);
    // Redis may receive a check without a reply at the end of the failure.
    const isLate = decision === undefined || isFallback;
    const to = isLate ? Math.max(sentAt + 2 * TIMEOUT_MS, calmFrom) : decidedAt;
    const charge: Charge = {
      request,
      from: sentAt,
      to,
      least: 0,
      most: cost,
      until: NEVER,
      isForced: false,
    };
    if (decision === undefined) return [charge];
    // Another limit may deny a request that this one has already charged. In a failure, the refund
    // can get lost.
    const isCalm = decidedAt >= calmFrom;
    if (!this.#isCharged(request))
      return [isCalm ? { ...charge, until: decidedAt + SETTLING_MS } : charge];
    const corrections = settledAt === NEVER ? estimates : [...estimates, units];
    const lowest = Math.min(cost, ...corrections);
    const more = Math.max(lowest, ...corrections) - lowest;
    if (isFallback && this.limit.onFailure === 'allow') return [{ ...charge, most: cost + more }];
    // In a failure, additional units are charged later. They count from the decision, unless its
    // window has passed.
    const late = Math.max(Math.min(settledAt, lostAt) + SETTLING_MS, calmFrom);
    const additional: Charge = { ...charge, to: late, most: more, isForced: true };
    if (this.#resets.some((reset) => reset.from <= to && reset.to >= sentAt))
      return [charge, additional];
    // Leased units were charged up to half a second earlier.
    const leaseMs = this.limit.lease === 'auto' ? 500 : 0;
    // The leader may have crashed while its reply was on the way.
    const isLost = (from: number, to: number): boolean =>
      this.#uncopied.some((span) => from <= span.to + leaseMs && to > span.from);
    const least = isLost(sentAt, decidedAt) ? 0 : lowest;
    // Units charged after the window of the decision are not refunded, so increases add up.
    const isLong = this.limit.rates.some(
      (rate) => settledAt >= endOfWindow(sentAt, rate, this.limit.algorithm),
    );
    const most = isLong ? Math.max(more, sumOfIncreases(cost, corrections)) : more;
    if (settledAt === NEVER) {
      return [
        { ...charge, least },
        { ...additional, most },
      ];
    }
    // A token bucket refunds less, because it has been refilled in the meantime.
    const until = settledAt >= calmFrom && this.limit.algorithm !== 'token-bucket' ? late : NEVER;
    const isForgotten =
      isLost(settledAt, settledAt) ||
      this.#resets.some((reset) => reset.from <= late && reset.to >= sentAt);
    return [
      { ...charge, least, until },
      {
        ...additional,
        most,
        least: isForgotten ? 0 : units - lowest,
        until: isLong ? NEVER : until,
      },
    ];
  }

  /** The longest window. */
  get longestMs(): number {
    return Math.max(0, ...this.limit.rates.map(({ windowMs }) => windowMs));
  }

  /**
   * The time at which clocks that were set back have caught up. No units of a sliding window expire
   * until then. A step that is longer than all buckets resets the counter instead of pausing it.
   */
  caughtUpAt(clockSteps: readonly ClockStep[]): number {
    const { algorithm, rates } = this.limit;
    if (algorithm !== 'sliding-window') return 0;

    const pausing = clockSteps.filter(({ at, by }) =>
      rates.some((rate) => by < 0 && at + by >= this.#countedSince(at, rate)),
    );
    return Math.max(0, ...pausing.map(({ at, by }) => at - by));
  }

  /** Requests above the limit that were sent after `from`. */
  excess(from: number): string | undefined {
    const units = this.#worst(from);
    return units > 0
      ? `${units} above the limit${from > 0 ? ' after the recovery' : ''}`
      : undefined;
  }

  /**
   * More than the published excess of a single failure: a share from each instance that does not
   * know the client.
   */
  excessOfFailure(history: History): string | undefined {
    const { instances, events } = history;
    const { onFailure, rates, burst } = this.limit;
    const failure = events.find(
      (event) => event.do !== 'request' && effectOf(event, history) !== 'none',
    );
    if (onFailure !== 'local' || failure === undefined) return undefined;
    const capacity = Math.max(capacityOf(this.limit), ...rates.map(({ count }) => burst ?? count));
    const share = Math.ceil(capacity / instances);
    const durationMs = ('ms' in failure ? (failure.ms ?? 0) : 0) + RECOVERY_MS;
    // During the failure, each share of a token bucket is refilled.
    const refilled =
      burst === undefined ? 0 : Math.ceil((refillOf(rates[0]) * durationMs) / instances);
    // What is left of a share may be less than the cost of a request.
    const rounding = Math.max(...this.#requests.map(({ cost }) => cost)) - 1;
    const bound =
      (failure.do === 'partition' ? 1 : instances - 1) * (share + rounding) + 1 + refilled;
    const units = this.#worst(0);
    return units > bound
      ? `${units} above the limit because of one failure (${failure.do}), published: ${bound}`
      : undefined;
  }

  /** Whether this limit has allowed the request. */
  #isCharged({ decision }: PlayedRequest): boolean {
    return (
      decision !== undefined &&
      decision.response === undefined &&
      !decision.shadowDenied.includes(this.#name)
    );
  }

  #worst(since: number): number {
    const { algorithm, max, rates } = this.limit;
    if (algorithm === 'concurrency') {
      const allowed = this.#requests.filter(
        (request) => request.sentAt >= since && this.#isCharged(request),
      );
      const held = (at: number): number => {
        // A reset also deletes the permits of requests in progress.
        const from = this.#resets.findLast((reset) => reset.from <= at)?.to ?? 0;
        return allowed.filter(
          (r) => r.sentAt >= from && r.decidedAt <= at && r.settledAt > at && r.lostAt > at,
        ).length;
      };
      return Math.max(0, ...allowed.map(({ decidedAt }) => held(decidedAt) - max));
    }
    const charges = this.#charges.filter((charge) => charge.least > 0 && charge.from >= since);
    return Math.max(0, ...rates.map((rate) => this.#worstOfRate(rate, charges)));
  }

  /** Returns the most units by which the charges within one time span exceed the rate. */
  #worstOfRate(rate: Rate, charges: readonly Charge[]): number {
    const { lease } = this.limit;
    const normal = charges.filter(({ isForced }) => !isForced);
    // An instance may use the units of its lease, which were charged earlier.
    const forced = lease === 'auto' ? [] : charges.filter(({ isForced }) => isForced);

    let worst = 0;
    let first = 0;
    for (const { from } of charges) {
      while ((normal[first]?.from ?? NEVER) < from) first++;
      worst = Math.max(worst, this.#worstSince(from, rate, normal.slice(first), forced));
    }
    return worst;
  }

  /**
   * Returns the most units above the rate in a time span that begins at `from`.
   *
   * @param normal The charges of decisions since `from`, in order of their time.
   * @param forced The charges after responses, which may exceed the limit themselves.
   */
  #worstSince(
    from: number,
    rate: Rate,
    normal: readonly Charge[],
    forced: readonly Charge[],
  ): number {
    const { algorithm, burst } = this.limit;
    const isBucket = algorithm === 'token-bucket';
    const resetAt = this.#resets.find((reset) => reset.to >= from)?.from ?? NEVER;
    const end = Math.min(resetAt, isBucket ? NEVER : endOfWindow(from, rate, algorithm));

    let worst = 0;
    let units = 0;
    let last = from;
    for (const charge of normal) {
      if (charge.from > end) break;
      if (charge.to > end) continue;
      units += charge.least;
      last = Math.max(last, charge.to);

      // Forced charges before this request should have caused its denial.
      let total = units;
      for (const each of forced) {
        if (each.from >= from && each.to <= charge.from) total += each.least;
      }
      const allowed = isBucket
        ? (burst ?? rate.count) + refillOf(rate) * (last - from + 1)
        : rate.count;
      worst = Math.max(worst, Math.floor(total - allowed));
    }
    return worst;
  }

  /** A denial although there was room, even if everything was charged that possibly was. */
  falseDenial(calmFrom: number, { nodes, limits }: History): string | undefined {
    const { algorithm, rates, lease } = this.limit;
    // Charges that are refunded in one node can deny requests in the meantime.
    const hasRefundsAcrossNodes = nodes > 1 && Object.keys(limits).length + rates.length > 2;
    const isRoomKnown = lease !== 'auto' && !hasRefundsAcrossNodes;

    let deniedSince = NEVER;
    for (const request of this.#requests) {
      const { sentAt, decidedAt, cost, decision } = request;
      const isDenied = decision?.denied.includes(this.#name) === true;
      deniedSince = isDenied ? Math.min(deniedSince, sentAt) : NEVER;
      if (sentAt < calmFrom || !isDenied || this.#isChangedByOperator(sentAt)) continue;

      const at = `at ${sentAt.toFixed(0)}, cost ${cost}`;
      const others = this.#charges.filter(
        (charge) => charge.from <= decidedAt && charge.request !== request,
      );
      if (algorithm !== 'concurrency' && isUndisturbedRetry(request, others)) {
        return `denied after waiting for Retry-After, ${at}`;
      }
      if (this.#waitsLongerThanWindow(request)) return `Retry-After exceeds the window ${at}`;

      // Each repeated denial by Redis is kept for twice as long as the one before, up to the
      // maximum.
      const knownAt = Math.max(deniedSince - DENIAL_MS, sentAt - MAX_DENIAL_MS);
      if (isRoomKnown && this.#hasRoom(request, others, knownAt)) return `false denial ${at}`;
    }
    return undefined;
  }

  /** Whether a sliding window without a lease has asked for a longer wait than its window. */
  #waitsLongerThanWindow({ decision }: PlayedRequest): boolean {
    const { algorithm, lease } = this.limit;
    if (algorithm !== 'sliding-window' || lease === 'auto') return false;
    // If several limits deny a request, `Retry-After` is the longest of their waits.
    if (decision?.denied.length !== 1) return false;

    return retrySecondsOf(decision) > Math.ceil(this.longestMs / 1_000);
  }

  /** Whether a reset or a reload may still affect a request that is sent at this time. */
  #isChangedByOperator(sentAt: number): boolean {
    return (
      this.#resets.some((reset) => sentAt >= reset.from && sentAt < reset.to) ||
      this.#played.configs.some(({ from }) => from > 0 && from > sentAt - RELOAD_MS)
    );
  }

  /**
   * Whether the limit certainly had room for a request.
   *
   * @param others The charges of the other requests until its decision.
   * @param knownAt The time until which the instance must have known of refunds.
   */
  #hasRoom(request: PlayedRequest, others: readonly Charge[], knownAt: number): boolean {
    const { algorithm, rates } = this.limit;
    if (algorithm === 'concurrency') return this.#hasPermit(request, knownAt);
    if (algorithm === 'token-bucket') return this.#hasTokens(request, others, knownAt);

    const { sentAt, cost } = request;
    return rates.every((rate) => {
      const units = unitsOf(others, this.#countedSince(sentAt, rate), knownAt);
      if (units + cost <= rate.count) return true;
      if (algorithm !== 'sliding-window') return false;

      const inWindow = unitsOf(others, sentAt - rate.windowMs - 1, knownAt);
      return inWindow + cost <= promisedUnitsOf(rate);
    });
  }

  #hasPermit(request: PlayedRequest, knownAt: number): boolean {
    const { permitTtlMs, max } = this.limit;
    const { sentAt, decidedAt } = request;
    const held = this.#requests.filter((other) => {
      // The permit of a crashed instance expires.
      const until = Math.min(other.settledAt + sentAt - knownAt, other.lostAt + permitTtlMs);
      return other !== request && other.sentAt <= decidedAt && until >= sentAt;
    });
    return held.length < max;
  }

  #hasTokens({ sentAt, cost }: PlayedRequest, others: readonly Charge[], knownAt: number): boolean {
    const refillPerMs = refillOf(this.limit.rates[0]);
    let used = 0;
    let last = 0;
    for (const charge of others.toSorted((a, b) => a.to - b.to)) {
      const now = Math.min(charge.to, sentAt);
      const units = charge.until < knownAt ? charge.least : charge.most;
      used = Math.max(0, used - refillPerMs * (now - last)) + units;
      last = now;
    }

    const usedAtRequest = Math.max(0, used - refillPerMs * (sentAt - last));
    return usedAtRequest + cost + 1 <= capacityOf(this.limit);
  }

  /** Since when charges possibly count. */
  #countedSince(at: number, rate: Rate): number {
    if (this.limit.algorithm === 'fixed-window') return windowAt(at - 1, rate);
    return at - (BUCKETS_PER_WINDOW + 1) * Math.ceil(rate.windowMs / BUCKETS_PER_WINDOW) - 1;
  }

  /** A counter in Redis that has too few or too many units. */
  wrongRead(calmFrom: number, isLossy: boolean): string | undefined {
    const { algorithm } = this.limit;
    if (algorithm === 'token-bucket' || algorithm === 'concurrency') return undefined;
    // After a loss of charges, and after their restoration, a counter has no exact bounds.
    if (isLossy) return undefined;

    for (const read of this.#played.reads) {
      const isOwn = read.limit === this.#name && read.client === this.#client;
      if (!isOwn || read.from < calmFrom) continue;
      if (this.#resets.some(({ from, to }) => from <= read.to && to >= read.from)) continue;

      const violation = this.#wrongUnitsOf(read);
      if (violation !== undefined) return violation;
    }
    return undefined;
  }

  /** Whether the units of an allowed request are certainly charged in the store. */
  #reachesStore({ fallbacks, sentAt, decidedAt }: PlayedRequest): boolean {
    if (!fallbacks.has(this.#name)) return true;
    // After a timeout, it is unknown whether Redis has charged the request.
    return decidedAt === sentAt;
  }

  /** Compares the counter of each rate, as an operator has read it, with the charges. */
  #wrongUnitsOf(read: PlayedAction): string | undefined {
    const { algorithm, rates, lease } = this.limit;
    const reset = this.#resets.findLast(({ from }) => from <= read.from);

    for (const [i, counter] of read.counters?.entries() ?? []) {
      const rate = rates[i];
      if (rate === undefined) continue;
      const used = counter.limit - counter.remaining;
      const since =
        algorithm === 'fixed-window' ? windowAt(read.to, rate) : read.to - rate.windowMs + 1;
      const certain = this.#charges.filter(
        ({ from, to, request }) =>
          from >= Math.max(since, reset?.to ?? 0) && to < read.from && this.#reachesStore(request),
      );
      const least = Math.min(
        counter.limit,
        certain.reduce((sum, charge) => sum + charge.least, 0),
      );
      const possible = this.#charges.filter((charge) => charge.from <= read.to);
      const most = unitsOf(
        possible,
        Math.max(this.#countedSince(read.from, rate), reset?.from ?? 0),
        read.from,
      );
      const what = `the counter has ${used} units at ${read.from.toFixed(0)}`;
      if (used < least) return `${what} instead of ${least}`;
      if (used > most && lease === 'none') return `${what} instead of at most ${most}`;
    }
    return undefined;
  }
}

/** Returns up to how many units in one window a sliding window must allow. */
function promisedUnitsOf({ count }: Rate): number {
  return count <= MAX_EXACT_LIMIT ? count : PROMISED_PART * count;
}

/** Whether a request has waited for `Retry-After`, and nothing else was charged meanwhile. */
function isUndisturbedRetry({ retryOf }: PlayedRequest, others: readonly Charge[]): boolean {
  return retryOf !== undefined && !others.some(({ to, most }) => most > 0 && to >= retryOf.sentAt);
}

/** The units that the corrections of a request charge, if none of their refunds has an effect. */
function sumOfIncreases(cost: number, corrections: readonly number[]): number {
  let sum = 0;
  let previous = cost;
  for (const units of corrections) {
    sum += Math.max(0, units - previous);
    previous = units;
  }
  return sum;
}

/** Units that were possibly charged after `since`, without those refunded until `at`. */
function unitsOf(charges: readonly Charge[], since: number, at: number): number {
  return charges.reduce(
    (sum, { to, until, least, most }) => (to < since ? sum : sum + (until < at ? least : most)),
    0,
  );
}

/** The last time at which a charge certainly counts together with one at `at`. */
export function endOfWindow(at: number, rate: Rate, algorithm: string): number {
  return algorithm === 'fixed-window'
    ? windowAt(at, rate) + rate.windowMs - 0.01
    : at + rate.windowMs - 1;
}

/** Start of the fixed window at a time. */
function windowAt(at: number, { windowMs }: Rate): number {
  return Math.floor((EPOCH + at) / windowMs) * windowMs - EPOCH;
}

function capacityOf({ algorithm, max, rates, burst }: LimitConfig): number {
  return algorithm === 'concurrency' ? max : (burst ?? rates[0]?.count ?? 0);
}

/** Units per millisecond. */
function refillOf(rate: Rate | undefined): number {
  return rate === undefined ? 0 : rate.count / rate.windowMs;
}

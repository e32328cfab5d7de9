/**
 * Draws and checks histories in which a busy Redis fails once. Redis needs time for each call here,
 * so the work of a recovery competes with the checks. docs/concepts/guarantees.md promises that
 * Redis decides again within 5 seconds after a fault has ended, at any load up to the planned
 * capacity, which is half a core for each primary. Some fleets also have many customers, whose
 * records have to be repaired at the same time.
 */
import assert from 'node:assert/strict';
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent, RequestEvent } from './history.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';
import { checkRecords } from './records-scenario.ts';

/** A limit, and what its requests look like. */
interface Traffic {
  readonly limit: object;
  /** The CPU time that a healthy Redis needs for a request, by service-time.ts. */
  readonly requestMs: number;
  /** The requests per second of a busy key, which uses about half of its limit. */
  readonly perBusyKey: number;
  readonly request?: Pick<RequestEvent, 'cost' | 'units' | 'ms'>;
}

/** The kinds of traffic by their names. */
export const TRAFFIC = {
  'a short window': { limit: { rate: '100/10s' }, requestMs: 0.024, perBusyKey: 5 },
  'a long window': { limit: { rate: '200/1h' }, requestMs: 0.024, perBusyKey: 5 },
  'a token bucket': {
    limit: { algorithm: 'token-bucket', rate: '100/10s' },
    requestMs: 0.042,
    perBusyKey: 5,
  },
  'a quota with refunds': {
    limit: { rate: '2000/1mo', cost: 'header:x-cost' },
    requestMs: 0.088,
    perBusyKey: 5,
    request: { cost: 10, units: 2, ms: 2_000 },
  },
  permits: {
    limit: { algorithm: 'concurrency', max: 50 },
    requestMs: 0.088,
    perBusyKey: 5,
    request: { ms: 200 },
  },
} as const satisfies Record<string, Traffic>;

const FAULT_AT = 5_000;
const AT_FAULT = { at: FAULT_AT, node: 0 };

/** The faults by their names. Each gets its duration, and the numbers of all instances. */
export const FAULTS = {
  'a hang': (ms) => ({ ...AT_FAULT, do: 'redis hangs', ms }),
  'a restart': (ms) => ({ ...AT_FAULT, do: 'redis crashes', ms, losesData: false }),
  'an empty restart': (ms) => ({ ...AT_FAULT, do: 'redis crashes', ms, losesData: true }),
  'a failover': (ms) => ({ ...AT_FAULT, do: 'failover', ms, lag: 1_500 }),
  'a takeover after a crash': (ms) => ({ ...AT_FAULT, do: 'takeover', after: 'crash', ms, lag: 5 }),
  'a takeover after a hang': (ms) => ({ ...AT_FAULT, do: 'takeover', after: 'hang', ms, lag: 5 }),
  FLUSHALL: () => ({ ...AT_FAULT, do: 'flush' }),
  'a network partition': (ms, all) => ({ at: FAULT_AT, do: 'isolate', all, ms }),
  // Only the additional requests disturb Redis. The event records when they end.
  'an overload': (ms) => ({ at: FAULT_AT, do: 'slow network', by: 0, ms }),
} as const satisfies Record<string, (ms: number, all: readonly number[]) => Disturbance>;

/** What distinguishes the histories of this scenario. */
export interface Load {
  readonly instances: number;
  readonly nodes: number;
  /** The part of its time that each primary needs for the requests while nothing fails. */
  readonly utilization: number;
  readonly traffic: keyof typeof TRAFFIC;
  /** Whether a few keys get all requests. Otherwise, most keys get only one request. */
  readonly hasBusyKeys: boolean;
  readonly fault: keyof typeof FAULTS;
  readonly faultMs: number;
  /** Whether Redis has many customers, and an operator blocks a client just before the fault. */
  readonly hasRecords: boolean;
}

/** Redis is this much slower than measured, and the requests are that much fewer. */
const SCALE = 10;
const PLANNED_UTILIZATION = 0.5;
/** In an overload, the requests would take twice the time that Redis has. */
const OVERLOAD_UTILIZATION = 2;
/** One of three primaries gets a third of the requests, and a few more by chance. */
const MAX_SHARE_OF_ONE_PRIMARY = 0.5;
const RARE_KEYS = 60_000;
const START_MS = 1_000;
/** These are as much work as 50,000 customers are for a Redis that is not slowed down. */
const CUSTOMERS = 50_000 / SCALE;
/** By this time, all instances have loaded the customers. */
const LOADED_AT = 4_000;
/** The block is too young to reach a replica, but all instances have heard of it. */
const BLOCK_AT = FAULT_AT - 1_200;
/** In this time after the last request, a new instance loads what Redis has. */
const NEWCOMER_MS = 2_000;
const PROMISED_MS = 5_000;
/** The requests continue for this long after the promised time, so that a relapse shows. */
const OBSERVED_MS = 4_000;

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawLoad(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const { pick, chance } = diceOf(seed);
  const fault = pick(namesOf(FAULTS));
  return historyUnder(seed, {
    instances: pick([3, 6, 12, 24]),
    nodes: fault.startsWith('a takeover') ? 3 : pick([1, 1, 3]),
    utilization: PLANNED_UTILIZATION * pick([0.5, 1]),
    traffic: pick(namesOf(TRAFFIC)),
    hasBusyKeys: chance(0.5),
    fault,
    faultMs: fault === 'an overload' ? 2_000 : pick([500, 2_000, 6_000]),
    hasRecords: chance(0.3),
  });
}

/** Returns the history of a load. The seed determines its requests. */
export function historyUnder(seed: number, load: Load): History {
  const { instances, nodes, utilization, fault, faultMs, hasRecords } = load;
  const dice = diceOf(seed);
  const all = Array.from({ length: instances }, (_, on) => on);
  const faultEnd = FAULT_AT + faultMs;

  const end = faultEnd + PROMISED_MS + OBSERVED_MS;
  const excess = fault === 'an overload' ? OVERLOAD_UTILIZATION - utilization : 0;
  const events: HistoryEvent[] = [
    FAULTS[fault](faultMs, all),
    ...requestsOf(dice, load, { from: hasRecords ? LOADED_AT : START_MS, until: end, utilization }),
    ...requestsOf(dice, load, { from: FAULT_AT, until: faultEnd, utilization: excess }),
  ];
  const history = {
    seed,
    instances,
    nodes,
    // The default timeout, with which the capacity is planned.
    redis: {},
    delays: DELAYS,
    serviceTimeScale: SCALE,
    limits: { a: TRAFFIC[load.traffic].limit },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 600,
  };
  return hasRecords ? withRecords(history, end) : history;
}

/** Adds the customers, the block, and an instance that starts at `end` and sends no requests. */
function withRecords(history: History, end: number): History {
  const events: HistoryEvent[] = [
    ...history.events,
    { at: BLOCK_AT, do: 'block', on: 0, client: RARE_KEYS, reason: 'abuse' },
    { at: end, do: 'grow', all: [history.instances] },
  ];
  return {
    ...history,
    instances: history.instances + 1,
    customers: CUSTOMERS,
    events: events.sort((a, b) => a.at - b.at),
    restMs: NEWCOMER_MS,
  };
}

/** A time in which requests take the part `utilization` of each primary's time. */
interface Period {
  readonly from: number;
  readonly until: number;
  readonly utilization: number;
}

/** Yields requests at random times, for random instances and keys. */
function* requestsOf({ random }: Dice, load: Load, period: Period): Generator<RequestEvent> {
  const { requestMs, perBusyKey, request }: Traffic = TRAFFIC[load.traffic];
  const perMs = (load.nodes * period.utilization) / (SCALE * requestMs);
  const busyKeys = Math.ceil((1_000 * perMs) / perBusyKey);
  const keys = load.hasBusyKeys ? busyKeys : RARE_KEYS;

  const gapMs = (): number => -Math.log(1 - random.next()) / perMs;
  for (let at = period.from + gapMs(); at < period.until; at += gapMs()) {
    const on = random.below(load.instances);
    yield { at, do: 'request', on, client: random.below(keys), ...request };
  }
}

function namesOf<Name extends string>(table: Record<Name, unknown>): Name[] {
  return Object.keys(table) as Name[];
}

/** Returns the violated guarantees, one sentence for each. */
export function checkLoad(history: History, played: PlayedHistory): readonly string[] {
  const violations = [...checkRecords(history, played)];
  const fault = history.events.find((event) => event.do !== 'request' && event.do !== 'block');
  assert(fault !== undefined, 'the history has a fault');

  const fallbacks = played.requests.filter(isFallback);
  if (fallbacks.some(({ decidedAt }) => decidedAt < fault.at))
    violations.push('a healthy Redis cannot serve the load');

  const faultEnd = fault.at + ('ms' in fault ? fault.ms : 0);
  const lateMs = Math.round((fallbacks.at(-1)?.sentAt ?? 0) - faultEnd);
  if (lateMs > PROMISED_MS) violations.push(`onFailure still decides ${lateMs} ms after the fault`);

  if (history.nodes > 1 && 'node' in fault) {
    const sent = played.requests.filter(({ sentAt }) => sentAt >= fault.at && sentAt < faultEnd);
    const share = sent.filter(isFallback).length / sent.length;
    if (share > MAX_SHARE_OF_ONE_PRIMARY) violations.push('a fault spreads to healthy primaries');
  }
  return violations;
}

function isFallback({ fallbacks }: PlayedRequest): boolean {
  return fallbacks.size > 0;
}

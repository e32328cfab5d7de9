/** Fixed loads for five instances whose limit has a queue, and what is measured under them. */
import { isAllowed } from './check-quota.ts';
import type { Dice } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent, RequestEvent } from './history.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';
import type { UpstreamOptions } from './upstream.ts';

/** Where the instances keep their counters, and the seed of all randomness. */
export interface Deployment {
  readonly sharing: 'redis' | 'leader' | 'random-leaders';
  readonly seed: number;
  /** The number of instances for {@link batchHistory}. The default is five. */
  readonly instances?: number;
}

/** The calls per second that the limit of {@link batchHistory} allows. */
export const BATCH_RATE = 50;
/** The `wait` of the limit in {@link outageHistory}. */
export const OUTAGE_WAIT_MS = 2_000;

const INSTANCES = 5;
/** All instances serve by this time. */
const READY_MS = 3_000;

const BATCH_PROCESSES = 6;
const CALL_MS = 100;

const WORKERS = 4;
const WORK_MS = 100;
const LIGHT_CLIENTS = 10;
const LIGHT_PER_SECOND = 16;
/** The overload is almost four times what the workers can serve. */
const OVERLOAD_PER_SECOND = 150;
const FLOOD_ADDRESSES = 2_000;
const PATIENCE_MS = 3_000;
/** The first instance gets this share of the requests, as behind an uneven load balancer. */
const FIRST_INSTANCE_SHARE = 0.6;
/** Before the overload, each light client visits each instance. */
const OVERLOAD_AT = READY_MS + LIGHT_CLIENTS * INSTANCES * WORK_MS;
const OVERLOAD_MS = 14_000;

const OUTAGE_AT = READY_MS + 2_500;
const OUTAGE_MS = 5_000;
/** With this many keys, each instance usually leads one of them. */
const OUTAGE_CLIENTS = 8;

/**
 * Six processes send all their calls at once, each through one instance, to a provider.
 *
 * @param settings further settings of the limit, whose rate is {@link BATCH_RATE} per second
 */
export function batchHistory(
  deployment: Deployment,
  callsOfEach: number,
  settings: object = {},
  upstream: UpstreamOptions = {},
): History {
  const calls = BATCH_PROCESSES * callsOfEach;
  const events = Array.from({ length: calls }, (_, i): RequestEvent => {
    const on = (i % BATCH_PROCESSES) % (deployment.instances ?? INSTANCES);
    return { at: READY_MS, do: 'request', on, client: 0, ms: CALL_MS };
  });

  const waitMs = 3_000 * (calls / BATCH_RATE);
  const limit = { key: 'global', rate: `${BATCH_RATE}/1s`, wait: `${waitMs}ms`, ...settings };
  return { ...historyOf(deployment, limit, events), upstream, restMs: waitMs + 1_000 };
}

/** Returns the share of the rate that was used, from the first allowed call to the last. */
export function usedShareOf({ requests }: PlayedHistory): number {
  const times = requests.filter(isAllowed).map(({ decidedAt }) => decidedAt);
  const seconds = (Math.max(...times) - Math.min(...times)) / 1_000;
  // The calls of the first window need no time, so they do not count.
  return (times.length - BATCH_RATE) / (BATCH_RATE * seconds);
}

/** Returns the most requests that were allowed within any `ms` milliseconds. */
export function mostAllowedWithin(ms: number, { requests }: PlayedHistory): number {
  const times = requests.filter(isAllowed).map(({ decidedAt }) => decidedAt);
  return Math.max(
    ...times.map((from) => times.filter((at) => at >= from && at < from + ms).length),
  );
}

/** Returns the scripts that all instances have sent to Redis for any purpose, for each request. */
export function redisCallsOf({ instances, requests }: PlayedHistory): number {
  const links = instances.flatMap((instance) => instance.links);
  return links.reduce((sum, { calls }) => sum + calls, 0) / requests.length;
}

/**
 * Ten light clients use an application with four workers. Then one heavy client overloads it, or a
 * flood from new addresses does. All clients give up after three seconds.
 *
 * @param settings further settings of the limit, whose `max` is twice the number of workers
 */
export function overloadHistory(
  deployment: Deployment,
  overload: 'heavy client' | 'flood',
  settings: object,
): History {
  const dice = diceOf(deployment.seed);
  const request = (at: number, on: number, client: number): RequestEvent => {
    return { at, do: 'request', on, client, ms: WORK_MS, leavesAfterMs: PATIENCE_MS };
  };
  const anyInstance = (): number =>
    dice.chance(FIRST_INSTANCE_SHARE) ? 0 : dice.between(1, INSTANCES - 1);

  const visits = Array.from({ length: LIGHT_CLIENTS * INSTANCES }, (_, i) =>
    request(READY_MS + i * WORK_MS, i % INSTANCES, Math.floor(i / INSTANCES)),
  );
  const light = arrivalsOf(dice, LIGHT_PER_SECOND, OVERLOAD_AT, OVERLOAD_MS).map((at) =>
    request(at, anyInstance(), dice.between(0, LIGHT_CLIENTS - 1)),
  );
  const addresses = overload === 'flood' ? FLOOD_ADDRESSES : 1;
  const heavy = arrivalsOf(dice, OVERLOAD_PER_SECOND, OVERLOAD_AT, OVERLOAD_MS).map((at, i) =>
    request(at, anyInstance(), LIGHT_CLIENTS + (i % addresses)),
  );

  const limit = { key: 'global', algorithm: 'concurrency', max: 2 * WORKERS, ...settings };
  return {
    ...historyOf(deployment, limit, [...visits, ...light, ...heavy]),
    upstream: { workers: WORKERS },
    restMs: PATIENCE_MS + 1_000,
  };
}

/** Returns the share of the requests of light clients that succeeded during the overload. */
export function lightSuccessOf({ requests }: PlayedHistory): number {
  const light = requests.filter(
    ({ client, sentAt }) => client < LIGHT_CLIENTS && sentAt >= OVERLOAD_AT,
  );
  return light.filter(hasSucceeded).length / light.length;
}

/** Returns the share of the workers' time during the overload whose result reached a client. */
export function goodputOf({ requests }: PlayedHistory): number {
  const served = requests
    .filter(hasSucceeded)
    .filter(({ settledAt }) => settledAt > OVERLOAD_AT && settledAt <= OVERLOAD_AT + OVERLOAD_MS);
  return (served.length * WORK_MS) / (WORKERS * OVERLOAD_MS);
}

/** Whether the client has received a 200 of the upstream. */
export function hasSucceeded({ upstreamStatus }: PlayedRequest): boolean {
  return upstreamStatus === 200;
}

/**
 * Clients send one and a half times their limit, and Redis hangs for five seconds while their
 * requests wait. With leaders, one instance is cut off instead, which is the store of some keys.
 */
export function outageHistory(deployment: Deployment, onFailure: 'deny' | 'local'): History {
  const dice = diceOf(deployment.seed);
  const perSecond = 10;
  const arrivals = arrivalsOf(dice, 1.5 * perSecond * OUTAGE_CLIENTS, READY_MS, 2 * OUTAGE_MS);
  const requests = arrivals.map((at): RequestEvent => {
    const on = dice.between(0, INSTANCES - 1);
    return { at, do: 'request', on, client: dice.between(0, OUTAGE_CLIENTS - 1) };
  });

  const outage: Disturbance =
    deployment.sharing === 'redis'
      ? { at: OUTAGE_AT, do: 'redis hangs', node: 0, ms: OUTAGE_MS }
      : { at: OUTAGE_AT, do: 'isolate', all: [0], ms: OUTAGE_MS };
  const limit = { rate: `${perSecond}/1s`, wait: `${OUTAGE_WAIT_MS}ms`, onFailure };
  const history = historyOf(deployment, limit, [...requests, outage]);
  return { ...history, restMs: OUTAGE_WAIT_MS + 1_000 };
}

/** Returns the longest time that a request has waited for its decision, in milliseconds. */
export function longestWaitOf({ requests }: PlayedHistory): number {
  return Math.max(...requests.map(({ sentAt, decidedAt }) => decidedAt - sentAt));
}

/** Draws the times of independent arrivals, for `ms` milliseconds after `from`. */
function arrivalsOf({ random }: Dice, perSecond: number, from: number, ms: number): number[] {
  const arrivals: number[] = [];
  const drawGapMs = (): number => (-1_000 / perSecond) * Math.log(1 - random.next());
  for (let at = from; at < from + ms; at += drawGapMs()) arrivals.push(at);
  return arrivals;
}

function historyOf(
  { sharing, seed, instances = INSTANCES }: Deployment,
  limit: object,
  events: readonly HistoryEvent[],
): History {
  const store = sharing === 'redis' ? { nodes: 1 } : { nodes: 0, peers: { settings: {}, loss: 0 } };
  return {
    seed,
    instances,
    ...store,
    delays: DELAYS,
    limits: { a: { ...limit, sharing } },
    events: events.toSorted((a, b) => a.at - b.at),
  };
}

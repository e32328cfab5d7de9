/** The scenarios for limits with `wait`. Each uses a limit of its own, and returns what it saw. */
import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Call } from './call.ts';
import { call, callSteadily, countStatus, now } from './call.ts';
import type { Fleet } from './fleet.ts';
import { GATEWAYS } from './fleet.ts';

/** Calls per second that the limits for a provider allow. */
export const RATE = 50;
const SECOND_MS = 1_000;
const CALLERS = 6;
/** The provider of `measureFollow` allows this part of `RATE`. */
const PROVIDER_SHARE = 0.6;

export const HANG_WAIT_MS = 2_000;
/**
 * Calls per second while Redis hangs, by docs/concepts/guarantees.md: the limit, and a share from
 * each instance but the one that knows that the limit is used up.
 */
export const HANG_BOUND = RATE + (GATEWAYS - 1) * Math.ceil(RATE / GATEWAYS);

const WORKERS = 4;
const WORK_MS = 100;
const LIGHT_CLIENTS = 10;
/** All light clients together need 40% of the workers. */
const LIGHT_PER_SECOND = 16;
const FLOOD_ADDRESSES = 2_000;
const CLIENT_TIMEOUT_MS = 3_000;
/** The queues fill during this time, which is not measured. */
const RAMP_MS = 2_000;
const OVERLOAD_MS = 10_000;

const provider = { key: 'global', rate: `${RATE}/1s`, wait: '60s' };
const paced = { ...provider, algorithm: 'token-bucket', burst: 5, follow: true };
const app = { key: 'global', algorithm: 'concurrency', max: 2 * WORKERS, wait: '2s', fair: 'ip' };

export const LIMITS = {
  batch: provider,
  'follow-paced': paced,
  'follow-paced-short': paced,
  'follow-bursts': { ...provider, follow: true },
  heavy: app,
  flood: app,
  hang: { ...provider, wait: `${HANG_WAIT_MS}ms` },
};

/** Six processes send `callsEach` calls at once. */
export async function measureBatch(fleet: Fleet, callsEach: number) {
  const arrivals: number[] = [];
  const urlOf = fleet.serve('batch', recordIn(arrivals));
  const script = join(import.meta.dirname, 'caller.ts');
  const callers = Array.from({ length: CALLERS }, () => fork(script, { execArgv: [] }));
  await Promise.all(callers.map((caller) => once(caller, 'message')));
  const scriptsBefore = await countScripts(fleet);

  const start = now();
  const replies = callers.map(async (caller, nth): Promise<Call[]> => {
    caller.send(Array(callsEach).fill(urlOf(nth)));
    const [calls] = await once(caller, 'message');
    return calls;
  });
  const calls = (await Promise.all(replies)).flat();

  return {
    calls: calls.length,
    succeeded: countStatus(calls, 200),
    earlyCalls: countEarly(arrivals, start, RATE),
    busiestSecond: busiestSecond(arrivals),
    usedShare: usedShare(arrivals),
    redisCallsEach: ((await countScripts(fleet)) - scriptsBefore) / calls.length,
  };
}

/**
 * Sends `count` calls at once to a provider that allows less than the limit. The provider counts
 * in fixed windows of `windowMs`, and its `Retry-After` names the end of the window.
 */
export async function measureFollow(
  fleet: Fleet,
  limit: keyof typeof LIMITS,
  { count, windowMs }: { readonly count: number; readonly windowMs: number },
) {
  const quota = (PROVIDER_SHARE * RATE * windowMs) / SECOND_MS;
  let window = { endsAt: 0, used: 0 };
  let rejected = 0;
  const urlOf = fleet.serve(limit, (response) => {
    if (now() >= window.endsAt) window = { endsAt: now() + windowMs, used: 0 };
    window.used++;
    if (window.used > quota) {
      rejected++;
      response.writeHead(429, { 'Retry-After': Math.ceil((window.endsAt - now()) / SECOND_MS) });
    }
    response.end();
  });

  const calls = await Promise.all(Array.from({ length: count }, (_, nth) => call(urlOf(nth))));
  return { calls: count, succeeded: countStatus(calls, 200), rejected };
}

/** Known light clients use an upstream with four workers, while an attack overloads it. */
export async function measureOverload(fleet: Fleet, attack: 'heavy' | 'flood') {
  const workMs: number[] = [];
  const urlOf = fleet.serve(attack, createWorkers(workMs));
  const send = (nth: number, client: string): Promise<Call> =>
    call(urlOf(nth), { client, timeoutMs: CLIENT_TIMEOUT_MS });
  const sendLight = (nth: number): Promise<Call> => send(nth, `10.0.0.${nth % LIGHT_CLIENTS}`);
  const sendAttack = (nth: number): Promise<Call> =>
    send(nth, attack === 'heavy' ? '10.1.0.0' : `10.1.${nth >> 8}.${nth & 0xff}`);

  // Every light client visits every gateway, because the two numbers have no common divisor.
  const visitsMs = (LIGHT_CLIENTS * GATEWAYS * SECOND_MS) / LIGHT_PER_SECOND;
  await callSteadily(LIGHT_PER_SECOND, visitsMs, sendLight);

  const from = now() + RAMP_MS;
  const durationMs = RAMP_MS + OVERLOAD_MS;
  const [light, attacking] = await Promise.all([
    callSteadily(LIGHT_PER_SECOND, durationMs, sendLight),
    callSteadily((FLOOD_ADDRESSES * SECOND_MS) / durationMs, durationMs, sendAttack),
  ]);

  const measured = [...light, ...attacking].filter(
    ({ endedAt }) => endedAt >= from && endedAt < from + OVERLOAD_MS,
  );
  const meanWorkMs = workMs.reduce((sum, ms) => sum + ms) / workMs.length;
  return {
    lightCalls: light.length,
    lightSucceeded: countStatus(light, 200),
    slowestLightMs: slowest(light),
    goodput: (countStatus(measured, 200) * meanWorkMs) / (WORKERS * OVERLOAD_MS),
  };
}

/** Clients send twice the limit. Redis hangs for `hangMs` after the queues have filled. */
export async function measureHang(fleet: Fleet, hangMs: number) {
  const arrivals: number[] = [];
  const urlOf = fleet.serve('hang', recordIn(arrivals));

  const start = now();
  const calling = callSteadily(2 * RATE, RAMP_MS + hangMs + RAMP_MS, (nth) => call(urlOf(nth)));
  await sleep(RAMP_MS);
  fleet.redis.freeze();
  await sleep(hangMs);
  fleet.redis.thaw();
  const calls = await calling;

  return {
    calls: calls.length,
    succeeded: countStatus(calls, 200),
    throttled: countStatus(calls, 429),
    earlyCalls: countEarly(arrivals, start, HANG_BOUND),
    busiestSecond: busiestSecond(arrivals),
    slowestMs: slowest(calls),
  };
}

/** Returns a handler that answers at once, and appends the time to `arrivals`. */
function recordIn(arrivals: number[]): (response: ServerResponse) => void {
  return (response) => {
    arrivals.push(now());
    response.end();
  };
}

/**
 * Returns a handler that works on few requests at a time, even if their clients have left. It
 * appends the duration of each to `workMs`, because timers can be late.
 */
function createWorkers(workMs: number[]): (response: ServerResponse) => void {
  const backlog: ServerResponse[] = [];
  let busy = 0;

  async function work(): Promise<void> {
    busy++;
    for (let next = backlog.shift(); next !== undefined; next = backlog.shift()) {
      const start = now();
      await sleep(WORK_MS);
      workMs.push(now() - start);
      next.end();
    }
    busy--;
  }

  return (response) => {
    backlog.push(response);
    if (busy < WORKERS) void work();
  };
}

/**
 * Counts the calls that arrived earlier than `perSecond` allows since `start`. A slow machine can
 * only delay calls, so any early call proves that the limit was exceeded.
 */
function countEarly(arrivals: readonly number[], start: number, perSecond: number): number {
  return arrivals.filter((at, nth) => at < start + Math.floor(nth / perSecond) * SECOND_MS).length;
}

/** Returns the most arrivals within a second. Uneven delays after the decision can add to it. */
function busiestSecond(arrivals: readonly number[]): number {
  const counts = arrivals.map(
    (from) => arrivals.filter((at) => at >= from && at < from + SECOND_MS).length,
  );
  return Math.max(...counts);
}

/** Returns the part of `RATE` that was used after the first window, which needs no waiting. */
function usedShare(arrivals: readonly number[]): number {
  const from = arrivals[RATE - 1];
  const to = arrivals.at(-1);
  assert(from !== undefined && to !== undefined, 'the calls of one window have arrived');
  return ((arrivals.length - RATE) * SECOND_MS) / (RATE * (to - from));
}

function slowest(calls: readonly Call[]): number {
  return Math.max(...calls.map(({ sentAt, endedAt }) => endedAt - sentAt));
}

/** Returns the number of scripts that Redis has run, including heartbeats. */
async function countScripts({ redis }: Fleet): Promise<number> {
  const stats = await redis.cli('INFO', 'commandstats');
  const counts = [...stats.matchAll(/^cmdstat_eval\w*:calls=(\d+)/gm)];
  return counts.reduce((sum, [, count]) => sum + Number(count), 0);
}

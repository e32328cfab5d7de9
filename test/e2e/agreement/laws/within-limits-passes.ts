/**
 * A client that stays within all of its limits gets no 429, and therefore no ban.
 *
 * This law follows no algorithm. A key is within a limit if the units of all requests that were
 * sent with it, allowed or not, have never exceeded any rate that the limit names. Clients that
 * share a key, such as an address or a network, count as one client. All drawn rates are so low
 * that a sliding window is exact.
 */
import assert from 'node:assert/strict';
import type { LimitExplanation } from '../../../../src/limiter/deciding/request-decision.ts';
import type { WrittenLimit, WrittenNumbers } from '../drawn-limits.ts';
import type { TimedRequest } from '../drawn-requests.ts';
import { isPreflight } from '../drawn-requests.ts';
import type { Settings } from '../settings.ts';
import { enforcedLimitsOf, hasWait, REROUTED } from '../settings.ts';
import type { Law } from './law.ts';
import { assertOf, explainedLimitsOf } from './law.ts';

const UNIT_MS: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, d: 86_400_000 };

/** The units of a request, and the latest time at which they can have been charged. */
interface Spending {
  readonly units: number;
  readonly atMs: number;
}

function unitsOf({ cost }: WrittenLimit, { headers }: TimedRequest): number {
  const request = typeof cost?.request === 'string' ? headers['x-cost'] : cost?.request;
  return (Number(request) || 1) + (cost?.response ?? 0);
}

/** Whether the spendings in the window before `nowMs` exceed a rate or the burst. */
function exceeds(numbers: WrittenNumbers, spendings: readonly Spending[], nowMs: number): boolean {
  return [numbers.rate ?? []].flat().some((rate) => {
    const [, count, length, unit = ''] = /^(\d+)\/(\d+)(\w)$/.exec(rate) ?? [];
    const windowMs = Number(length) * Number(UNIT_MS[unit]);
    const recent = spendings.filter(({ atMs }) => nowMs - atMs < windowMs);
    const units = recent.reduce((sum, each) => sum + each.units, 0);
    return units > Math.min(Number(count), numbers.burst ?? Number.POSITIVE_INFINITY);
  });
}

function allNumbersOf(limit: WrittenLimit): WrittenNumbers[] {
  const others = [...Object.values(limit.plans ?? {}), ...(limit.overrides ?? [])];
  return [limit, ...others.map((numbers) => ({ ...limit, ...numbers }))];
}

/** Adds up what has been sent with each key of each limit. */
class Ledger {
  readonly #settings: Settings;
  readonly #spendings = new Map<string, readonly Spending[]>();
  readonly #exceeded = new Set<string>();

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  /** Records a request, and returns whether its key has always been within the limit. */
  add(explained: LimitExplanation, request: TimedRequest, chargedAtMs: number): boolean {
    const { limit: name, key, applies } = explained;
    const limit = this.#settings.limits[name];
    assert.ok(limit, `the limit ${name} exists`);
    const id = `${name} ${key}`;
    if (limit.deny && applies) {
      this.#exceeded.add(id);
      return false;
    }
    if (key === undefined) return true;

    const spending = { units: unitsOf(limit, request), atMs: chargedAtMs };
    const spendings = [...(this.#spendings.get(id) ?? []), spending];
    this.#spendings.set(id, spendings);

    const isOver = allNumbersOf(limit).some((each) => exceeds(each, spendings, request.atMs));
    if (isOver) this.#exceeded.add(id);
    return !this.#exceeded.has(id);
  }
}

export const withinLimitsPasses: Law = ({ settings, observations }) => {
  // Exception: a limit with `wait` keeps a part of its rate free for higher priorities.
  const plans = enforcedLimitsOf(settings).flatMap((limit) => Object.values(limit.plans ?? {}));
  if (hasWait(settings) && plans.some(({ priority }) => priority !== undefined)) return 0;

  const ledger = new Ledger(settings);
  let checked = 0;

  for (const [index, observation] of observations.entries()) {
    const { request, answer } = observation;
    // Exception: preflights have their own counters and rates.
    if (isPreflight(request)) continue;

    // A request that waits is charged later, but before the next one is sent.
    const { atMs } = (hasWait(settings) && observations[index + 1]?.request) || request;
    const limits = explainedLimitsOf(observation);
    const areWithin = limits.map((limit) => ledger.add(limit, request, atMs));
    if (areWithin.includes(false)) continue;
    // Exception: `whenMissing: deny` responds with 429.
    if (limits.some(({ reason }) => reason?.includes('whenMissing'))) continue;

    const isDenied = answer.status === 429 || answer.status === REROUTED;
    assertOf(observation, !isDenied, 'a client within its limits is not denied');
    checked += 1;
  }
  return checked;
};

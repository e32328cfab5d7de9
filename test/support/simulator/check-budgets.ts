/** Checks the histories of draw-budgets.ts against the bounds in docs/concepts/guarantees.md. */
import assert from 'node:assert/strict';
import type { LimitConfig } from '../../../src/config/config.ts';
import { isAllowed } from './check-quota.ts';
import type { Failure } from './draw-budgets.ts';
import {
  BUDGET,
  CLIENTS,
  FLOOD_MS,
  HOLD_LIFETIME_MS,
  isReplicated,
  TEAM_BUDGET,
} from './draw-budgets.ts';
import { HEALING_MS } from './draw-fleet.ts';
import type { History } from './history.ts';
import { retrySecondsOf } from './history.ts';
import type { PlayedAction, PlayedHistory, PlayedRequest } from './play-history.ts';

/** A hold, a charge or a refund reaches every instance within this time. */
const PROPAGATION_MS = 1_000;
/** The longest `Retry-After` of a denial that a failure or a hold has caused. */
const SHORT_RETRY_SECONDS = 3;
/** No call holds more: a quarter of the budget, and its estimated input. */
const LARGEST_HOLD = BUDGET / 4 + 20;
/** A call that need not wait is decided within two timeouts. */
const PROMPT_MS = 110;
/** A waiting call is evaluated three times within this time. */
const FEW_POLLS_MS = 620;
/** A hold that was renewed 10 seconds ago survives this time without another renewal. */
const HARMLESS_GAP_MS = 19_000;

/** Returns the violated guarantees, one sentence for each. */
export function checkBudgets(history: History, played: PlayedHistory): readonly string[] {
  const violations = [...played.problems];
  const failure = history.events.find((event) => event.do !== 'request' && 'ms' in event);
  for (const [name, client] of Object.entries(CLIENTS)) {
    const found = new ClientCheck(history, played, failure, client).violations();
    violations.push(...found.map((text) => `the ${name} ${text}`));
  }

  const isAlarmed = played.instances.some((it) => it.uncertainCharges + it.restoredCounters > 0);
  if (isAlarmed && isStoreHealthy(history, failure)) {
    violations.push('a healthy store causes an alarm');
  }
  return violations;
}

/** Returns the violated guarantees, one sentence for each. */
export function checkTeamBudget(_history: History, played: PlayedHistory): readonly string[] {
  const { requests, problems, configs } = played;
  const violations = [...problems];

  // A denied call holds units for one round trip, so a member can hold up to twice its budget. If
  // the team has no more left, a call waits for a few polls, or with `wait: 0` until the flood ends.
  const neverWaits = configs[0]?.config.limits.get('a')?.neverWaits === true;
  const longestMs = FEW_POLLS_MS + (neverWaits ? FLOOD_MS : 0);
  for (const chat of requests.filter(({ client }) => client === CLIENTS.chat)) {
    const isScarce = TEAM_BUDGET - costUntil(requests, chat.sentAt) <= 2 * BUDGET + LARGEST_HOLD;
    const found = checkWait(chat, isScarce ? longestMs : PROMPT_MS);
    violations.push(...found.map((text) => `the chat ${text}`));
  }

  const cost = costOf(requests);
  const largest = largestOf(requests);
  if (cost < TEAM_BUDGET || cost >= TEAM_BUDGET + 2 * largest) {
    violations.push(`the team spends ${cost} of ${TEAM_BUDGET} units, in calls of ${largest}`);
  }
  return violations;
}

/** Compares the decisions and the counters of one client with what its calls have cost. */
class ClientCheck {
  readonly #history: History;
  readonly #failure: Failure | undefined;
  readonly #client: number;
  readonly #limit: LimitConfig;
  /** Without the calls that have ended with their instance, which are never charged. */
  readonly #calls: readonly PlayedRequest[];
  readonly #allCalls: readonly PlayedRequest[];
  readonly #reads: readonly PlayedAction[];
  /** Only the calls that begin from this time on are certain to be charged. */
  readonly #chargedFrom: number;

  constructor(
    history: History,
    { requests, reads, configs, instances }: PlayedHistory,
    failure: Failure | undefined,
    client: number,
  ) {
    const limit = configs[0]?.config.limits.get('a');
    assert(limit !== undefined, 'the history has a budget');
    this.#history = history;
    this.#failure = failure;
    this.#client = client;
    this.#limit = limit;
    this.#allCalls = requests.filter((request) => request.client === client);
    this.#calls = this.#allCalls.filter(({ lostAt }) => !Number.isFinite(lostAt));
    this.#reads = reads.filter((read) => read.client === client);

    const isReported = instances.some(({ uncertainCharges }) => uncertainCharges > 0);
    const mayForget = failure !== undefined && (isReported || losesData(history, failure));
    this.#chargedFrom = mayForget ? failure.at + failure.ms + HEALING_MS : 0;
  }

  violations(): string[] {
    return [
      ...this.#checkExcess(),
      ...this.#checkService(),
      ...this.#calls.flatMap((call) => this.#checkDenial(call)),
      ...this.#reads.flatMap((read) => this.#checkRead(read)),
    ];
  }

  #checkExcess(): string[] {
    const cost = costOf(this.#calls);
    const most = this.#mostSpent(largestOf(this.#calls));
    if (cost > most) return [`spends ${cost} units, but the bound is ${most}`];
    if (this.#failure !== undefined) return [];

    // Even replicas exceed the budget only by the calls that they have not yet heard of.
    const lastAt = Math.max(...this.#calls.filter(isAllowed).map(({ decidedAt }) => decidedAt));
    const known = costOf(this.#calls.filter((it) => it.decidedAt < lastAt - PROPAGATION_MS));
    return known < BUDGET ? [] : [`passes at ${lastAt}, long after calls of ${known} units`];
  }

  /** Returns the published bound on what a client can spend in calls of this size. */
  #mostSpent(call: number): number {
    const { instances, nodes } = this.#history;
    const failure = this.#failure;
    const losesHolds = failure !== undefined && failure.ms > HARMLESS_GAP_MS;
    if (isReplicated(this.#limit.sharing)) {
      return (instances + (losesHolds ? 1 : 0)) * (BUDGET + call);
    }
    if (failure === undefined || isStoreHealthy(this.#history, failure)) return BUDGET + call;

    if (this.#limit.onFailure === 'deny' && nodes > 0) {
      return (losesHolds || losesData(this.#history, failure) ? 2 : 1) * (BUDGET + call);
    }
    return 2 * BUDGET + (instances + 1) * call;
  }

  /** A client that has budget left is served, unless its instance is paused or fails closed. */
  #checkService(): string[] {
    const failure = this.#failure;
    const calls = this.#calls.filter(({ instance, decision }) => {
      const isPaused = failure?.do === 'pause' && failure.on === instance.on;
      return !isPaused && (failure === undefined || decision?.response?.status !== 503);
    });
    if (this.#client === CLIENTS.chat) return calls.flatMap((call) => checkWait(call, PROMPT_MS));
    if (this.#client === CLIENTS.agent) {
      // An instance that has lost its store does not learn that the calls of others have ended.
      const isServed = (call: PlayedRequest): boolean =>
        isAllowed(call) || this.#isHealing(call.sentAt, call.decidedAt);
      return calls.every(isServed) ? [] : ['is denied, although its calls end within seconds'];
    }

    const cost = costOf(this.#calls);
    return cost >= BUDGET ? [] : [`can only spend ${cost} units`];
  }

  /** Only a client whose calls have really cost its budget may get a final denial. */
  #checkDenial({ decision, decidedAt }: PlayedRequest): string[] {
    if (decision?.response === undefined) return [];

    const seconds = retrySecondsOf(decision);
    const isFinal = String(decision.response.body).includes('insufficient_quota');
    const spent = costUntil(this.#allCalls, decidedAt);
    if (spent >= BUDGET || (seconds <= SHORT_RETRY_SECONDS && !isFinal)) return [];

    const denial = isFinal ? 'insufficient_quota' : `a Retry-After of ${seconds} s`;
    return [`gets ${denial} at ${Math.round(decidedAt)}, after ${spent} units`];
  }

  #checkRead({ from, to, counters }: PlayedAction): string[] {
    const [counter] = counters ?? [];
    if (counter === undefined) return [];

    const spent = counter.limit - counter.remaining;
    const used = costUntil(this.#allCalls, to);
    if (spent > used) return [`is charged ${spent} units at ${from}, but has used ${used}`];
    if (this.#isHealing(from, to)) return [];

    const charged = this.#calls.filter(({ sentAt }) => sentAt >= this.#chargedFrom);
    const least = Math.min(BUDGET, costUntil(charged, from - PROPAGATION_MS));
    if (spent < least) return [`is charged only ${spent} units at ${from}, but has used ${least}`];

    // A call that renews its hold has two for a moment, and a waiting call has one.
    const { length } = this.#allCalls.filter(
      (call) => call.sentAt <= to && endOf(call) > from - PROPAGATION_MS,
    );
    const { reserved = 0 } = counter;
    if (reserved <= 2 * length * LARGEST_HOLD) return [];
    return [`has ${reserved} units reserved at ${from}, for ${length} calls`];
  }

  #isHealing(from: number, to: number): boolean {
    if (this.#failure === undefined) return false;
    const { at, ms } = this.#failure;
    return to >= at && from < at + ms + HOLD_LIFETIME_MS;
  }
}

/** Without Redis, an instance that crashes is a part of the store. */
function isStoreHealthy({ nodes }: History, failure: Failure | undefined): boolean {
  return failure === undefined || (failure.do === 'crash' && nodes > 0);
}

function losesData({ nodes }: History, failure: Failure): boolean {
  if (failure.do === 'redis crashes') return failure.losesData;
  return 'lag' in failure ? failure.lag > 0 : nodes === 0;
}

function checkWait(call: PlayedRequest, longestMs: number): string[] {
  const { sentAt, decidedAt } = call;
  if (!isAllowed(call)) return [`is denied at ${Math.round(decidedAt)}`];

  const waitedMs = Math.round(decidedAt - sentAt);
  return waitedMs <= longestMs ? [] : [`waits ${waitedMs} ms from ${Math.round(sentAt)} on`];
}

/** Returns when a call has ended, was denied, or was lost. */
function endOf(call: PlayedRequest): number {
  return Math.min(call.lostAt, isAllowed(call) ? call.settledAt : call.decidedAt);
}

/** Returns what the provider bills for these calls. */
function costOf(calls: readonly PlayedRequest[]): number {
  return calls.filter(isAllowed).reduce((sum, { units }) => sum + units, 0);
}

/** Returns the cost of the calls that have ended by a time. */
function costUntil(calls: readonly PlayedRequest[], time: number): number {
  return costOf(calls.filter(({ settledAt }) => settledAt <= time));
}

function largestOf(calls: readonly PlayedRequest[]): number {
  return Math.max(0, ...calls.map(({ units }) => units));
}

/** No interval of one window length contains more than the limit, in memory or in Redis. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import type { SlidingWindowPolicy } from '../../src/algorithms/sliding-window.ts';
import type { Random } from '../../src/base/random.ts';
import { seededRandom } from '../../src/base/random.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { LocalStrategy } from '../../src/sharing/local/local-strategy.ts';
import { encodeBatch } from '../../src/sharing/redis/check-batch.ts';
import type { RequestGroup } from '../../src/sharing/remote/decisions.ts';
import type { Check, CounterView, Decision, Reservation } from '../../src/sharing/strategy.ts';
import { TIME_KEY, virtualScripts } from '../support/algorithms/virtual-scripts.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { startRedis } from '../support/servers/redis.ts';
import { systemClockWith } from '../support/time/system-clock-with.ts';

const HISTORIES = randomRuns(1_000);
const MINUTE: SlidingWindowPolicy = {
  algorithm: 'sliding-window',
  limit: 100,
  windowMs: 60_000,
};
const LONGER: SlidingWindowPolicy = {
  algorithm: 'sliding-window',
  limit: 200,
  windowMs: 180_000,
};
/** The bucket length of MINUTE. */
const BUCKET_MS = 1_715;

/**
 * Requests in one iteration of the event loop, a refund, or a peek at a counter, with the results
 * of `local`.
 */
type Event =
  | {
      readonly now: number;
      readonly groups: readonly (readonly Check[])[];
      readonly decisions: readonly Reservation[];
    }
  | { readonly now: number; readonly refunded: Check; readonly at: number }
  | { readonly now: number; readonly peeked: Check; readonly view: CounterView };

interface Charge {
  readonly counter: string;
  /** Monotonic, unlike the clock of the algorithm. */
  readonly time: number;
  readonly check: Check;
  readonly decision: Decision;
  cost: number;
}

/** A random history of two counters that share many requests, with the decisions of `local`. */
class History {
  readonly events: Event[] = [];
  readonly #name: string;
  readonly #random: Random;
  readonly #charges: Charge[] = [];
  readonly #local: LocalStrategy;
  #time: number;
  /** Total milliseconds by which the clock was set back. */
  #behind = 0;
  #limit = MINUTE.limit;
  #retryAfterMs = 0;
  /** When the counters were first used. */
  #startedAt = 0;

  constructor(seed: number) {
    this.#name = `h${seed}`;
    this.#random = seededRandom(seed);
    this.#time = 1_700_000_000_000 + this.#below(10 * MINUTE.windowMs);
    const clock = systemClockWith({ now: () => this.#now });
    this.#local = new LocalStrategy({ clock, maxKeys: 10, telemetry: silentTelemetry });
  }

  async run(events: number): Promise<this> {
    // A third of the histories repeat one kind of step; the others mix all kinds.
    const steady = this.#below(3) === 0 ? this.#below(7) : undefined;
    while (this.events.length < events) {
      this.#move(steady ?? this.#below(9));
      const kind = this.#below(20);
      if (kind === 0) this.#limit = [40, 100, 100, 250][this.#below(4)] ?? 100;
      else if (kind < 3) this.#refund();
      else if (kind === 3) {
        const peeked = this.#check(MINUTE, 1);
        this.events.push({ now: this.#now, peeked, view: await this.#local.peek(peeked) });
      } else this.#request();
    }
    return this;
  }

  get #now(): number {
    return this.#time - this.#behind;
  }

  #below(end: number): number {
    return Math.floor(this.#random.next() * end);
  }

  #move(kind: number): void {
    const toEdge = BUCKET_MS - (this.#now % BUCKET_MS);
    const charge = this.#charges[this.#below(this.#charges.length)];
    if (kind === 0) this.#time += this.#below(100);
    if (kind === 1) this.#time += this.#below(BUCKET_MS);
    if (kind === 2) this.#time += Math.max(0, toEdge - this.#below(2));
    if (kind === 3) this.#time += this.#below(MINUTE.windowMs / 2);
    if (kind === 4) this.#time += Math.max(0, this.#retryAfterMs - this.#below(2));
    // Just before and after a charge leaves the window.
    if (kind === 5 && charge !== undefined) {
      this.#time = Math.max(this.#time, charge.time + MINUTE.windowMs - 1 + this.#below(3));
    }
    if (kind === 6) this.#time += BUCKET_MS * this.#below(40);
    // Less than a window in total, because a larger change would reset the counters.
    if (kind === 7 && this.#below(4) === 0)
      this.#behind = Math.min(45_000, this.#behind + this.#below(20_000));
  }

  #check(policy: SlidingWindowPolicy, cost: number): Check {
    const limit = policy === MINUTE ? this.#limit : policy.limit;
    const counter = `${this.#name}:${policy.windowMs}`;
    return {
      limit: 'a',
      counter,
      policy: { ...policy, limit },
      cost,
      shadow: false,
      onFailure: 'local',
      lease: false,
    };
  }

  #request(): void {
    this.#startedAt ||= this.#now;
    const groups: Check[][] = [];
    // Half of the batches consist of single checks, for which Redis has a shorter script.
    if (this.#below(2) === 0) {
      const check = this.#check(MINUTE, 1);
      for (let i = this.#below(60); i >= 0; i--)
        groups.push([{ ...check, shadow: this.#below(5) === 0 }]);
    }
    for (let i = groups.length === 0 ? this.#below(4) : -1; i >= 0; i--) {
      const group = [this.#check(MINUTE, [1, 1, 5, this.#below(120)][this.#below(4)] ?? 1)];
      if (this.#below(3) === 0)
        group.push({ ...this.#check(LONGER, 1 + this.#below(60)), shadow: this.#below(2) === 0 });
      groups.push(this.#below(2) === 0 ? group : group.reverse());
    }
    const decisions = groups.map((group) => {
      const decision = this.#local.reserve(group) as Reservation;
      for (const [i, check] of group.entries()) {
        const each = decision.decisions[i];
        assert.ok(each);
        if (!each.allowed) this.#retryAfterMs = each.retryAfterMs;
        if (each.allowed && decision.allowed) this.#charge(check, each);
      }
      return decision;
    });
    this.events.push({ now: this.#now, groups, decisions });
  }

  #charge(check: Check, decision: Decision): void {
    const { counter, cost, policy } = check;
    this.#charges.push({ counter, time: this.#time, check, decision, cost });
    assert.ok(policy.algorithm === 'sliding-window');
    let used = 0;
    for (const charge of this.#charges) {
      if (charge.counter === counter && charge.time > this.#time - policy.windowMs)
        used += charge.cost;
    }
    assert.ok(
      cost === 0 || used <= policy.limit,
      `${this.#name}: ${used} of ${policy.limit} in ${policy.windowMs} ms`,
    );
  }

  #refund(): void {
    const charge = this.#charges[this.#below(this.#charges.length)];
    if (charge === undefined || charge.cost === 0) return;
    const { check, decision } = charge;
    // `local` takes it for a charge from before a reset, because the clock was set back.
    if (decision.at < this.#startedAt) return;
    this.#local.settle(check, decision, 0);
    charge.cost = 0;
    this.events.push({ now: this.#now, refunded: check, at: decision.at });
  }
}

describe('a sliding window', () => {
  let server: Awaited<ReturnType<typeof startRedis>>;
  let redis: Redis;
  const scripts = virtualScripts();
  before(async () => {
    server = await startRedis();
    redis = new Redis(server.url);
    for (const { source } of Object.values(scripts)) await redis.script('LOAD', source);
  });
  after(async () => {
    redis.disconnect();
    await server.stop();
  });

  /** The results of the same events in Redis. */
  async function resultsInRedis(events: readonly Event[]): Promise<unknown[]> {
    const pipeline = redis.pipeline();
    const batches = events.map((event) =>
      'groups' in event ? encodeBatch(event.groups.map(groupOf), (counter) => counter) : undefined,
    );
    for (const [i, event] of events.entries()) {
      pipeline.set(TIME_KEY, event.now);
      const run = (
        name: keyof typeof scripts,
        keys: readonly string[],
        args: readonly (string | number)[],
      ) => pipeline.evalsha(scripts[name].sha, keys.length, ...keys, ...args);
      const batch = batches[i];
      if (batch !== undefined) run(batch.script, batch.keys, batch.args);
      if ('groups' in event) continue;
      const { counter, policy, cost } = 'refunded' in event ? event.refunded : event.peeked;
      const head = [1, ...algorithmOf(policy).luaArguments(policy)];
      if ('refunded' in event) run('settle', [counter], [...head, 'g', 1, cost, event.at]);
      else run('peek', [counter], head);
    }
    const replies = (await pipeline.exec()) ?? [];
    return events.map((event, i) => {
      const [error, reply] = replies[2 * i + 1] ?? [];
      if (error) throw error;
      if ('groups' in event) return batches[i]?.decode(reply);
      if ('refunded' in event) return reply;
      const [present, remaining, resetMs] = reply as number[];
      return { present: present === 1, remaining, resetMs };
    });
  }

  it(`of 100/1m allows at most 100 in every 60 s, in memory and in Redis`, async () => {
    for (let seed = 0; seed < HISTORIES; seed++) {
      const { events } = await new History(seed).run(50);
      const replies = await resultsInRedis(events);
      for (const [i, event] of events.entries()) {
        const where = `history ${seed}, event ${i}`;
        if ('decisions' in event)
          assert.deepEqual(plain(replies[i] as Reservation[]), plain(event.decisions), where);
        if ('view' in event) assert.deepEqual(replies[i], event.view, where);
      }
    }
  });

  it('returns valid numbers for any corrupt value', async () => {
    const random = seededRandom(1);
    const now = 1_700_000_000_000;
    const byte = (): number => Math.floor(random.next() * 256);
    for (let i = 0; i < randomRuns(2_000); i++) {
      const value = Buffer.from(Array.from({ length: [15, 21, 39, 99, byte()][i % 5] ?? 0 }, byte));
      if (i % 3 > 0) value.write('l');
      if (i % 3 > 1 && value.length >= 11) value.writeUIntBE(now - (i % 50) * BUCKET_MS, 5, 6);
      void redis.set('corrupt', value);
      if (i % 100 === 0) void redis.multi().del('corrupt').zadd('corrupt', 1, 'member').exec();
      const check: Check = {
        limit: 'a',
        counter: 'corrupt',
        policy: MINUTE,
        cost: 1,
        shadow: false,
        onFailure: 'local',
        lease: false,
      };
      const [, reply] = await resultsInRedis([
        { now, refunded: check, at: now - BUCKET_MS },
        { now, groups: [[check], [check]], decisions: [] },
      ]);
      for (const decision of (reply as Reservation[]).flatMap(({ decisions }) => decisions)) {
        const numbers = [decision?.remaining, decision?.retryAfterMs, decision?.resetMs];
        assert.ok(
          numbers.every((number) => Number.isSafeInteger(number) && Number(number) >= 0),
          `${numbers}`,
        );
        assert.ok(Number(decision?.remaining) < MINUTE.limit);
      }
    }
  });
});

function groupOf(checks: readonly Check[]): RequestGroup {
  return { checks, permits: undefined, leases: undefined, deadline: undefined };
}

/** Removes the state that `local` adds to each decision. */
function plain(groups: readonly Reservation[]): Reservation[] {
  return groups.map(({ allowed, decisions }) => ({
    allowed,
    decisions: decisions.map((decision) => ({
      allowed: decision?.allowed ?? false,
      remaining: decision?.remaining ?? 0,
      retryAfterMs: decision?.retryAfterMs ?? 0,
      resetMs: decision?.resetMs ?? 0,
      at: 0,
    })),
  }));
}

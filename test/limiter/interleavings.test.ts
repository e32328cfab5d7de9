import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Scheduler } from 'fast-check';
import fc from 'fast-check';
import type { SharingName } from '../../src/base/vocabulary/sharings.ts';
import type { LimitConfig } from '../../src/config/config.ts';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import type { Check, Reservation } from '../../src/sharing/strategy.ts';
import { decideWithoutCounters } from '../../src/sharing/strategy.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { bench, concurrency, facts, IP, limit } from '../support/instances/limiter.ts';
import { MemoryStrategy, outage } from '../support/stand-ins/memory-strategy.ts';

/** Decides and responds when the scheduler runs it, and sometimes fails. */
class ScheduledStrategy extends MemoryStrategy {
  readonly #scheduler: Scheduler;
  readonly #fails: () => boolean;

  constructor(sharing: SharingName, scheduler: Scheduler, fails: () => boolean) {
    super(sharing);
    this.#scheduler = scheduler;
    this.#fails = fails;
  }

  override async reserve(checks: readonly Check[]): Promise<Reservation> {
    await this.#scheduler.schedule(Promise.resolve(), `${this.sharing} decides`);
    if (this.#fails()) return decideWithoutCounters(checks, outage());
    const decision = this.decide(checks);
    await this.#scheduler.schedule(Promise.resolve(), `${this.sharing} responds`);
    return decision;
  }
}

interface Shape {
  readonly sharing: SharingName;
  readonly units: number;
  readonly rates: number;
  readonly mode: 'enforce' | 'shadow';
  readonly concurrency: boolean;
  readonly costly: boolean;
}

const shape: fc.Arbitrary<Shape> = fc.record({
  sharing: fc.constantFrom('local', 'redis'),
  units: fc.integer({ min: 1, max: 6 }),
  rates: fc.integer({ min: 1, max: 2 }),
  mode: fc.constantFrom('enforce', 'enforce', 'enforce', 'shadow'),
  concurrency: fc.boolean(),
  costly: fc.boolean(),
});

function configOf(s: Shape, i: number): LimitConfig {
  const base = {
    name: `limit-${i}`,
    key: [[IP]],
    sharing: s.sharing,
    mode: s.mode,
    onFailure: 'deny' as const,
    cost: { request: s.costly ? { header: 'x-cost' } : 1 },
  };
  if (s.concurrency) return concurrency({ ...base, max: s.units });
  const rates = [
    { count: s.units, windowMs: 60_000 },
    { count: s.units + 1, windowMs: 3_600_000 },
  ];
  return limit({ ...base, rates: rates.slice(0, s.rates) });
}

const ADDRESSES = ['192.0.2.1', '192.0.2.2'];

const request = fc.record({
  ip: fc.constantFrom(...ADDRESSES),
  cost: fc.integer({ min: 1, max: 3 }),
  limits: fc.uniqueArray(fc.integer({ min: 0, max: 3 }), { minLength: 1, maxLength: 4 }),
});

interface RequestParts {
  readonly ip: string;
  readonly cost: number;
  /** The indexes of the limits of the request's route. */
  readonly limits: readonly number[];
}

interface Running {
  readonly parts: RequestParts;
  readonly outcome: RequestDecision;
}

/** Returns the units that a limit has charged for requests of `ip`, going by their decisions. */
function unitsOf(running: Iterable<Running>, s: Shape, index: number, ip: string): number {
  let units = 0;
  for (const { parts, outcome } of running) {
    if (parts.ip !== ip || !parts.limits.includes(index)) continue;
    if (outcome.shadowDenied.includes(`limit-${index}`)) continue;
    units += s.costly && !s.concurrency ? parts.cost : 1;
  }
  return units;
}

/** Asserts that the stores hold no permits, and exactly the units of the requests that passed. */
function assertCharges(
  stores: readonly MemoryStrategy[],
  shapes: readonly Shape[],
  passed: readonly Running[],
): void {
  const chargedUnits = new Map<string, number>();
  for (const store of stores) {
    for (const [counter, units] of store.used) {
      chargedUnits.set(counter, (chargedUnits.get(counter) ?? 0) + units);
    }
    assert.equal(store.permits.size, 0);
  }

  for (const [index, s] of shapes.entries()) {
    for (const ip of ADDRESSES) {
      const expected = s.concurrency ? 0 : unitsOf(passed, s, index, ip);
      const counters = [...chargedUnits].filter(
        ([name]) => name.startsWith(`limit-${index}:`) && name.endsWith(`:${ip}`),
      );
      for (const [counter, units] of counters) assert.equal(units, expected, counter);
      if (expected > 0) assert.equal(counters.length, s.rates);
    }
  }
}

/** Sends all requests at once, and checks the limits after each decision and at the end. */
async function play(
  scheduler: Scheduler,
  shapes: readonly Shape[],
  requests: readonly RequestParts[],
  fails: () => boolean,
): Promise<void> {
  const local = new ScheduledStrategy('local', scheduler, fails);
  const redis = new ScheduledStrategy('redis', scheduler, fails);
  const { compiled } = bench(shapes.map(configOf), {
    strategies: new Map([
      ['local', local],
      ['redis', redis],
    ]),
  });
  const inFlight = new Set<Running>();
  const passed: Running[] = [];

  async function send(parts: RequestParts): Promise<void> {
    await scheduler.schedule(Promise.resolve(), 'arrives');
    const set = compiled.set(parts.limits.map((index) => ({ name: `limit-${index}` })));
    const headers = { 'x-cost': String(parts.cost) };
    const outcome = await set.decide(facts({ ip: parts.ip, headers }));
    if (outcome.response !== undefined) {
      assert.equal(outcome.charges, undefined);
      return;
    }

    const running = { parts, outcome };
    passed.push(running);
    inFlight.add(running);
    for (const [index, s] of shapes.entries()) {
      const units = unitsOf(s.concurrency ? inFlight : passed, s, index, parts.ip);
      assert.ok(units <= s.units, `limit-${index} allowed too much`);
    }

    await scheduler.schedule(Promise.resolve(), 'ends');
    inFlight.delete(running);
    outcome.charges?.settle();
  }

  await scheduler.waitFor(Promise.all(requests.map(send)));
  assertCharges([local, redis], shapes, passed);
}

describe('in any order of decisions and responses', () => {
  for (const failing of [false, true]) {
    it(`limits hold, and denials are refunded${failing ? ', with outages' : ''}`, async () => {
      await fc.assert(
        fc.asyncProperty(
          fc.scheduler(),
          fc.array(shape, { minLength: 4, maxLength: 4 }),
          fc.array(request, { minLength: 1, maxLength: 12 }),
          fc.array(fc.boolean(), { minLength: 1, maxLength: 8 }),
          (scheduler, shapes, requests, outages) => {
            let calls = 0;
            const fails = (): boolean => failing && outages[calls++ % outages.length] === true;
            return play(scheduler, shapes, requests, fails);
          },
        ),
        { numRuns: randomRuns(400) },
      );
    });
  }
});

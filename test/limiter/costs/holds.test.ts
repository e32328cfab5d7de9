/** Budgets keep what running calls have reserved apart from what is spent. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import { bench, field, post } from '../../support/instances/limiter.ts';

const DOLLAR = 1_000_000;
/** 100,000 output tokens cost $12. */
const PRICES = [{ model: 'large', input: '$15', output: '$120' }];
const BUDGET = { key: 'ip', rate: '$50/1mo', cost: { 'llm-price': { prices: PRICES } } };
const LONG = { max_tokens: 100_000 };
const TEXT_EVENT = `data: ${JSON.stringify({ choices: [{ delta: { content: 'word' } }] })}\n\n`;

interface Call {
  /** It is undefined while the call waits. */
  decision: RequestDecision | undefined;
}

/** Two instances that share their counters. Each has a clock of its own, which a crash stops. */
class Fleet {
  readonly #clock;
  readonly #instances;
  readonly #running = new Set([0, 1]);

  constructor(limit: object = {}, { startAt = '2024-01-10T12:00Z', others = {} } = {}) {
    const text = JSON.stringify({
      upstreams: { llm: { servers: ['http://127.0.0.1:1'] } },
      routes: [{ upstream: 'llm', limits: ['budget', ...Object.keys(others)] }],
      limits: { budget: { ...BUDGET, ...limit }, ...others },
    });
    const loaded = loadConfig(text, 'test', {});
    assert('config' in loaded, JSON.stringify(loaded));

    this.#clock = new VirtualClock(Date.parse(startAt));
    const store = new LocalStrategy({
      clock: this.#clock,
      maxKeys: 100,
      telemetry: silentTelemetry,
    });
    this.#instances = [0, 1].map(() => {
      const clock = new VirtualClock(this.#clock.now());
      const strategies = new Map([['local', store] as const]);
      return { ...bench([...loaded.config.limits.values()], { clock, strategies }), clock };
    });
  }

  #instance(on: number) {
    const instance = this.#instances[on];
    assert(instance !== undefined);
    return instance;
  }

  call(body: object = {}, on = 0, member = 'ada'): Call {
    const { set } = this.#instance(on);
    const headers: Record<string, string> = { 'x-member': member, 'x-team': 'acme' };
    const request = {
      ...post(set, { model: 'large', ...body }),
      header: (name: string) => headers[name],
    };
    const decided = set.decide(request, { waiting: {} });
    if (!(decided instanceof Promise)) return { decision: decided };

    const call: Call = { decision: undefined };
    void decided.then((decision) => Object.assign(call, { decision }));
    return call;
  }

  /** Starts calls on both instances in turn, and returns those that pass immediately. */
  burst(count: number, body: object = {}): Call[] {
    return Array.from({ length: count }, (_, i) => this.call(body, i % 2)).filter(passes);
  }

  async advance(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 200) {
      this.#clock.advance(200);
      for (const on of this.#running) this.#instance(on).clock.advance(200);
      await nextIteration();
    }
  }

  /** Stops the timers of an instance. */
  freeze(on: number): void {
    this.#running.delete(on);
  }

  async counter(key = '192.0.2.1', rate = 0) {
    const counter = (await this.#instance(1).compiled.keys.peek('budget', key))?.[rate];
    assert(counter?.limit !== undefined);
    return { spent: counter.limit - counter.remaining, reserved: counter.reserved ?? 0 };
  }
}

function passes({ decision }: Call): boolean {
  return decision?.kind === 'pass';
}

function startStream({ decision }: Call, events: number): void {
  const meter = decision?.charges?.meter;
  assert(meter !== undefined, 'the call has passed');
  meter.begin(200, ['Content-Type', 'text/event-stream']);
  for (let i = 0; i < events; i++) meter.data(Buffer.from(TEXT_EVENT));
}

function endStream({ decision }: Call, outputTokens: number): void {
  const usage = { prompt_tokens: 0, completion_tokens: outputTokens };
  decision?.charges?.meter?.data(Buffer.from(`data: ${JSON.stringify({ usage })}\n\n`));
  decision?.charges?.meter?.end();
  decision?.charges?.settle();
}

function answer(call: Call, outputTokens: number): void {
  startStream(call, 0);
  endStream(call, outputTokens);
}

function denialOf({ decision }: Call) {
  assert.equal(decision?.response?.status, 429);
  const { error } = JSON.parse(decision.response.body);
  return { ...error, retryAfter: Number(field(decision.headers, 'Retry-After')) };
}

describe('parallel calls', () => {
  it('spend the budget and at most one more call, even after many cheap calls', async () => {
    const fleet = new Fleet();
    for (let i = 0; i < 200; i++) answer(fleet.call(LONG, i % 2), 0);

    const calls = Array.from({ length: 60 }, (_, i) => fleet.call(LONG, i % 2));
    for (const call of calls.filter(passes)) answer(call, 100_000);
    await fleet.advance(400);

    assert.equal(calls.filter(passes).length, 5);
    for (const call of calls.filter((each) => !passes(each))) {
      assert.equal(denialOf(call).code, 'insufficient_quota');
    }
  });

  it('hold a long answer if they name no maximum, but at most a quarter of the quota', () => {
    assert.equal(new Fleet().burst(60).length, 4);
    assert.equal(new Fleet({ rate: '$1/1d' }).burst(60).length, 4);
    assert.equal(new Fleet({ rate: '$150/1mo' }).burst(60).length, Math.ceil(150 / 15.36));
  });

  it('hold maxOutput instead if it is set, even to its usual value', () => {
    const cost = { 'llm-price': { prices: PRICES, maxOutput: 4_096 } };
    assert.equal(new Fleet({ rate: '$5/1d', cost }).burst(60).length, Math.ceil(5 / 0.49152));
  });

  it('with a small maximum pass together', () => {
    assert.equal(new Fleet({ rate: '$1/1d' }).burst(16, { max_tokens: 500 }).length, 16);
  });

  it('are bounded in a budget that is too large for a sliding window', () => {
    const calls = new Fleet({ rate: '$30000/1mo' }).burst(40, { max_tokens: 10_000_000 });
    assert.equal(calls.length, 30_000 / 1_200);
  });

  it('are bounded if they ask for short answers about long documents', () => {
    const about = (part: object): object => ({ max_tokens: 100, messages: [{ content: [part] }] });
    const file = about({ type: 'file', file: { file_id: 'a' } });
    assert.equal(new Fleet().burst(60, file).length, 17);
    assert.equal(new Fleet({ rate: '$1/1d' }).burst(60, file).length, 4);
    assert.equal(new Fleet().burst(60, about({ type: 'text', text: 'file' })).length, 60);
  });

  it('never exceed the budget with reserve: max', () => {
    assert.equal(new Fleet({ reserve: 'max' }).burst(60, LONG).length, 4);
  });

  it('have a reservation for each rate', async () => {
    const fleet = new Fleet({ rate: ['90000/1m', '400000/1h', '9000000/1d'], cost: 'llm-tokens' });
    fleet.call();

    const [minute, hour, day] = await Promise.all(
      [0, 1, 2].map((rate) => fleet.counter('192.0.2.1', rate)),
    );
    const input = 5;
    assert.deepEqual(minute, { spent: input + 1_000, reserved: 0 });
    assert.deepEqual(hour, { spent: 0, reserved: input + 100_000 });
    assert.deepEqual(day, { spent: 0, reserved: input + 128_000 });
  });

  it('of a team pass beside a huge call, however much is spent', async () => {
    const fleet = new Fleet({ key: 'global' });
    answer(fleet.call(), 375_000);

    assert(passes(fleet.call({ max_tokens: 1e9 })));
    assert.deepEqual(await fleet.counter('global'), { spent: 45 * DOLLAR, reserved: 2.5 * DOLLAR });
    assert(passes(fleet.call({ max_tokens: 500 }, 1)));
  });
});

describe('a team budget beside the budgets of its members', () => {
  const team = (key: string, rate: string): Fleet =>
    new Fleet(
      { key, rate },
      { others: { own: { ...BUDGET, key: 'header:x-member', rate: '$5/1d' } } },
    );
  const oneCallEach = (fleet: Fleet, members: number, body: object): Call[] =>
    Array.from({ length: members }, (_, i) => fleet.call(body, i % 2, `m${i}`)).filter(passes);

  it('holds the calls that exceed the budgets of the members', () => {
    assert.equal(oneCallEach(team('global', '$50/1mo'), 10, LONG).length, 5);
  });

  it('holds no more for a huge maximum than a member can really spend', () => {
    assert.equal(oneCallEach(team('global', '$500/1mo'), 20, { max_tokens: 1e9 }).length, 20);
  });

  it('leaves half to the others if a header names the team', () => {
    assert.equal(oneCallEach(team('header:x-team', '$10/1mo'), 3, LONG).length, 2);
  });
});

describe('a call that finds the rest of its budget reserved', () => {
  const reserveAll = (fleet: Fleet): Call => fleet.call({ max_tokens: 1_000_000 });

  it('passes when a call on another instance ends', async () => {
    const fleet = new Fleet();
    const running = reserveAll(fleet);
    const waiting = fleet.call({}, 1);
    await fleet.advance(20_000);
    assert.equal(waiting.decision, undefined);

    answer(running, 300);
    await fleet.advance(200);
    assert(passes(waiting));
  });

  for (const [wait, ms] of [
    [undefined, 30_000],
    ['2m', 120_000],
  ] as const) {
    it(`is asked to retry soon after ${ms} ms, with wait: ${wait}`, async () => {
      const fleet = new Fleet({ wait });
      reserveAll(fleet);
      const calls = [fleet.call({}, 1), fleet.call({}, 1)];
      await fleet.advance(ms - 200);
      assert(calls.every(({ decision }) => decision === undefined));

      await fleet.advance(200);
      for (const { code, retryAfter, message } of calls.map(denialOf)) {
        assert.deepEqual([code, retryAfter], ['rate_limit_exceeded', 1]);
        assert.match(message, /^Requests in progress have reserved/);
      }
    });
  }

  it('does not wait with wait: 0', () => {
    const fleet = new Fleet({ wait: 0 });
    reserveAll(fleet);
    assert.equal(denialOf(fleet.call({}, 1)).retryAfter, 1);
  });

  it('is logged with the rate `reserved`, unlike a call whose budget is spent', () => {
    const fleet = new Fleet({ wait: 0 });
    const loggedRate = () => fleet.call({}, 1).decision?.keys?.[0]?.explain?.().rate;
    const running = reserveAll(fleet);
    assert.equal(loggedRate(), 'reserved');

    answer(running, 1_000_000);
    assert.match(String(loggedRate()), /^\$50\/1mo/);
  });

  it('does not wait for a rate that is spent, even if that rate soon has room', () => {
    const fleet = new Fleet({ rate: '$1/10s' });
    answer(fleet.call(), 100_000);
    assert.equal(denialOf(fleet.call()).retryAfter, 10);
  });

  it('does not delay a model that costs nothing', () => {
    const prices = [...PRICES, { model: 'free', input: 0, output: 0 }];
    const fleet = new Fleet({ cost: { 'llm-price': { prices } } });
    reserveAll(fleet);
    fleet.call();
    assert(passes(fleet.call({ model: 'free' })));
  });
});

describe('a hold', () => {
  it('lasts as long as its call, and is replaced by the real cost', async () => {
    const fleet = new Fleet();
    const call = fleet.call(LONG);
    const held = await fleet.counter();
    assert(held.spent === 0 && held.reserved >= 12 * DOLLAR);

    await fleet.advance(600_000);
    assert.deepEqual(await fleet.counter(), held);
    answer(call, 1_000);
    await fleet.advance(10_000);
    assert.deepEqual(await fleet.counter(), { spent: 120_000, reserved: 0 });
  });

  it('ends by itself if its instance stops, and a late end charges the cost once', async () => {
    const fleet = new Fleet();
    const late = fleet.call({ max_tokens: 1_000_000 });
    fleet.freeze(0);
    await fleet.advance(30_000);
    assert.deepEqual(await fleet.counter(), { spent: 0, reserved: 0 });

    assert(passes(fleet.call(LONG, 1)));
    const { reserved } = await fleet.counter();
    answer(late, 1_000);
    assert.deepEqual(await fleet.counter(), { spent: 120_000, reserved });
  });

  it('grows with a stream that outgrows it', async () => {
    const fleet = new Fleet({ rate: '8000/1d', cost: 'llm-tokens' });
    const call = fleet.call({ stream: true });
    startStream(call, 4_000);
    await nextIteration();

    const { spent, reserved } = await fleet.counter();
    assert(spent === 0 && reserved >= 4_000, `${reserved} reserved`);
    endStream(call, 4_000);
    assert.deepEqual(await fleet.counter(), { spent: 4_000, reserved: 0 });
  });

  it('takes nothing from the next month, and neither does the cost of its call', async () => {
    const fleet = new Fleet({}, { startAt: '2024-01-31T23:59:59Z' });
    const january = fleet.call({ max_tokens: 1_000_000 });
    await fleet.advance(2_000);

    answer(fleet.call({}, 1), 1_000);
    answer(january, 400_000);
    assert.deepEqual(await fleet.counter(), { spent: 120_000, reserved: 0 });
  });
});

it('a stream that outlasts a short window is charged no more than it has used', async () => {
  const fleet = new Fleet({ rate: '100000/10s', cost: 'llm-tokens' });
  const call = fleet.call({ stream: true });
  const { spent: inFirstWindow } = await fleet.counter();
  await fleet.advance(11_000);

  startStream(call, 3_000);
  endStream(call, 3_000);
  const { spent } = await fleet.counter();
  assert.equal(inFirstWindow + spent, 3_000);
});

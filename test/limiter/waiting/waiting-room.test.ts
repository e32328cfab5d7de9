/** Requests that wait for limits, with the real local strategy on a virtual clock. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { getEventListeners } from 'node:events';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { sleep } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { Telemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { LimitConfig } from '../../../src/config/config.ts';
import { ANONYMOUS } from '../../../src/customers/callers.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { createLimiter } from '../../../src/limiter/limiter.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import type { Strategy } from '../../../src/sharing/strategy.ts';
import { concurrency, facts, field, limit } from '../../support/instances/limiter.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

/** A store that several processes share. With a latency, it decides halfway through a check. */
class Store {
  readonly clock = new VirtualClock();
  readonly strategy: Strategy;
  latencyMs: number;
  checks = 0;

  constructor(latencyMs = 0) {
    const { clock } = this;
    const local = new LocalStrategy({ clock, telemetry: silentTelemetry, maxKeys: 10_000 });
    this.latencyMs = latencyMs;
    this.strategy = {
      sharing: 'local',
      start: () => local.start(),
      close: () => local.close(),
      peek: (check) => local.peek(check),
      reset: (check) => local.reset(check),
      settle: (check, decision, units) => local.settle(check, decision, units),
      reserve: (checks) => {
        this.checks += 1;
        if (this.latencyMs === 0) return local.reserve(checks);

        const halfway = (): Promise<void> => sleep(clock, this.latencyMs / 2);
        return halfway().then(() => {
          const reservation = local.reserve(checks);
          return halfway().then(() => reservation);
        });
      },
    };
  }

  /** Lets time pass, and lets promises resolve after each timer. */
  async run(ms: number): Promise<void> {
    const until = this.clock.monotonic() + ms;
    do await nextIteration();
    while (this.clock.step(until));
  }
}

/** A request, with its decision and the time of the decision once it has one. */
interface Call {
  decision?: RequestDecision;
  status?: number;
  at?: number;
}

function processWith(limits: readonly LimitConfig[], store = new Store()) {
  const { clock } = store;
  const reported: string[] = [];
  const telemetry: Telemetry = {
    ...silentTelemetry,
    decision: (name, _sharing, decision) => void reported.push(`${name} ${decision}`),
  };
  const logger = {
    ...silentLogger,
    error: (fields: object) => assert.fail(JSON.stringify(fields)),
  };
  const limiter = createLimiter({
    clock,
    telemetry,
    // The waiting room logs a failed assertion instead of throwing it.
    logger,
    errors: errorLogOf(logger),
    strategies: new Map([['local', store.strategy]]),
    headers: 'draft',
  });
  let set = limiter.compile(limits).set(limits);

  function send(ip = '192.0.2.1', signal?: AbortSignal): Call {
    const call: Call = {};
    const decided = set.decide(facts({ ip }), { waiting: { signal, current: () => set } });
    void Promise.resolve(decided).then((decision) => {
      call.decision = decision;
      call.status = decision.response?.status ?? 200;
      call.at = clock.monotonic();
    });
    return call;
  }

  return {
    store,
    reported,
    room: limiter.room,
    forKeys: () => limiter.compile(limits).forKeys(limits.map(({ name }) => name)),
    set,
    send,
    sendMany: (count: number, ip?: string) => Array.from({ length: count }, () => send(ip)),
    reload(changed: readonly LimitConfig[]): void {
      const compiled = limiter.compile(changed);
      set = compiled.set(changed);
      compiled.activate();
      limiter.room.reloaded();
    },
  };
}

/** A limit that admits one request in each interval. */
function paced(intervalMs: number, extra: Partial<LimitConfig> = {}): LimitConfig {
  const rates = [{ count: 1, windowMs: intervalMs }];
  return limit({ algorithm: 'token-bucket', rates, waitMs: 10_000, ...extra });
}

const GLOBAL: Partial<LimitConfig> = { name: 'all', key: [[{ kind: 'global' }]] };

const outcomes = (calls: readonly Call[]): string[] =>
  calls.map(({ status, at }) => `${status} at ${at}`);

describe('waiting for a rate', () => {
  it('admits requests in their order, and reports each of them once', async () => {
    const { store, sendMany, reported, room } = processWith([paced(1_000)]);
    const calls = sendMany(3);
    await store.run(5_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '200 at 1000', '200 at 2000']);
    assert.equal(calls[2]?.decision?.waitedMs, 2_000);
    assert.deepEqual(reported, new Array(3).fill('per-client allowed'));
    assert.equal(room.size, 0);
  });

  it('denies a request as soon as its retry time is beyond the wait', async () => {
    const { store, sendMany } = processWith([paced(1_000, { waitMs: 1_500 })]);
    const calls = sendMany(3);
    await store.run(5_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '200 at 1000', '429 at 1000']);
  });

  it('admits a request whose retry time is its deadline', async () => {
    const { store, sendMany } = processWith([paced(1_000, { waitMs: 1_000 })]);
    const calls = sendMany(2);
    await store.run(2_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '200 at 1000']);
  });

  it('does not wait in forward auth, and does not deny before the body', async () => {
    const { set } = processWith([paced(1_000)]);
    await set.decide(facts(), { seesOnlyHeader: true });

    assert.equal((await set.decide(facts(), { seesOnlyHeader: true })).response?.status, 429);
    assert.equal(await set.deniesWithoutBody(facts(), ANONYMOUS), undefined);
  });

  for (const algorithm of ['sliding-window', 'fixed-window', 'token-bucket'] as const) {
    it(`lets six processes use a ${algorithm} with few checks`, async () => {
      const rates = [{ count: 50, windowMs: 1_000 }];
      const shared = limit({ algorithm, rates, waitMs: 30_000 });
      const store = new Store(2);
      const processes = Array.from({ length: 6 }, () => processWith([shared], store));
      const calls = processes.flatMap(({ sendMany }) => sendMany(100));
      await store.run(11_000 / 0.95);

      assert.equal(calls.filter(({ status }) => status === 200).length, 600);
      assert(store.checks <= 6 * 600, `${store.checks} checks`);
    });
  }

  it('is not capped by the round trip', async () => {
    const rates = [{ count: 1_000, windowMs: 1_000 }];
    const fast = limit({ algorithm: 'token-bucket', rates, waitMs: 10_000 });
    const { store, sendMany } = processWith([fast], new Store(20));
    const calls = sendMany(3_000);
    await store.run(2_400);

    assert(calls.every(({ status }) => status === 200));
  });
});

describe('waiting for a cost that depends on the response', () => {
  const rates = [{ count: 2, windowMs: 3_600_000 }];
  const failures = limit({ rates, charge: { status: [{ from: 500, to: 599 }] }, waitMs: 5_000 });

  function respond({ decision }: Call, status: number): void {
    decision?.charges?.meter?.begin(status, []);
    decision?.charges?.meter?.end();
    decision?.charges?.settle();
  }

  for (const latencyMs of [0, 2]) {
    it(`waits only while reservations may return, with ${latencyMs} ms to the store`, async () => {
      const { store, sendMany } = processWith([failures], new Store(latencyMs));
      const calls = sendMany(6);
      const statuses = () => calls.map(({ status }) => status ?? 'waits').join(' ');
      await store.run(100);
      assert.equal(statuses(), '200 200 waits waits waits waits');

      for (const call of calls.slice(0, 2)) respond(call, 200);
      await store.run(100);
      assert.equal(statuses(), '200 200 200 200 waits waits');

      for (const call of calls.slice(2, 4)) respond(call, 500);
      await store.run(100);
      assert.equal(statuses(), '200 200 200 200 429 429');
    });
  }

  for (const [windowMs, status] of [
    [60_000, 200],
    [86_400_000, 429],
  ] as const) {
    it(`gets ${status} if another process holds a window of ${windowMs} ms`, async () => {
      const credits = limit({
        rates: [{ count: 5, windowMs }],
        cost: { request: 0, response: { header: 'x-credits' } },
        waitMs: 10_000,
      });
      const store = new Store();
      const running = processWith([credits], store).send();
      const next = processWith([credits], store).send();
      await store.run(100);

      respond(running, 500);
      await store.run(1_000);
      assert.equal(next.status, status);
    });
  }
});

describe('waiting for a permit', () => {
  const single = concurrency({ max: 1, waitMs: 500 });

  it('admits the next request when a permit is released', async () => {
    const { store, sendMany } = processWith([single]);
    const calls = sendMany(3);
    await store.run(10);
    calls[0]?.decision?.charges?.settle();
    await store.run(1_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '200 at 10', '429 at 500']);
    assert.equal(field(calls[2]?.decision?.headers ?? [], 'Retry-After'), '1');
  });

  it('finds a permit that another process has released', async () => {
    const store = new Store();
    const holder = processWith([single], store).send();
    const call = processWith([single], store).send();
    await store.run(10);
    holder.decision?.charges?.settle();
    await store.run(100);

    assert.deepEqual(outcomes([call]), ['200 at 50']);
  });

  it('gives back a permit that arrives after its client has left', async () => {
    const { store, send, reported } = processWith([single], new Store(10));
    const client = new AbortController();
    const left = send(undefined, client.signal);
    client.abort();
    await store.run(20);
    const next = send();
    await store.run(20);

    assert.equal(left.decision?.charges, undefined);
    assert.deepEqual(outcomes([next]), ['200 at 30']);
    assert.deepEqual(reported, ['in-flight allowed']);
  });

  it('ends the wait on time while the check of the head hangs', async () => {
    const { store, sendMany } = processWith([single]);
    const calls = sendMany(3);
    store.latencyMs = 2_000;
    await store.run(3_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '429 at 2050', '429 at 500']);
  });
});

describe('waiting for several limits', () => {
  it('does not let a head that its own limit holds up block other clients', async () => {
    const { store, send, sendMany } = processWith([paced(100, GLOBAL), paced(2_000)]);
    const first = send('192.0.2.9');
    const heavy = sendMany(3);
    const light = send('192.0.2.2');
    await store.run(5_000);

    assert.deepEqual(outcomes([first, light]), ['200 at 0', '200 at 200']);
    assert.deepEqual(outcomes(heavy), ['200 at 100', '200 at 2100', '200 at 4100']);
  });

  it('keeps out a request that a limit without wait denies', async () => {
    const { store, send } = processWith([paced(1_000, GLOBAL), paced(60_000, { waitMs: 0 })]);
    const calls = [send(), send('192.0.2.2'), send()];
    await store.run(2_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '200 at 1000', '429 at 0']);
  });

  it('does not ask for each request when a rate and permits deny alternately', async () => {
    const permits = concurrency({ max: 1, waitMs: 10_000 });
    const { store, sendMany } = processWith([paced(100, GLOBAL), permits]);
    const calls = sendMany(40);
    for (const call of calls) {
      while (call.at === undefined) await store.run(10);
      await store.run(calls.indexOf(call) % 2 === 0 ? 150 : 10);
      call.decision?.charges?.settle();
    }

    assert(calls.every(({ status }) => status === 200));
    assert(store.checks <= 8 * calls.length, `${store.checks} checks`);
  });
});

describe('the waiting room', () => {
  it('gives the place of a client that has left to the next request', async () => {
    const { store, send } = processWith([paced(1_000)]);
    const [leaving, staying] = [new AbortController(), new AbortController()];
    const calls = [send(), send(undefined, leaving.signal), send(undefined, staying.signal)];
    leaving.abort();
    await store.run(2_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '429 at 0', '200 at 1000']);
    assert.deepEqual(getEventListeners(staying.signal, 'abort'), []);
  });

  it('holds back a paused key, or denies it if it may not wait for so long', async () => {
    const { store, send, room, set } = processWith([paced(10)]);
    await set.decide(facts(), { seesOnlyHeader: true });
    const key = (await set.decide(facts(), { seesOnlyHeader: true })).keys?.[0];
    assert(key !== undefined);
    room.pause('per-client', key.hashed, 3_000);

    const { headers } = await set.decide(facts(), { seesOnlyHeader: true });
    assert.equal(field(headers, 'Retry-After'), '3');

    const calls = [send(), send('192.0.2.2')];
    await store.run(4_000);
    room.pause('per-client', key.hashed, 11_000);
    calls.push(send());
    await store.run(0);
    assert.deepEqual(outcomes(calls), ['200 at 3000', '200 at 0', '429 at 4000']);
  });

  it('applies the numbers of a reload to requests that wait', async () => {
    const { store, sendMany, reload } = processWith([concurrency({ max: 1, waitMs: 5_000 })]);
    const calls = sendMany(4);
    await store.run(10);
    reload([concurrency({ max: 2, waitMs: 1_000 })]);
    await store.run(10);
    reload([]);
    await store.run(10);

    assert.deepEqual(outcomes(calls), ['200 at 0', '200 at 10', '200 at 20', '200 at 20']);
  });

  it('denies the requests that wait when it closes, and lets no more wait', async () => {
    const { store, send, sendMany, room } = processWith([paced(1_000)]);
    const calls = sendMany(3);
    room.close();
    calls.push(send());
    await store.run(2_000);

    assert.deepEqual(outcomes(calls), ['200 at 0', '429 at 0', '429 at 0', '429 at 0']);
  });

  it('lets at most 2,500 requests wait for a limit, and takes from the longest queue', async () => {
    const { store, sendMany, room } = processWith([paced(1_000)]);
    const heavy = sendMany(2_501);
    const light = sendMany(2, '192.0.2.2');
    await store.run(0);

    assert.equal(room.size, 2_500);
    assert.equal(heavy.at(-1)?.status, 429);
    assert.equal(light.at(-1)?.status, undefined);
  });

  it('counts the calls of an application apart, which requests cannot displace', async () => {
    const config = paced(1_000);
    const { store, sendMany, forKeys, room } = processWith([config]);
    const [limits, keys] = [forKeys(), new Map([[config.name, 'job']])];
    for (let i = 0; i <= 2_600; i++) void limits.decide(keys, { units: 1, isEstimate: false }, {});
    const requests = sendMany(2_502);
    await store.run(0);

    assert.equal(room.size, 2_600 + 2_500);
    assert.equal(requests.filter(({ status }) => status === 429).length, 1);
  });

  it('polls at most 200 times per second, but admits more', async () => {
    const addresses = Array.from({ length: 500 }, (_, i) => `10.0.${i >> 8}.${i & 255}`);
    const blocked = processWith([concurrency({ max: 1, waitMs: 10_000 })]);
    for (const ip of addresses) blocked.sendMany(2, ip);
    blocked.store.checks = 0;
    await blocked.store.run(1_000);
    assert(blocked.store.checks <= 200, `${blocked.store.checks} checks`);

    const flowing = processWith([paced(1_000)]);
    const calls = addresses.flatMap((ip) => flowing.sendMany(2, ip));
    await flowing.store.run(1_000);
    assert(calls.every(({ status }) => status === 200));
  });

  it('lets a queue poll while another limit has many queues', async () => {
    const flooded = concurrency({ name: 'flooded', max: 1, waitMs: 10_000 });
    const { store, forKeys } = processWith([flooded, paced(100, { name: 'provider' })]);
    const limits = forKeys();
    const call = async (name: string, key: string) =>
      limits.decide(new Map([[name, key]]), { units: 1, isEstimate: false }, {});
    for (let i = 0; i < 1_000; i++) void call('flooded', `key-${i % 500}`);

    let allowed = 0;
    for (let i = 0; i < 10; i++) {
      void call('provider', 'a').then(({ isAllowed }) => {
        if (isAllowed) allowed += 1;
      });
    }
    await store.run(1_200);
    assert.equal(allowed, 10);
  });
});

describe('the end of a calendar period', () => {
  const DAY_MS = 86_400_000;
  const KEYS = new Map([['per-client', 'a']]);
  const ONE = { units: 1, isEstimate: false };
  const daily = limit({
    rates: [{ count: 1, windowMs: DAY_MS, calendar: 'd' }],
    calendar: { timeZone: 'UTC', firstDay: 1 },
  });

  const runUntilBeforeMidnight = (store: Store, ms: number): Promise<void> =>
    store.run(DAY_MS - (store.clock.now() % DAY_MS) - ms);

  it('admits a call of an application that has waited for it', async () => {
    const { store, forKeys } = processWith([daily]);
    const limits = forKeys();
    await runUntilBeforeMidnight(store, 500);
    await limits.decide(KEYS, ONE);

    let isAllowed = false;
    void Promise.resolve(limits.decide(KEYS, ONE, { waitMs: 2_000 })).then((evaluation) => {
      isAllowed = evaluation.isAllowed;
    });
    await store.run(499);
    // A queue that spins would never let the virtual time pass.
    for (let step = 0; step < 10; step++) store.clock.step(store.clock.monotonic() + 1);
    await nextIteration();
    assert.ok(isAllowed);
  });

  it('does not repeat the check of a request that may not wait', async () => {
    const store = new Store(10);
    const { send, room } = processWith([daily], store);
    await runUntilBeforeMidnight(store, 100);
    send();
    await store.run(92);
    room.pause('per-client', 'another-key', 1_000);

    const call = send();
    await store.run(100);
    assert.deepEqual([call.status, store.checks], [429, 2]);
  });

  it('does not repeat the check of a call with a wait of 0', async () => {
    const store = new Store(10);
    const limits = processWith([daily], store).forKeys();
    await runUntilBeforeMidnight(store, 100);
    void limits.decide(KEYS, ONE);
    await store.run(92);

    void limits.decide(KEYS, ONE, { waitMs: 0 });
    await store.run(100);
    assert.equal(store.checks, 2);
  });
});

describe('a large request under fair', () => {
  const RUN_MS = 20_000;
  const KEYS = new Map([['all', 'all']]);
  const budget = paced(0, {
    ...GLOBAL,
    rates: [{ count: 100, windowMs: 10_000 }],
    waitMs: 5_000,
    fair: [[{ kind: 'ip' }]],
  });

  /** Returns a store, and a function that lets a client send calls at regular intervals. */
  function tenants() {
    const store = new Store(2);
    const limits = processWith([budget], store).forKeys();

    /** Resolves with the milliseconds until the call is allowed, or with Infinity. */
    async function call(client: string, units: number, patienceMs: number): Promise<number> {
      const { clock } = store;
      const sentAt = clock.monotonic();
      const caller = new AbortController();
      clock.after(patienceMs, () => caller.abort());

      const options = { client, signal: caller.signal };
      const { isAllowed } = await limits.decide(KEYS, { units, isEstimate: false }, options);
      return isAllowed ? clock.monotonic() - sentAt : Number.POSITIVE_INFINITY;
    }

    function every(gapMs: number, client: string, units: number, patienceMs = 6_000): number[] {
      const waits: number[] = [];
      const send = async (): Promise<void> => {
        waits.push(await call(client, units, patienceMs));
      };
      for (let at = gapMs; at < RUN_MS; at += gapMs) store.clock.after(at, () => void send());
      return waits;
    }
    return { store, every };
  }

  for (const [gapMs, patienceMs] of [
    [2_000, 6_000],
    [200, 6_000],
    [200, 1_900],
  ] as const) {
    it(`stops nobody if it comes every ${gapMs} ms and stays for ${patienceMs} ms`, async () => {
      const { store, every } = tenants();
      const light = ['a', 'b', 'c'].map((client) => every(700, client, 1));
      every(gapMs, 'greedy', 100, patienceMs);
      await store.run(RUN_MS + 6_000);

      // A large request that does fit empties the bucket, which earns three tokens in 300 ms.
      const waits = light.flat();
      assert.ok(Math.max(...waits) < 400, waits.join());
    });
  }

  it('is admitted while small requests use up the limit', async () => {
    const { store, every } = tenants();
    for (const client of ['a', 'b', 'c']) every(100, client, 1);
    const large = every(RUN_MS / 2, 'honest', 20);
    await store.run(RUN_MS + 6_000);

    assert.deepEqual(large.map(Number.isFinite), [true]);
  });
});

describe('a 429 under follow', () => {
  const followed = limit({ rates: [{ count: 100, windowMs: 1_000 }], waitMs: 9_000, follow: true });

  function followingProcess() {
    const { store, send, sendMany } = processWith([followed]);
    return {
      /** Sends calls together, and answers all of them with a 429 when they have been admitted. */
      async throttle(count: number, body = Buffer.alloc(0), fields: string[] = []): Promise<void> {
        const calls = sendMany(count);
        do await store.run(1);
        while (calls.some(({ decision }) => decision === undefined));

        for (const { decision } of calls) {
          const reader =
            decision?.kind === 'pass' ? decision.upstreamThrottled?.(fields) : undefined;
          reader?.write(body);
          reader?.end();
        }
      },
      /** Resolves with the milliseconds between two calls that arrive together. */
      async gapMs(): Promise<number> {
        const [first, second] = [send(), send()];
        await store.run(3_000);
        return Number(second.at) - Number(first.at);
      },
    };
  }

  it('widens the gaps once for all calls that were on their way', async () => {
    const { throttle, gapMs } = followingProcess();
    await throttle(20);
    const ms = await gapMs();
    assert.ok(ms > 10 && ms <= 15, `${ms} ms`);
  });

  it('slows down within a bound, and returns gradually within five minutes', async () => {
    const { throttle, gapMs } = followingProcess();
    for (let i = 0; i < 20; i++) await throttle(1);

    const gaps: number[] = [];
    for (let i = 0; i < 100; i++) gaps.push(await gapMs());
    assert.equal(gaps[0], 640);
    assert.equal(gaps.at(-1), 0);
    assert.ok(Number(gaps.findLast((ms) => ms > 0)) <= 12, gaps.join());
  });

  it('slows nothing if a lower rate would not help', async () => {
    for (const reason of ['insufficient_quota', 'Your credit balance is', 'Request too large']) {
      const { throttle, gapMs } = followingProcess();
      await throttle(1, Buffer.from(reason));
      assert.equal(await gapMs(), 0, reason);
    }
  });

  it('reads the reason in a compressed body', async () => {
    const { throttle, gapMs } = followingProcess();
    await throttle(1, gzipSync('insufficient_quota'), ['Content-Encoding', 'gzip']);
    for (let i = 0; i < 20; i++) assert.equal(await gapMs(), 0);
  });

  it('slows down if the provider calls its rate a quota', async () => {
    const { throttle, gapMs } = followingProcess();
    await throttle(1, Buffer.from('Quota exceeded for requests per minute'));
    assert.ok((await gapMs()) > 10);
  });

  it('paces a metered limit by what calls cost, not by their reservations', async () => {
    const rates = [{ count: 10_000, windowMs: 1_000 }];
    const cost = { request: 0, response: { header: 'x-cost' } };
    const { store, send, sendMany } = processWith([{ ...followed, rates, cost }]);
    const finish = ({ decision }: Call, units: number): void => {
      decision?.charges?.meter?.begin(200, ['x-cost', String(units)]);
      decision?.charges?.settle();
    };

    // This call teaches the limit a high guess.
    const large = send();
    await store.run(1);
    finish(large, 2_000);
    await store.run(4_998);

    const [small, throttled] = [send(), send()];
    await store.run(1);
    assert.equal(throttled.decision?.kind, 'pass');
    throttled.decision.upstreamThrottled?.(['retry-after-ms', '100']);
    const calls = sendMany(3);
    finish(small, 100);

    await store.run(1_000);
    assert.deepEqual(outcomes(calls), ['200 at 5100', '200 at 5110', '200 at 5120']);
  });
});

describe('a pause', () => {
  /** Returns a process with a limit of 50 per second, whose client is paused for a second. */
  async function pausedProcess(extra: Partial<LimitConfig> = {}, latencyMs = 0) {
    const rates = [{ count: 50, windowMs: 1_000 }];
    const started = processWith([limit({ rates, waitMs: 5_000, ...extra })]);
    // Only a denial names its key.
    const { set } = processWith([paced(10)]);
    await set.decide(facts(), { seesOnlyHeader: true });
    const key = (await set.decide(facts(), { seesOnlyHeader: true })).keys?.[0];
    assert(key !== undefined);
    started.room.pause('per-client', key.hashed, 1_000);
    started.store.latencyMs = latencyMs;
    return started;
  }

  it('is followed by evenly paced requests of its key, for a minute', async () => {
    const { store, sendMany } = await pausedProcess({}, 2);
    const calls = [...sendMany(3), ...sendMany(2, '192.0.2.2')];
    await store.run(61_000);
    assert.deepEqual(
      calls.map(({ at }) => at),
      [1_002, 1_022, 1_042, 2, 2],
    );

    const later = sendMany(2);
    await store.run(100);
    assert.deepEqual(outcomes(later), ['200 at 61002', '200 at 61002']);
  });

  it('denies a request that pacing would admit after its deadline', async () => {
    const { store, sendMany } = await pausedProcess({ waitMs: 1_030 });
    const calls = sendMany(3);
    await store.run(2_000);
    assert.deepEqual(outcomes(calls), ['200 at 1000', '200 at 1020', '429 at 1020']);
  });

  it('spaces requests by at most a second', async () => {
    const { store, sendMany } = await pausedProcess({ rates: [{ count: 9, windowMs: 900_000 }] });
    const calls = sendMany(2);
    await store.run(3_000);
    assert.deepEqual(outcomes(calls), ['200 at 1000', '200 at 2000']);
  });

  it('does not pace a limit without wait', async () => {
    const { store, sendMany } = await pausedProcess({ waitMs: 0 });
    await store.run(1_000);
    const calls = sendMany(2);
    await store.run(100);
    assert.deepEqual(outcomes(calls), ['200 at 1000', '200 at 1000']);
  });

  it('keeps the requests of other keys out of the waiting room', async () => {
    const { store, send, room } = processWith([limit()], new Store(10));
    room.pause('per-client', 'another-key', 1_000);

    const call = send();
    assert.equal(room.size, 0);
    await store.run(10);
    assert.equal(call.status, 200);
  });
});

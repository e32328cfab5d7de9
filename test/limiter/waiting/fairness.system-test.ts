/** Overloads an upstream behind limiters that share their counters, in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { sleep } from '../../../src/base/clock.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { Priority } from '../../../src/base/vocabulary/limit-options.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { LimitConfig } from '../../../src/config/config.ts';
import type { CompiledLimits } from '../../../src/limiter/limiter.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import type { Strategy } from '../../../src/sharing/strategy.ts';
import type { FactParts } from '../../support/instances/limiter.ts';
import { bench, concurrency, facts, IP, limit, OVERRIDE } from '../../support/instances/limiter.ts';

const WORKERS = 4;
const WORK_MS = 100;
const CLIENT_TIMEOUT_MS = 3_000;
const ATTACK_FROM_MS = 2_000;
const COUNTED_FROM_MS = 4_000;
const END_MS = 16_000;
const LIGHT_CLIENTS = 10;

const SHARED: Partial<LimitConfig> = {
  key: [[{ kind: 'global' }]],
  sharing: 'redis',
  waitMs: 10_000,
  fair: [[IP]],
};
const PERMITS = concurrency({ ...SHARED, max: 2 * WORKERS });
const RATE = limit({
  ...SHARED,
  algorithm: 'token-bucket',
  rates: [{ count: 40, windowMs: 1_000 }],
  burst: 4,
});

interface Call extends FactParts {
  readonly priority?: Priority;
  readonly instance?: number;
}

/** Returns a store that is a millisecond away in each direction. */
function remoteStore(clock: VirtualClock): Strategy {
  const store = new LocalStrategy({ clock, telemetry: silentTelemetry, maxKeys: 100 });
  return {
    sharing: 'redis',
    start: () => store.start(),
    close: () => store.close(),
    peek: (check) => store.peek(check),
    reset: (check) => store.reset(check),
    settle: (...args) => void clock.after(1, () => store.settle(...args)),
    async reserve(checks) {
      await sleep(clock, 1);
      const reservation = store.reserve(checks);
      await sleep(clock, 1);
      return reservation;
    },
  };
}

/** Limiters in front of an upstream whose workers finish a request even if its client has left. */
class Fleet {
  readonly clock = new VirtualClock();
  readonly random = seededRandom(1);
  readonly #config: LimitConfig;
  readonly #instances: CompiledLimits[];
  readonly #workersFreeAt = Array.from({ length: WORKERS }, () => 0);
  #usefulMs = 0;

  constructor(config: LimitConfig, size: number) {
    const { clock } = this;
    const strategies = new Map([['redis', remoteStore(clock)] as const]);
    this.#config = config;
    this.#instances = Array.from({ length: size }, () => {
      return bench([config], { clock, strategies }).compiled;
    });
  }

  /** The part of the workers' time that went to responses that a client has received. */
  get goodput(): number {
    return this.#usefulMs / (WORKERS * (END_MS - COUNTED_FROM_MS));
  }

  /** Resolves with whether the client has got a response from the upstream in time. */
  async send({ priority, instance, ...parts }: Call): Promise<boolean> {
    const { clock } = this;
    const deadline = clock.monotonic() + CLIENT_TIMEOUT_MS;
    const client = new AbortController();
    clock.after(CLIENT_TIMEOUT_MS, () => client.abort('timeout'));

    const compiled = this.#instances[instance ?? this.random.below(this.#instances.length)];
    assert.ok(compiled);
    const set = compiled.set([this.#config], [], false, priority);
    const decision = await set.decide(facts(parts), {
      waiting: {
        signal: client.signal,
      },
    });
    if (decision.response !== undefined) return false;

    const doneAt = this.#work();
    await sleep(clock, Math.min(doneAt, deadline) - clock.monotonic());
    decision.charges?.settle();
    if (doneAt > deadline) return false;

    if (doneAt > COUNTED_FROM_MS && doneAt <= END_MS) this.#usefulMs += WORK_MS;
    return true;
  }

  #work(): number {
    const freeAt = Math.min(...this.#workersFreeAt);
    const doneAt = Math.max(freeAt, this.clock.monotonic()) + WORK_MS;
    this.#workersFreeAt[this.#workersFreeAt.indexOf(freeAt)] = doneAt;
    return doneAt;
  }

  /** Sends requests at random times. The result fills with the outcomes of those that count. */
  stream(perSecond: number, fromMs: number, call: () => Call): boolean[] {
    const outcomes: boolean[] = [];
    const gapMs = (): number => (-1_000 / perSecond) * Math.log(1 - this.random.next());
    for (let at = fromMs; at < END_MS; at += gapMs()) {
      const isCounted = at >= COUNTED_FROM_MS;
      const sendAndCount = async (): Promise<void> => {
        const isServed = await this.send(call());
        if (isCounted) outcomes.push(isServed);
      };
      this.clock.after(at, () => void sendAndCount());
    }
    return outcomes;
  }

  /** Lets each light client visit each instance before the attack. */
  introduceLightClients(): void {
    const visits = this.#instances.length * LIGHT_CLIENTS;
    for (let i = 0; i < visits; i++) {
      const call = { ip: `10.0.0.${i % LIGHT_CLIENTS}`, instance: Math.floor(i / LIGHT_CLIENTS) };
      this.clock.after((i * ATTACK_FROM_MS) / (visits + 1), () => void this.send(call));
    }
  }

  light(): Call {
    return { ip: `10.0.0.${this.random.below(LIGHT_CLIENTS)}` };
  }

  oneOf(addresses: number): Call {
    const n = this.random.below(addresses);
    return { ip: `10.1.${n >> 8}.${n & 255}` };
  }

  async run(untilMs = END_MS + 2 * CLIENT_TIMEOUT_MS): Promise<void> {
    do await nextIteration();
    while (this.clock.step(untilMs));
  }
}

function assertServed(outcomes: readonly boolean[], share: number): void {
  const served = outcomes.filter(Boolean).length;
  assert.ok(served > 0 && served >= share * outcomes.length, `${served} of ${outcomes.length}`);
}

describe('fair', () => {
  const attacks: Record<string, (fleet: Fleet) => Call> = {
    'one heavy client': (fleet) => fleet.oneOf(1),
    'a flood from 2,000 new addresses': (fleet) => fleet.oneOf(2_000),
    'a flood at one instance': (fleet) => ({ ...fleet.oneOf(2_000), instance: 0 }),
  };

  for (const config of [PERMITS, RATE]) {
    for (const size of [1, 5]) {
      for (const [name, attack] of Object.entries(attacks)) {
        it(`withstands ${name}: ${config.algorithm}, fleet of ${size}`, async () => {
          const fleet = new Fleet(config, size);
          fleet.introduceLightClients();
          const light = fleet.stream(16, ATTACK_FROM_MS, () => fleet.light());
          fleet.stream(100, ATTACK_FROM_MS, () => attack(fleet));
          await fleet.run();

          assertServed(light, 0.99);
          assert.ok(fleet.goodput >= 0.9, `goodput ${fleet.goodput}`);
        });
      }
    }
  }

  it('is what protects light clients', async () => {
    const fleet = new Fleet({ ...PERMITS, fair: undefined }, 1);
    const light = fleet.stream(16, ATTACK_FROM_MS, () => fleet.light());
    fleet.stream(100, ATTACK_FROM_MS, () => fleet.oneOf(1));
    await fleet.run();

    assert.ok(light.filter(Boolean).length < light.length / 2);
  });

  it('denies a request of the longest queue if 2,500 wait, and not the newcomer', async () => {
    const { set, limiter } = bench([concurrency({ ...SHARED, sharing: 'local', max: 1 })]);
    const { signal } = new AbortController();
    const denied: string[] = [];
    const send = async (ip: string): Promise<void> => {
      const { response } = await set.decide(facts({ ip }), { waiting: { signal } });
      if (response !== undefined) denied.push(ip);
    };

    for (let i = 0; i <= 2_500; i++) void send('10.0.0.1');
    void send('10.0.0.2');
    await nextIteration();

    assert.deepEqual(denied, ['10.0.0.1']);
    assert.equal(limiter.room.size, 2_500);
  });

  it('gives a lone client half of the permits, also in its first burst', async () => {
    const fleet = new Fleet(PERMITS, 1);
    const { set } = bench([PERMITS], {
      clock: fleet.clock,
      strategies: new Map([['redis', remoteStore(fleet.clock)]]),
    });
    const { signal } = new AbortController();

    let admitted = 0;
    for (let i = 0; i < 8; i++) {
      void Promise.resolve(set.decide(facts(), { waiting: { signal } })).then(() => {
        admitted += 1;
      });
    }
    await fleet.run(1_000);

    assert.equal(admitted, 4);
  });
});

describe('priority', () => {
  const plans = new Map([['pro', { ...OVERRIDE, name: 'pro', priority: 'high' as const }]]);
  const config: LimitConfig = {
    ...PERMITS,
    plan: [{ kind: 'header', name: 'x-plan' }],
    plans,
    highestPriority: 'high',
  };
  const pro = { headers: { 'x-plan': 'pro' } };

  it('comes from a plan that is unlimited in another limit of the route', async () => {
    const unlimited = new Map([
      ['pro', { ...OVERRIDE, name: 'pro', unlimited: true, priority: 'high' as const }],
    ]);
    const quota = limit({ plan: config.plan, plans: unlimited });
    const app = concurrency({ ...SHARED, sharing: 'local', max: 1, highestPriority: 'high' });
    const { set, clock } = bench([quota, app]);
    const { signal } = new AbortController();
    const admitted: string[] = [];
    const send = async (name: string, parts: FactParts): Promise<void> => {
      await set.decide(facts(parts), { waiting: { signal } });
      admitted.push(name);
    };

    const first = await set.decide(facts(), { waiting: { signal } });
    void send('free', {});
    void send('pro', pro);
    await nextIteration();
    first.charges?.settle();
    clock.advance(100);
    await nextIteration();

    assert.deepEqual(admitted, ['pro']);
  });

  for (const fair of [config.fair, undefined]) {
    const cases: Record<string, readonly [favored: Call, others: Call]> = {
      'a route': [{ priority: 'high' }, {}],
      'a plan': [pro, {}],
      'a route, although the others have a plan': [{}, { ...pro, priority: 'low' }],
    };

    for (const [name, [favored, others]] of Object.entries(cases)) {
      it(`of ${name} wins in a flood, ${fair ? 'with' : 'without'} fair`, async () => {
        const fleet = new Fleet({ ...config, fair }, 3);
        const served = fleet.stream(10, ATTACK_FROM_MS, () => ({ ...fleet.light(), ...favored }));
        fleet.stream(100, 0, () => ({ ...fleet.oneOf(2_000), ...others }));
        await fleet.run();

        assertServed(served, 0.99);
      });
    }
  }
});

/** Simulated traffic on the virtual clock: what is a slow upstream, and what is not. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { UpstreamWait } from '../../../../src/base/vocabulary/telemetry.ts';
import { SlowUpstreams } from '../../../../src/extensions/dashboard/slow-upstreams/slow-upstreams.ts';
import { UpstreamWaits } from '../../../../src/telemetry/metrics/upstream-waits.ts';
import { randomRuns } from '../../../support/inputs/random-runs.ts';

const HOUR = 3_600;
/** How long each healthy mix runs: 15 minutes, and an hour at night. */
const MIX_SECONDS = Math.max(randomRuns(HOUR), HOUR / 4);

/** An instance whose workers forward requests to the upstream `app`. */
class Instance {
  readonly clock = new VirtualClock();
  readonly random;
  readonly #workers;
  readonly #slowUpstreams;
  /** The number of seconds in which the upstream was reported as slow. */
  slowSeconds = 0;

  constructor({ workers = 1, seed = 1 } = {}) {
    this.random = seededRandom(seed);
    this.#workers = Array.from({ length: workers }, () => ({
      waits: new UpstreamWaits(),
      open: new Set<UpstreamWait>(),
    }));
    this.#slowUpstreams = new SlowUpstreams(this.clock, {
      takeEndedWaits: () => this.#workers.flatMap(({ waits }) => waits.takeEnded()),
      openWaits: () =>
        this.#workers.flatMap(({ waits, open }) => waits.open(open, this.clock.monotonic())),
    });
    this.clock.every(1_000, () => {
      if (this.slow !== undefined) this.slowSeconds++;
    });
  }

  get slow() {
    return this.#slowUpstreams.get('app');
  }

  get silentRoutes() {
    return this.#slowUpstreams.silentRoutes('app');
  }

  /** Sends requests at once, each of which waits for `ms`. */
  send(count: number, ms: number, { route = 'api', isAnswered = true } = {}): void {
    for (let i = 0; i < count; i++) {
      const worker = this.#workers[this.random.below(this.#workers.length)];
      assert.ok(worker);
      const wait = { upstream: 'app', route, askedAt: this.clock.monotonic() };
      worker.open.add(wait);
      this.clock.after(ms, () => {
        worker.open.delete(wait);
        worker.waits.ended(wait, this.clock.monotonic(), isAnswered);
      });
    }
  }

  /** Sends requests at random times, as independent clients do. */
  run(seconds: number, perSecond: number, waitMs: () => number, options = {}): void {
    const end = this.clock.monotonic() + seconds * 1_000;
    while (this.clock.monotonic() < end) {
      this.send(1, waitMs(), options);
      this.clock.advance((-1_000 * Math.log(1 - this.random.next())) / perSecond);
    }
  }

  /** Sends requests one after another. */
  sendSequentially(count: number, ms: number): void {
    for (let i = 0; i < count; i++) {
      this.send(1, ms);
      this.clock.advance(ms);
    }
  }
}

/** Healthy response times in milliseconds, from a uniform random number. */
const MIXES: Readonly<Record<string, (uniform: number) => number>> = {
  'all magnitudes from 5 ms to 30 s': (uniform) => 5 * 6_000 ** uniform,
  'an even spread from 5 ms to 30 s': (uniform) => 5 + 29_995 * uniform,
  '5% reports': (uniform) => (uniform < 0.05 ? 30_000 : 5),
  '45% long polls': (uniform) => (uniform < 0.45 ? 30_000 : 5),
  '80% long polls': (uniform) => (uniform < 0.8 ? 30_000 : 5),
  'a language model': (uniform) => 8_000 + 22_000 * uniform,
};

describe('an upstream is not slow', () => {
  for (const [name, mix] of Object.entries(MIXES)) {
    it(`with ${name}`, () => {
      for (const [perSecond, workers] of [
        [0.2, 1],
        [2, 8],
        [6, 1],
      ] as const) {
        const instance = new Instance({ workers });
        instance.run(MIX_SECONDS, perSecond, () => mix(instance.random.next()));
        instance.clock.advance(120_000);
        assert.equal(instance.slowSeconds, 0, `${perSecond} requests per second`);
      }
    });
  }

  it('if bursts of mixed requests are followed by silence', () => {
    const instance = new Instance();
    for (let burst = 0; burst < 30; burst++) {
      instance.run(0.5, 400, () => (instance.random.next() < 0.6 ? 30_000 : 5));
      instance.clock.advance(burst * 3_100);
    }
    assert.equal(instance.slowSeconds, 0);
  });

  it('because of three requests at night', () => {
    const instance = new Instance();
    instance.run(600, 20, () => 50);
    instance.clock.advance(HOUR * 1_000);
    instance.send(3, 30_000);
    instance.clock.advance(120_000);
    assert.equal(instance.slowSeconds, 0);
  });

  it('if traffic moves to a route that is always slow', () => {
    const instance = new Instance();
    instance.run(60, 20, () => 50);
    instance.run(120, 20, () => 20_000, { route: 'reports' });
    assert.equal(instance.slowSeconds, 0);
  });

  it('because of a short pause, or a delay that nobody notices', () => {
    const instance = new Instance();
    instance.run(60, 20, () => 5);
    instance.sendSequentially(1, 5);
    instance.send(100, 2_000);
    instance.clock.advance(2_000);
    instance.run(120, 20, () => 100);
    assert.equal(instance.slowSeconds, 0);
  });

  it('when it recovers from quick failures', () => {
    const instance = new Instance();
    instance.run(120, 20, () => 1, { isAnswered: false });
    instance.run(120, 20, () => 2_000);
    assert.equal(instance.slowSeconds, 0);
  });
});

describe('an upstream is slow', () => {
  for (const workers of [1, 4]) {
    it(`before any answer, seconds after the start of ${workers} workers`, () => {
      const instance = new Instance({ workers });
      instance.sendSequentially(20, 4);
      instance.send(8, 60_000);
      instance.clock.advance(7_000);
      assert.deepEqual(instance.slow?.routes, ['api']);
      assert.equal(instance.slow.unanswered, 8);

      instance.clock.advance(50_000);
      assert.ok(instance.slow.seconds > 30);
    });
  }

  it('while its median is 7.7 s instead of 50 ms, and not afterwards', () => {
    const instance = new Instance();
    instance.run(600, 20, () => 45);
    instance.run(10, 20, () => 7_700);
    const since = instance.slow?.since;
    instance.run(1_800, 20, () => 7_700);
    assert.ok(instance.slow && since);
    assert.equal(instance.slow.since, since, 'it is still the same problem');
    assert.ok(instance.slow.seconds > 7 && instance.slow.seconds < 10);
    assert.ok(instance.slow.usualSeconds > 0.03 && instance.slow.usualSeconds < 0.05);

    instance.run(30, 20, () => 45);
    assert.equal(instance.slow, undefined);
    instance.run(10, 20, () => 7_700);
    assert.ok(instance.slow, 'the first problem has not become the usual');
  });

  it('if a few requests are still answered quickly', () => {
    const instance = new Instance();
    instance.run(5, 10, () => 50);
    instance.run(25, 10, () => (instance.random.next() < 0.7 ? 5_000 : 50));
    assert.ok(instance.slow);
  });

  it('for a single client that sends one request after another', () => {
    const instance = new Instance();
    instance.sendSequentially(40, 50);
    instance.sendSequentially(6, 7_700);
    assert.ok(instance.slow);
  });

  it('if its clients give up', () => {
    const instance = new Instance();
    instance.run(60, 20, () => 50);
    instance.run(10, 20, () => 1_000, { isAnswered: false });
    assert.ok(instance.slow);
  });

  it('if a language model takes much longer than usual', () => {
    const instance = new Instance();
    instance.run(600, 2, () => 2_000 + 8_000 * instance.random.next());
    instance.run(60, 2, () => 120_000);
    assert.ok(instance.slow);
  });

  it('for an hour, after which the new speed is the usual one', () => {
    const instance = new Instance();
    instance.run(60, 2, () => 50);
    instance.run(HOUR + 600, 2, () => 5_000);
    assert.equal(instance.slowSeconds, HOUR);
  });

  it('on any of a thousand routes', () => {
    const instance = new Instance();
    for (let i = 0; i < 1_000; i++) instance.send(1, 5, { route: `route-${i}` });
    instance.clock.advance(2_000);
    instance.send(8, 60_000, { route: 'route-999' });
    instance.clock.advance(7_000);
    assert.ok(instance.slow);
  });
});

describe('a route without usual waits', () => {
  const GIVES_UP = { route: 'checkout', isAnswered: false };

  for (const workers of [1, 4]) {
    it(`is silent after a minute without an answer on ${workers} workers, until it answers`, () => {
      const instance = new Instance({ workers });
      instance.clock.every(100, () => instance.send(1, 5));
      // The minute begins with the first request of the route.
      instance.clock.advance(300_000);
      instance.run(50, 2, () => 2_000, GIVES_UP);
      assert.deepEqual(instance.silentRoutes, []);

      instance.run(15, 2, () => 2_000, GIVES_UP);
      assert.deepEqual(instance.silentRoutes, ['checkout']);
      assert.equal(instance.slowSeconds, 0, 'a guess must not fire the alert about slowness');

      instance.send(1, 5, { route: 'checkout' });
      instance.clock.advance(1_100);
      assert.deepEqual(instance.silentRoutes, []);
    });
  }

  it('is no longer silent when its requests have stopped', () => {
    const instance = new Instance();
    instance.run(90, 2, () => 2_000, GIVES_UP);
    instance.clock.advance(25_000);
    assert.deepEqual(instance.silentRoutes, []);
  });

  it('is not silent if few clients give up, or if they leave immediately', () => {
    const instance = new Instance();
    instance.clock.every(10_000, () => instance.send(1, 5_000, GIVES_UP));
    instance.run(120, 2, () => 500, GIVES_UP);
    assert.deepEqual(instance.silentRoutes, []);
  });

  it('is never silent if it answers the long polls that stay', () => {
    const instance = new Instance();
    instance.clock.every(500, () => instance.send(1, 3_000, GIVES_UP));
    instance.clock.every(30_000, () => instance.send(1, 25_000, { route: 'checkout' }));
    for (let second = 0; second < 600; second++) {
      instance.clock.advance(1_000);
      assert.deepEqual(instance.silentRoutes, [], `after ${second} s`);
    }
  });

  it('is never silent again once its long polls have usual waits', () => {
    const instance = new Instance();
    instance.send(10, 90_000, { route: 'checkout' });
    instance.clock.advance(95_000);
    instance.run(180, 2, () => 3_000, GIVES_UP);
    assert.deepEqual(instance.silentRoutes, []);
  });
});

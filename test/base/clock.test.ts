/** The rule for the timeouts of calls: a pause of the caller does not count. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { Clock } from '../../src/base/clock.ts';
import { afterTimeout, Deadlines, withDeadline } from '../../src/base/clock.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { InstanceClock } from '../support/simulator/instance-clock.ts';

const TIMEOUT_MS = 250;

/** Starts the timeout of a call, and returns the function that delivers its reply. */
type StartCall = (clock: Clock, late: () => void) => () => void;

const TIMEOUTS: Readonly<Record<string, StartCall>> = {
  afterTimeout(clock, late) {
    const timer = afterTimeout(clock, TIMEOUT_MS, late);
    return () => timer.cancel();
  },
  withDeadline(clock, late) {
    const reply = Promise.withResolvers<void>();
    withDeadline(clock, TIMEOUT_MS, reply.promise, () => new Error('late')).catch(late);
    return reply.resolve;
  },
  Deadlines(clock, late) {
    const deadlines = new Deadlines(clock, TIMEOUT_MS);
    const watched = deadlines.add(late, clock.monotonic() + TIMEOUT_MS);
    return () => void deadlines.remove(watched);
  },
};

/** A call that a process has made at the time 0. */
class Call {
  readonly time = new VirtualClock();
  readonly process = new InstanceClock({ base: this.time });
  readonly timedOutAt: number[] = [];
  readonly #deliverReply: () => void;

  constructor(start: StartCall) {
    this.#deliverReply = start(this.process, () => this.timedOutAt.push(this.time.monotonic()));
  }

  /** Makes the reply arrive in the socket of the process at a time. */
  replyAt(ms: number): void {
    this.time.after(ms, () => this.process.receive(this.#deliverReply));
  }

  pause(fromMs: number, untilMs: number): void {
    this.time.after(fromMs, () => this.process.pause());
    this.time.after(untilMs, () => this.process.resume());
  }

  /** Runs all callbacks, and lets promises settle after each of them, as Node.js does. */
  async play(): Promise<readonly number[]> {
    while (this.time.step(60_000)) await setImmediate();
    return this.timedOutAt;
  }
}

for (const [name, start] of Object.entries(TIMEOUTS)) {
  describe(name, () => {
    it('ends a call without a reply after its timeout', async () => {
      assert.deepEqual(await new Call(start).play(), [TIMEOUT_MS]);
    });

    it('reads a reply that has arrived during a short pause', async () => {
      const call = new Call(start);
      call.pause(TIMEOUT_MS - 2, TIMEOUT_MS + 2);
      call.replyAt(TIMEOUT_MS - 1);
      assert.deepEqual(await call.play(), []);
    });

    it('waits for the reply to a call that could only be written after a pause', async () => {
      const call = new Call(start);
      call.pause(0, 600);
      call.replyAt(700);
      assert.deepEqual(await call.play(), []);
    });

    it('waits at most one more timeout after a long pause', async () => {
      const call = new Call(start);
      call.pause(0, 10_000);
      assert.deepEqual(await call.play(), [10_000 + TIMEOUT_MS]);
    });

    it('extends the timeout only once, so that a starved process still decides', async () => {
      const call = new Call(start);
      call.pause(0, 600);
      call.pause(601, 1_200);
      assert.deepEqual(await call.play(), [1_200]);
    });
  });
}

describe('Deadlines with several calls', () => {
  it('ends calls at their own deadlines, and the oldest first', () => {
    const clock = new VirtualClock();
    const deadlines = new Deadlines(clock, TIMEOUT_MS);
    const ended: string[] = [];
    for (const [name, deadline] of Object.entries({ a: 200, b: 100, c: 200, d: 100 })) {
      deadlines.add(() => ended.push(`${name} at ${clock.monotonic()}`), deadline);
    }

    clock.advance(TIMEOUT_MS);
    assert.deepEqual(ended, ['b at 100', 'd at 100', 'a at 200', 'c at 200']);
  });

  it('removes a call only once, also during the timeout of another call', () => {
    const clock = new VirtualClock();
    const deadlines = new Deadlines(clock, TIMEOUT_MS);
    const results: boolean[] = [];
    const first = deadlines.add(() => {
      results.push(deadlines.remove(second), deadlines.remove(second));
    }, 100);
    const second = deadlines.add(() => assert.fail('a removed call has timed out'), 100);
    deadlines.add(() => results.push(deadlines.remove(first)), 100);

    clock.advance(TIMEOUT_MS);
    assert.deepEqual(results, [true, false, false]);
  });
});

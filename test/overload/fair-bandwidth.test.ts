/** Large transfers share the bytes of an iteration equally, and small ones do not wait. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AcceptPriority } from '../../src/overload/accept-priority.ts';
import {
  QUANTUM_BYTES,
  ReadScheduler,
  TRANSFER_BUDGET_BYTES,
} from '../../src/overload/read-scheduler.ts';
import { SMALL_BODY_BYTES, Transfer } from '../../src/overload/transfer.ts';
import { systemClockWith } from '../support/time/system-clock-with.ts';

const READ_BYTES = 65_536;
/** libuv reads a socket at most this often in one iteration of the event loop. */
const MAX_READS = 32;

/** A socket that always has data, and is read until it is stopped. */
class Source {
  readonly transfer: Transfer;
  readonly #readsPerIteration: number;
  readonly #readBytes: number;
  isStopped = false;
  stops = 0;
  bytes = 0;

  constructor(
    scheduler: ReadScheduler,
    address: string,
    reads = MAX_READS,
    readBytes = READ_BYTES,
  ) {
    this.transfer = new Transfer(scheduler, address, this);
    this.#readsPerIteration = reads;
    this.#readBytes = readBytes;
  }

  stopReading(): () => void {
    this.isStopped = true;
    this.stops++;
    return () => {
      this.isStopped = false;
    };
  }

  /** Returns the bytes of one iteration. */
  poll(): number {
    const before = this.bytes;
    for (let i = 0; i < this.#readsPerIteration && !this.isStopped; i++) {
      this.bytes += this.#readBytes;
      this.transfer.onRead(this.#readBytes);
    }
    return this.bytes - before;
  }
}

function createLoop() {
  const tasks: (() => void)[] = [];
  const clock = systemClockWith({
    monotonic: () => 0,
    endOfIteration: (task: () => void) => tasks.push(task),
  });
  const priority = new AcceptPriority(clock);
  const scheduler = new ReadScheduler(priority);

  /** Runs iterations of the event loop, and returns the bytes of each. */
  const run = (
    sources: readonly Pick<Source, 'poll'>[],
    count: number,
    onIteration = () => {},
  ): number[] =>
    Array.from({ length: count }, () => {
      onIteration();
      const bytes = sum(sources.map((source) => source.poll()));
      for (const task of tasks.splice(0)) task();
      return bytes;
    });
  return { priority, scheduler, run };
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

// With TLS, a socket is read only once in each iteration, because its writes complete later.
for (const reads of [1, MAX_READS]) {
  test(`900 transfers with ${reads} reads per iteration share one budget equally`, () => {
    const { scheduler, run } = createLoop();
    const sources = Array.from({ length: 900 }, (_, i) => new Source(scheduler, `a${i}`, reads));

    // A transfer has to be read before it can be stopped, so the start exceeds the budget.
    run(sources, 2);
    for (const source of sources) source.bytes = 0;
    const iterations = run(sources, 9_000);

    assert.ok(Math.max(...iterations) <= TRANSFER_BUDGET_BYTES + READ_BYTES);
    const moved = sources.map(({ bytes }) => bytes);
    assert.ok(Math.min(...moved) >= 9 * QUANTUM_BYTES, 'each transfer has had nine quanta');
    assert.ok(Math.max(...moved) - Math.min(...moved) <= 2 * QUANTUM_BYTES);
  });
}

test('an address with 100 transfers gets no more than an address with one', () => {
  const { scheduler, run } = createLoop();
  const many = Array.from({ length: 100 }, () => new Source(scheduler, 'many'));
  const one = new Source(scheduler, 'one');

  run([...many, one], 1_000);

  const share = one.bytes / sum([...many, one].map(({ bytes }) => bytes));
  assert.ok(share > 0.45, String(share));
});

test('a lone transfer is never stopped', () => {
  const { scheduler, run } = createLoop();
  const source = new Source(scheduler, 'a');

  run([source], 10);

  assert.equal(source.stops, 0);
});

test('small bodies and slow streams never wait', () => {
  const { scheduler, run } = createLoop();
  const fast = Array.from({ length: 100 }, () => new Source(scheduler, 'a'));
  const events = new Source(scheduler, 'a', 1, 2_000);
  const small = new Source(scheduler, 'a', 1, SMALL_BODY_BYTES);

  run([...fast, small], 1);
  run([...fast, events], 1_000);

  assert.equal(small.stops, 0);
  assert.equal(events.stops, 0);
});

for (const readsPerIteration of [1, MAX_READS]) {
  for (const readsPerResponse of [4, 16]) {
    const title = `responses of ${readsPerResponse} reads, at ${readsPerIteration} per iteration,`;
    test(`${title} are not overtaken again and again`, () => {
      const CLIENTS = 200;
      const { scheduler, run } = createLoop();
      let ended = 0;
      let maxOvertakers = 0;

      /** Fetches one response after the other. */
      const createClient = (address: string) => {
        let source = new Source(scheduler, address, 1);
        let endedBefore = 0;
        const poll = (): number => {
          let bytes = 0;
          for (let i = 0; i < readsPerIteration; i++) {
            bytes += source.poll();
            maxOvertakers = Math.max(maxOvertakers, ended - endedBefore);
            if (source.bytes < readsPerResponse * READ_BYTES) continue;
            source.transfer.end();
            source = new Source(scheduler, address, 1);
            endedBefore = ++ended;
            break;
          }
          return bytes;
        };
        return { poll };
      };
      const clients = Array.from({ length: CLIENTS }, (_, i) => createClient(`a${i}`));

      run(clients, 1_000);

      assert.ok(ended > 10 * CLIENTS);
      assert.ok(maxOvertakers <= 3 * CLIENTS, `${maxOvertakers} responses ended during one`);
    });
  }
}

test('a medium response does not wait behind large transfers', () => {
  const { scheduler, run } = createLoop();
  const large = Array.from({ length: 100 }, (_, i) => new Source(scheduler, `a${i}`));
  const medium = new Source(scheduler, 'b', 5);
  run(large, 10);

  run([...large, medium], 1);

  assert.equal(medium.stops, 0);
});

test('a long stream never waits while it moves less than each waiting transfer', () => {
  const { scheduler, run } = createLoop();
  const large = Array.from({ length: 100 }, (_, i) => new Source(scheduler, `a${i}`));
  const stream = new Source(scheduler, 'b', 1, 32_768);
  run([stream], 200);
  run(large, 10);

  for (let message = 0; message < 500; message++) {
    run([...large, stream], 1);
    run(large, 4);
  }

  assert.equal(stream.stops, 0);
});

test('a transfer gains no larger share by pausing between its reads', () => {
  const { scheduler, run } = createLoop();
  const large = Array.from({ length: 100 }, (_, i) => new Source(scheduler, `a${i}`));
  const pausing = new Source(scheduler, 'b', MAX_READS / 2);

  for (let burst = 0; burst < 1_000; burst++) {
    run([...large, pausing], 1);
    run(large, 2);
  }

  assert.ok(pausing.bytes <= 1.5 * Math.max(...large.map(({ bytes }) => bytes)));
});

test('transfers that skip every other iteration, as with TLS, still give way to the queue', () => {
  const { scheduler, run } = createLoop();
  const sources = Array.from({ length: 100 }, (_, i) => new Source(scheduler, `a${i}`, 1));
  const runTwoIterations = (): number => sum([...run(sources, 1), ...run([], 1)]);

  const moved = Array.from({ length: 500 }, runTwoIterations).slice(100);

  assert.ok(Math.max(...moved) <= 2 * QUANTUM_BYTES);
  assert.ok(sources.every(({ stops }) => stops >= 5));
});

test('many transfers that end together do not release the whole queue', () => {
  const { scheduler, run } = createLoop();
  const sources = Array.from({ length: 900 }, (_, i) => new Source(scheduler, `a${i}`));
  run(sources, 2);
  run([], 400);

  for (const { transfer } of sources.filter(({ isStopped }) => !isStopped)) transfer.end();
  const waiting = sources.filter(({ isStopped }) => isStopped);

  assert.ok(Math.max(...run(waiting, 10)) <= 2 * TRANSFER_BUDGET_BYTES);
});

test('transfers go on during a flood of new connections', () => {
  const { priority, scheduler, run } = createLoop();
  const sources = Array.from({ length: 10 }, () => new Source(scheduler, 'a'));
  run(sources, 2);

  const iterations = run(sources, 200, () => priority.onAccepted());

  assert.ok(sum(iterations) >= 10 * QUANTUM_BYTES);
});

test('a transfer that ends leaves the queue, and its socket is read again', () => {
  const { scheduler } = createLoop();
  const source = new Source(scheduler, 'a');
  while (!source.isStopped) source.poll();
  assert.equal(source.transfer.isWaiting, true);

  source.transfer.end();

  assert.equal(source.isStopped, false);
  assert.equal(scheduler.hasWaitingTransfers, false);
});

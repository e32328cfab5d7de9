import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { FlowEntry } from '../../../src/limiter/waiting/flow.ts';
import { FlowScheduler } from '../../../src/limiter/waiting/flow-scheduler.ts';

const RATE = { hasPermits: false };

/** A scheduler with the steps that the waiting room takes. */
class Desk {
  readonly scheduler = new FlowScheduler<FlowEntry>();
  #arrivals = 0;

  entry(client: string | undefined, fields: Partial<FlowEntry> = {}): FlowEntry {
    const arrival = this.#arrivals++;
    return {
      counter: 'c',
      hasPermits: true,
      capacity: 8,
      priority: 'normal',
      highestPriority: 'normal',
      cost: 1,
      client,
      arrival,
      ...fields,
    };
  }

  join(client: string | undefined, count = 1, fields: Partial<FlowEntry> = {}): FlowEntry[] {
    const entries = Array.from({ length: count }, () => this.entry(client, fields));
    for (const entry of entries) this.scheduler.enqueue(entry);
    return entries;
  }

  dispatch(entry: FlowEntry): FlowEntry {
    this.scheduler.dispatch(entry);
    return entry;
  }

  admit(entry: FlowEntry): FlowEntry {
    this.scheduler.admit(this.dispatch(entry));
    return entry;
  }

  introduce(...clients: string[]): void {
    for (const client of clients) this.scheduler.release(this.admit(this.entry(client)));
  }

  /** Serves requests that end at once. */
  serve(count: number): FlowEntry[] {
    return Array.from({ length: count }, () => {
      const head = this.scheduler.headOf('c');
      assert.ok(head);
      this.scheduler.release(this.admit(head));
      return head;
    });
  }

  serveClients(count: number): string {
    return this.serve(count)
      .map(({ client }) => client)
      .join(' ');
  }
}

describe('the order of a queue', () => {
  it('follows arrival without fair, however long the queue is, and also after a denial', () => {
    const desk = new Desk();
    const entries = desk.join(undefined, 30);
    const [first] = entries;
    assert.ok(first);

    desk.dispatch(first);
    desk.scheduler.release(first);
    desk.scheduler.enqueue(first);

    assert.deepEqual(desk.serve(30), entries);
    assert.ok(desk.scheduler.isIdle);
  });

  for (const client of [undefined, 'a']) {
    it(`serves the highest priority first, ${client ? 'with' : 'without'} fair`, () => {
      const desk = new Desk();
      for (const priority of ['low', 'normal', 'high'] as const) desk.join(client, 1, { priority });

      const served = desk.serve(3).map(({ priority }) => priority);
      assert.deepEqual(served, ['high', 'normal', 'low']);
    });
  }

  it('serves the client with the fewest permits, and then alternates between clients', () => {
    const desk = new Desk();
    desk.introduce('a', 'b', 'c');
    desk.admit(desk.entry('a'));
    desk.introduce('b', 'c');
    for (const client of ['a', 'b', 'c']) desk.join(client, 2);

    assert.equal(desk.serveClients(6), 'b c b c a a');
  });

  it('serves a backlog newest first, until 8 requests are left', () => {
    const desk = new Desk();
    const arrivals = desk.join('a', 10).map(({ arrival }) => arrival);

    const served = desk.serve(10).map(({ arrival }) => arrival);
    assert.deepEqual(served, [9, 8, ...arrivals.slice(0, 8)]);
  });

  it('gives all strangers one flow, and does not get to know a crowd', () => {
    const desk = new Desk();
    desk.introduce('a');
    for (let i = 0; i < 100; i++) desk.join(`s${i}`);
    desk.join('a', 3);

    assert.match(desk.serveClients(6), /s99 a s98 a s97/);
    desk.admit(desk.entry('s0'));
    assert.equal(desk.scheduler.spareOf(desk.entry('s99')), 1);
  });

  it('moves the requests and permits of a client that becomes known', () => {
    const desk = new Desk();
    const first = desk.dispatch(desk.entry('new'));
    desk.dispatch(desk.entry('new'));
    desk.join('new', 100);
    const [other] = desk.join('other');
    assert.ok(other);
    desk.scheduler.admit(first);

    assert.equal(desk.scheduler.headOf('c'), other);
    assert.equal(desk.scheduler.spareOf(other), 0);
    assert.equal(desk.scheduler.spareOf(desk.entry('new')), 2);
  });

  it('forgets clients that stay away, and keeps those that return', () => {
    const desk = new Desk();
    desk.introduce('gone');
    for (let i = 0; i < 100_000; i++) desk.introduce(i % 10_000 === 0 ? 'regular' : `c${i}`);
    desk.introduce(...Array.from({ length: 20 }, (_, i) => `d${i}`));
    assert.ok(desk.scheduler.isIdle);

    desk.dispatch(desk.entry('stranger'));
    assert.equal(desk.scheduler.spareOf(desk.entry('gone')), 1);
    assert.equal(desk.scheduler.spareOf(desk.entry('regular')), 0);
  });
});

describe('a request in flight', () => {
  it('is dispatched only once, and cannot be admitted after its release', () => {
    const desk = new Desk();
    const entry = desk.dispatch(desk.entry('a'));
    assert.throws(() => desk.dispatch(entry), /one evaluation at a time/);

    desk.scheduler.release(entry);
    assert.throws(() => desk.scheduler.admit(entry), /in flight/);
    assert.ok(desk.scheduler.isIdle);
  });

  it('needs no flow if it has neither a permit nor a client', () => {
    const desk = new Desk();
    desk.admit(desk.entry(undefined, RATE));
    assert.ok(desk.scheduler.isIdle);
  });

  it('is contended only while another client is queued for its counter', () => {
    const desk = new Desk();
    const entry = desk.admit(desk.entry('a'));
    desk.join('a', 2);
    desk.join('b', 1, { counter: 'other' });
    assert.equal(desk.scheduler.isContended(entry), false);

    const [other] = desk.join('b');
    assert.ok(other);
    assert.equal(desk.scheduler.isContended(entry), true);

    desk.scheduler.remove(other);
    assert.equal(desk.scheduler.isContended(entry), false);
  });
});

describe('the permits that a request leaves free', () => {
  it('are as many as its client has in flight, until they are released', () => {
    const desk = new Desk();
    const entries = [0, 1, 2].map(() => desk.entry('a'));
    for (const [inFlight, entry] of entries.entries()) {
      assert.equal(desk.scheduler.spareOf(entry), inFlight);
      desk.dispatch(entry);
    }

    for (const entry of entries) desk.scheduler.admit(entry);
    for (const entry of [...entries, ...entries]) desk.scheduler.release(entry);
    assert.equal(desk.scheduler.spareOf(desk.entry('a')), 0);
    assert.ok(desk.scheduler.isIdle);
  });

  it('grow by an eighth for each step below the highest priority, but are never all', () => {
    const desk = new Desk();
    desk.admit(desk.entry(undefined, { priority: 'low' }));
    const low = desk.entry(undefined, { priority: 'low' });

    assert.equal(desk.scheduler.spareOf({ ...low, capacity: 32, highestPriority: 'low' }), 0);
    assert.equal(desk.scheduler.spareOf({ ...low, capacity: 32, highestPriority: 'normal' }), 4);
    assert.equal(desk.scheduler.spareOf({ ...low, capacity: 32, highestPriority: 'high' }), 8);
    assert.equal(desk.scheduler.spareOf({ ...low, capacity: 2, highestPriority: 'high' }), 1);
    assert.equal(desk.scheduler.spareOf({ ...low, capacity: 1, highestPriority: 'high' }), 0);
    assert.equal(desk.scheduler.spareOf({ ...low, ...RATE, highestPriority: 'high' }), 0);
  });
});

describe('the order for a rate', () => {
  it('lets a backlog go after the others, and ask later', () => {
    const desk = new Desk();
    desk.introduce('heavy', 'light');
    const [heavy] = desk.join('heavy', 9, RATE);
    const [light] = desk.join('light', 3, RATE);
    assert.ok(heavy && light);

    assert.equal(desk.scheduler.delayMsOf(heavy), 50);
    assert.equal(desk.scheduler.delayMsOf(light), 0);
    assert.equal(desk.serveClients(4), 'light light light heavy');
  });

  it('delays the next request of a client by the cost', () => {
    const desk = new Desk();
    desk.introduce('large', 'small');
    desk.join('large', 2, { ...RATE, cost: 4 });
    desk.join('small', 8, RATE);

    assert.match(desk.serveClients(10), /^(small ){3,4}large( small){3,4} large/);
  });

  const LARGE = { ...RATE, cost: 10 };

  /** Returns how many small requests pass before the client `large` is first. */
  function overtakers(desk: Desk, sender: (i: number) => string): number {
    for (let i = 0; i < 1_000; i++) {
      desk.join(sender(i), 1, RATE);
      if (desk.scheduler.headOf('c')?.client === 'large') return i;
      desk.serve(1);
    }
    return Number.POSITIVE_INFINITY;
  }

  for (const isKnown of [true, false]) {
    it(`sets back only the ${isKnown ? 'client' : 'stranger'} that leaves at the head`, () => {
      const desk = new Desk();
      if (isKnown) desk.introduce('large');
      let strangers = 0;
      const stranger = (): string => `s${strangers++}`;
      const [large] = desk.join('large', 1, LARGE);
      assert.ok(large);
      const before = overtakers(desk, stranger);
      assert.ok(before >= 9 && before <= 10, `${before}`);

      desk.scheduler.abandon(large, false);
      desk.scheduler.remove(large);
      desk.serve(1);
      assert.ok(desk.scheduler.isIdle);

      desk.join('large', 1, LARGE);
      const after = overtakers(desk, stranger);
      assert.ok(after >= 80 && after <= 90, `${after}`);
    });
  }

  it('does not set back a client that has held up nobody', () => {
    const desk = new Desk();
    const [first] = desk.join('large', 2, LARGE);
    assert.ok(first);
    desk.scheduler.abandon(first, false);
    desk.scheduler.remove(first);

    assert.ok(overtakers(desk, () => 'small') <= 10);
  });

  it('lets a backlog of small requests pass a large one', () => {
    const desk = new Desk();
    desk.introduce('large', 'small');
    desk.join('large', 1, { ...RATE, cost: 100 });
    desk.join('small', 20, RATE);

    assert.doesNotMatch(desk.serveClients(20), /large/);
  });

  it('serves the smallest request of a backlog of strangers first', () => {
    const desk = new Desk();
    desk.join('small', 1, RATE);
    desk.join('large', 20, LARGE);

    assert.equal(desk.serveClients(1), 'small');
  });
});

describe('the request that a full limit loses', () => {
  it('is of the lowest priority, and then of the longest flow of any counter', () => {
    const desk = new Desk();
    desk.introduce('a', 'b');
    desk.join('a', 3);
    const longest = desk.join('b', 4, { counter: 'other' });
    const [low] = desk.join('a', 1, { priority: 'low' });
    assert.ok(low);

    assert.equal(desk.scheduler.victim(), low);
    desk.scheduler.remove(low);
    assert.equal(desk.scheduler.victim(), longest.at(-1));
  });

  it('is the oldest stranger in a flood, because strangers count as one flow', () => {
    const desk = new Desk();
    desk.introduce('a');
    desk.join('a', 20);
    for (let i = 0; i < 21; i++) desk.join(`s${i}`);

    assert.equal(desk.scheduler.victim()?.client, 's0');
  });
});
